//! A wrong clock on one host; the kernel has a single time of day for all namespaces.

use std::time::Duration;

use anyhow::Result;

use super::preload::Preload;
use crate::topology::Host;
use crate::weave::Launch;

/// The time of day of a single weaved
#[derive(Debug)]
pub struct Clock(Preload);

impl Clock {
    /// Creates a clock with the right time
    pub fn create(host: &Host) -> Result<Self> {
        Preload::compile(host, "clock", include_str!("clock.c")).map(Self)
    }

    /// Returns launch options for the weaved with this clock
    pub fn under(&self, launch: &Launch) -> Launch {
        self.0.under(launch)
    }

    /// Sets the clock ahead of the right time
    pub fn set_ahead(&self, offset: Duration) -> Result<()> {
        self.0.set(offset.as_secs().into())
    }
}
