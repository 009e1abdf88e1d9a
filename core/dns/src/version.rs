//! Versions of a peer's zone.

use serde::{Deserialize, Serialize};

/// Greatest epoch and greatest sequence; leaves room to outbid an epoch and to count on
pub(crate) const MAX_COUNT: u64 = 1 << 62;

/// Version of a peer's zone; the greater of two is the later one
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Version {
    /// Increases at every start of the peer
    pub(crate) epoch: u64,
    /// Number of changes since the start
    pub(crate) sequence: u64,
}

impl Version {
    /// Returns true if a peer can reach this version
    pub(crate) const fn is_valid(self) -> bool {
        self.epoch <= MAX_COUNT && self.sequence <= MAX_COUNT
    }

    /// Returns the next epoch, if a peer can reach it
    pub(crate) fn next_epoch(self) -> Option<u64> {
        self.epoch.checked_add(1).filter(|epoch| *epoch <= MAX_COUNT)
    }
}
