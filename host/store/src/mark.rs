//! Points in time that stay comparable after a restart.

use std::fs;
use std::time::{Duration, SystemTime};

use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// A point in time on the clock since the start of the kernel, which continues during suspend and cannot be set
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// Random id that the kernel generates at its start
    boot: String,
    since_boot: Duration,
    /// Time of day in milliseconds of Unix time, for an estimate after a reboot; version 0.2.0 stored none
    #[serde(default)]
    unix_ms: Option<u64>,
}

impl Mark {
    /// Returns the current time
    pub fn now() -> Self {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let since_boot = clock_gettime(ClockId::CLOCK_BOOTTIME).map(Duration::from);
        let since_1970 = SystemTime::UNIX_EPOCH.elapsed().ok();
        Self {
            unix_ms: since_1970.and_then(|time| time.as_millis().try_into().ok()),
            boot: boot.trim().to_owned(),
            since_boot: since_boot.unwrap_or_default(),
        }
    }

    /// Returns the time of day then
    pub const fn unix_ms(&self) -> Option<u64> {
        self.unix_ms
    }

    /// Returns the time since then; none after a restart of the kernel
    pub fn elapsed(&self) -> Option<Duration> {
        let now = Self::now();
        let is_same = now.boot == self.boot && !now.boot.is_empty();
        is_same.then(|| now.since_boot.checked_sub(self.since_boot))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_of_the_kernel_makes_marks_incomparable() {
        let mark = Mark::now();
        assert!(mark.elapsed().is_some_and(|ago| ago < Duration::from_secs(60)));
        let other = Mark {
            boot: "another".to_owned(),
            ..mark.clone()
        };
        assert_eq!(other.elapsed(), None);
        let ahead = Mark {
            since_boot: mark.since_boot + Duration::from_secs(9999),
            ..mark
        };
        assert_eq!(ahead.elapsed(), None);
    }
}
