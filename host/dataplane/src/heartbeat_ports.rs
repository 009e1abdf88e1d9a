//! Spreads the heartbeats of the kernel's path over several outer source ports.
//!
//! Cards and switches select a queue by that port. With one port, a single flow that fills the same queue would take
//! the path down for all containers.

use control::OutgoingHeartbeat;
use path::headers::ETHERNET;
use path::heartbeat::Heartbeat;

/// Number of source ports
pub(crate) const COUNT: u8 = 4;

/// Returns the number of the port for a heartbeat
///
/// The last byte of its MAC serves as a random number. Turns would give a neighbor the same port each time, if the
/// number of neighbors is a multiple of [`COUNT`].
pub(crate) fn select(heartbeat: &OutgoingHeartbeat) -> u8 {
    let random = heartbeat.frame.get(ETHERNET + Heartbeat::LEN - 1);
    random.map_or(0, |byte| byte % COUNT)
}

/// Returns the hash from which Open vSwitch derives that port
pub(crate) fn hash(heartbeat: &OutgoingHeartbeat) -> u64 {
    // The kernel takes the port from the high bits, and computes its own hash unless this one has the flag.
    const OVS_PACKET_HASH_SW_BIT: u64 = 1 << 32;
    OVS_PACKET_HASH_SW_BIT | (u64::from(select(heartbeat)) + 1) << 28
}
