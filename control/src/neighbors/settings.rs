//! Settings for the paths to neighbors.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use fallback_sleeve::Suite;
use model::PeerName;
use overlay::{FastdpHere, TunnelFault};

/// Settings for all neighbors
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    /// Interval of heartbeats
    pub(crate) heartbeat_interval: Duration,
    /// Start of the interval grid: heartbeats to many neighbors are due at the same time and need one wake-up
    pub(crate) heartbeat_grid: Instant,
    /// Time to keep the path to a silent neighbor whose kernel forwards frames
    pub(crate) stop_grace: Duration,
    /// Support for fastdp on this host
    pub(crate) fastdp: FastdpHere,
    /// Cipher suite for encrypted traffic to this host
    pub(crate) suite: Suite,
    /// UDP port of this host for VXLAN packets
    pub(crate) vxlan_port: u16,
    /// UDP ports for which no VXLAN port can be created
    pub(crate) failing_ports: BTreeSet<u16>,
    /// Neighbors for which no device can be created
    pub(crate) tunnel_faults: BTreeMap<PeerName, TunnelFault>,
    /// Largest MTU of the underlay
    pub(crate) underlay_mtu: u16,
    /// MTU of container interfaces on this host
    pub(crate) overlay_mtu: u16,
}
