//! Configuration of the switch.

use std::sync::Arc;

use model::{IfName, PeerName};
use overlay::MacTable;

use crate::strays::Strays;
use crate::switch_drops::SwitchDrops;

/// Configuration of the switch
#[derive(Debug)]
pub(crate) struct DatapathConfig {
    /// Name of the datapath or bridge
    pub(crate) name: IfName,
    /// Name of the TAP between the datapath and the sleeve
    pub(crate) tap: IfName,
    pub(crate) tap_queues: u16,
    pub(crate) peer: PeerName,
    /// UDP port on which this host receives VXLAN
    pub(crate) vxlan_port: u16,
    /// True if any neighbor may receive unencrypted frames, as VXLAN requires
    pub(crate) clear_neighbors: bool,
    /// True for a checksum in outer UDP headers
    pub(crate) csum: bool,
    pub(crate) overlay_mtu: u16,
    pub(crate) macs: Arc<MacTable>,
    pub(crate) strays: Arc<Strays>,
    pub(crate) drops: Arc<SwitchDrops>,
}
