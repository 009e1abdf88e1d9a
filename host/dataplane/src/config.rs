//! Configuration of the switch.

use std::sync::Arc;

use model::{IfName, PeerName};
use overlay::MacTable;

use crate::strays::Strays;
use crate::switch_drops::SwitchDrops;

/// Configuration of the switch
#[derive(Debug)]
pub struct DatapathConfig {
    /// Name of the datapath or bridge
    pub name: IfName,
    /// Name of the TAP between the datapath and the sleeve
    pub tap: IfName,
    pub tap_queues: u16,
    pub peer: PeerName,
    /// UDP port on which this host receives VXLAN
    pub vxlan_port: u16,
    /// True if any neighbor may receive unencrypted frames, as VXLAN requires
    pub clear_neighbors: bool,
    /// True for a checksum in outer UDP headers
    pub csum: bool,
    pub overlay_mtu: u16,
    pub macs: Arc<MacTable>,
    pub strays: Arc<Strays>,
    pub drops: Arc<SwitchDrops>,
}
