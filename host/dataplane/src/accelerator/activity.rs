//! The devices that have had traffic.
//!
//! Adding the programs to a device holds the kernel's lock for devices, and so does deleting a device that has them.
//! So a container that starts and ends without much traffic never gets them.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// Frames in both directions together that make a device active, and the time in which they have to pass
const ACTIVE_FRAMES: u64 = 64;
const WINDOW: Duration = Duration::from_secs(60);

/// Traffic of devices, by their names
#[derive(Debug, Default)]
pub(super) struct Activity {
    /// None before the first reading
    window_start: Option<Instant>,
    readings: u64,
    /// Each with the number of the last reading that had it
    devices: HashMap<String, (Device, u64)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Device {
    /// With its counter at the start of the window
    Quiet(u64),
    /// For as long as it exists; with its last two counters
    Active([u64; 2]),
}

impl Device {
    const fn after(self, frames: u64, is_new_window: bool) -> Self {
        match self {
            Self::Quiet(start) if frames.saturating_sub(start) >= ACTIVE_FRAMES => {
                Self::Active([start, frames])
            }
            Self::Quiet(_) if is_new_window => Self::Quiet(frames),
            Self::Quiet(_) => self,
            Self::Active([_older, last]) => Self::Active([last, frames]),
        }
    }

    const fn is_active(self) -> bool {
        matches!(self, Self::Active(_))
    }
}

impl Activity {
    /// Records the counters of all devices; returns true if one has become active
    pub(super) fn record<'a>(
        &mut self,
        counters: impl Iterator<Item = (&'a str, u64)>,
        now: Instant,
    ) -> bool {
        let is_first = self.window_start.is_none();
        let is_new_window = self.window_start.is_none_or(|start| now - start >= WINDOW);
        if is_new_window {
            self.window_start = Some(now);
        }
        self.readings += 1;
        let mut has_newcomer = false;
        for (name, frames) in counters {
            let Some((device, reading)) = self.devices.get_mut(name) else {
                // The frames of a device that is older than weaved may have any age.
                let start = if is_first { frames } else { 0 };
                let device = Device::Quiet(start).after(frames, false);
                has_newcomer |= device.is_active();
                self.devices.insert(name.to_owned(), (device, self.readings));
                continue;
            };
            let was_active = device.is_active();
            *device = device.after(frames, is_new_window);
            *reading = self.readings;
            has_newcomer |= device.is_active() && !was_active;
        }
        self.devices
            .retain(|_name, (_device, reading)| *reading == self.readings);
        has_newcomer
    }

    pub(super) fn activate(&mut self, name: &str) {
        self.devices
            .insert(name.to_owned(), (Device::Active([0; 2]), self.readings));
    }

    pub(super) fn is_active(&self, name: &str) -> bool {
        self.devices
            .get(name)
            .is_some_and(|(device, _reading)| device.is_active())
    }

    pub(super) fn is_busy(&self, name: &str) -> bool {
        matches!(self.devices.get(name), Some((Device::Active([older, last]), _reading)) if older != last)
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

    #[test]
    fn only_a_device_that_becomes_active_is_news() {
        let mut activity = Activity::default();
        let now = Instant::now();
        let news = [0, 63, 64, 1000].map(|frames| activity.record([("port", frames)].into_iter(), now));
        assert_eq!(news, [false, false, true, false]);
    }
}
