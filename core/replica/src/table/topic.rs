//! The types and the lifetime of one feature's entries.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A kind of entries; each host writes its own
pub trait Topic {
    /// Its name on the wire, of at most 64 bytes
    const NAME: &'static str;
    /// The time for which entries outlast the absence of their author
    const LIFETIME: Lifetime;
    /// The part of its budget that a host spends on this topic at most
    const MAX_BYTES: usize = super::AUTHOR_BYTES;
    /// Entries beyond that part go to annexes: further sections, which count in no budget of their author
    const HAS_ANNEXES: bool = false;
    /// It travels as text
    type Key: Display + FromStr;
    /// It travels as JSON, so later versions can add fields
    type Value: Serialize + DeserializeOwned;
}

/// The time for which entries outlast the absence of their author; hosts follow it for unknown topics too
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lifetime(u32);

impl Lifetime {
    /// They end when the mesh no longer reaches their author, and are not stored
    pub const REACHABLE: Self = Self(0);
    /// They last while their author is a member, and also reach hosts that join during its absence
    pub const UNTIL_REMOVED: Self = Self(u32::MAX);

    /// The hosts that have them keep them for this time, which begins anew at a restart
    pub const fn seconds(seconds: u32) -> Self {
        Self(seconds)
    }

    /// Returns the time, unless membership decides
    pub(super) fn grace(self) -> Option<Duration> {
        (self != Self::UNTIL_REMOVED).then(|| Duration::from_secs(self.0.into()))
    }
}
