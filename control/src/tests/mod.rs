//! Tests of whole control planes on a virtual clock.

mod addresses;
mod bridge_mtu;
mod durability;
mod heartbeats;
mod names;
mod paths;
mod queries;
mod restarts;
mod returns;

use std::time::Duration;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}
