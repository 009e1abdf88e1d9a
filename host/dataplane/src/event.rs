//! Reports of the data plane to its owner.

use std::collections::{BTreeMap, BTreeSet};

use control::{IncomingHeartbeat, SleeveHeartbeat};
use model::PeerName;
use overlay::TunnelFault;

/// An event of the switch or of the sleeve
#[derive(Debug)]
pub enum Event {
    /// A heartbeat arrived through the kernel's datapath
    Heartbeat(IncomingHeartbeat),
    /// The kernel of a neighbor returned an echo
    Echo(PeerName),
    /// A heartbeat arrived through the sleeve
    SleeveHeartbeat(SleeveHeartbeat),
    /// No VXLAN port can be created for these UDP ports
    VxlanPortsFailing(BTreeSet<u16>),
    /// No VXLAN device can be created for these neighbors
    TunnelFaults(BTreeMap<PeerName, TunnelFault>),
    /// Frames of this host to a peer pass a relay; repeated about once a second while they do
    Relayed(PeerName),
    /// The switch has room for this number of tunnels beside its containers
    Capacity(usize),
}
