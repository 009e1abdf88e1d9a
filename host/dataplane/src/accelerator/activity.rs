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
    /// By their indexes
    devices: BTreeMap<u32, Device>,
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
    pub(super) fn record(&mut self, counters: Vec<(u32, u64)>, now: Instant) -> bool {
        let is_first = self.window_start.is_none();
        let is_new_window = self.window_start.is_none_or(|start| now - start >= WINDOW);
        if is_new_window {
            self.window_start = Some(now);
        }
        let mut has_newcomer = false;
        let next = |(index, frames)| {
            // The frames of a device that is older than weaved may have any age.
            let new = Device::Quiet(if is_first { frames } else { 0 });
            let before = self.devices.get(&index).copied().unwrap_or(new);
            let device = before.after(frames, is_new_window);
            has_newcomer |= device.is_active() && !before.is_active();
            (index, device)
        };
        self.devices = counters.into_iter().map(next).collect();
        has_newcomer
    }

    pub(super) fn activate(&mut self, index: u32) {
        self.devices.insert(index, Device::Active([0; 2]));
    }

    pub(super) fn is_active(&self, index: u32) -> bool {
        self.devices.get(&index).is_some_and(|device| device.is_active())
    }

    pub(super) fn is_busy(&self, index: u32) -> bool {
        matches!(self.devices.get(&index), Some(Device::Active([older, last])) if older != last)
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
                Vec::from_iter(frames.map(|frames| (1, frames))),
                start + WINDOW * windows,
            );
            activity.is_active(1)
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
        let news = [0, 63, 64, 1000].map(|frames| activity.record(vec![(1, frames)], now));
        assert_eq!(news, [false, false, true, false]);
    }
}
