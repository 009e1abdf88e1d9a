//! The devices that have had traffic.
//!
//! Adding the programs to a device holds the kernel's lock for devices, and so does deleting a device that has them.
//! So a container that starts and ends without much traffic never gets them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Frames in both directions together that make a device active, and the time in which they have to pass
const ACTIVE_FRAMES: u64 = 64;
const WINDOW: Duration = Duration::from_secs(60);

/// Traffic of devices, by their names
#[derive(Debug, Default)]
pub(super) struct Activity {
    /// None before the first reading
    window_start: Option<Instant>,
    devices: BTreeMap<String, Device>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Device {
    /// With its counter at the start of the window
    Quiet(u64),
    /// For as long as it exists; with its last two counters
    Active([u64; 2]),
}

impl Activity {
    /// Records the counters of all devices
    pub(super) fn record<'a>(&mut self, counters: impl Iterator<Item = (&'a str, u64)>, now: Instant) {
        let is_first = self.window_start.is_none();
        let is_new_window = self.window_start.is_none_or(|start| now - start >= WINDOW);
        if is_new_window {
            self.window_start = Some(now);
        }
        let mut before = std::mem::take(&mut self.devices);
        for (name, frames) in counters {
            // The frames of a device that is older than weaved may have any age.
            let new = || (name.to_owned(), Device::Quiet(if is_first { frames } else { 0 }));
            let (name, device) = before.remove_entry(name).unwrap_or_else(new);
            let device = match device {
                Device::Quiet(start) if frames.saturating_sub(start) >= ACTIVE_FRAMES => {
                    Device::Active([start, frames])
                }
                Device::Active([_older, last]) => Device::Active([last, frames]),
                Device::Quiet(_) if is_new_window => Device::Quiet(frames),
                Device::Quiet(_) => device,
            };
            self.devices.insert(name, device);
        }
    }

    pub(super) fn activate(&mut self, name: &str) {
        self.devices.insert(name.to_owned(), Device::Active([0; 2]));
    }

    pub(super) fn is_active(&self, name: &str) -> bool {
        matches!(self.devices.get(name), Some(Device::Active(_)))
    }

    pub(super) fn is_busy(&self, name: &str) -> bool {
        matches!(self.devices.get(name), Some(Device::Active([older, last])) if older != last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_is_active_from_enough_frames_in_one_window_until_it_is_gone() {
        let mut activity = Activity::default();
        let start = Instant::now();
        let mut is_active_with = |frames: Option<u64>, windows| {
            activity.record(
                frames.map(|frames| ("port", frames)).into_iter(),
                start + WINDOW * windows,
            );
            activity.is_active("port")
        };
        assert!(!is_active_with(Some(1000), 0));
        assert!(!is_active_with(Some(1063), 1));
        assert!(!is_active_with(Some(1126), 1));
        assert!(is_active_with(Some(1127), 1));
        assert!(is_active_with(Some(1127), 9));
        assert!(!is_active_with(None, 9));
        assert!(is_active_with(Some(64), 9), "a new device counts from zero");
    }
}
