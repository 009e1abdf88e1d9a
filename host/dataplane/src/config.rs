//! Configuration of the switch, and the state that its parts share.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use link::Links;
use model::{IfName, PeerName};
use overlay::MacTable;
use tokio::sync::mpsc;

use crate::event::Event;
use crate::kernel_traffic::LatestCounters;
use crate::strays::Strays;
use crate::switch_drops::SwitchDrops;

/// Maximum number of MAC addresses that the sleeve remembers
const MAX_MACS: usize = 16 << 10;

/// Configuration of the switch
#[derive(Debug)]
pub struct DatapathConfig {
    /// Name of the switch, and of this host's device on it
    pub name: IfName,
    /// Name of the TAP between the switch and the sleeve
    pub tap: IfName,
    /// Number of queues of the TAP
    pub tap_queues: u16,
    /// Name of this peer
    pub peer: PeerName,
    /// UDP port on which this host receives VXLAN
    pub vxlan_port: u16,
    /// True if any neighbor may receive unencrypted frames, as VXLAN requires
    pub clear_neighbors: bool,
    /// True for a checksum in outer UDP headers
    pub csum: bool,
    /// Connections may skip the switch
    pub accelerator: bool,
    /// Only busy ones may, and their leases last 10 ms
    pub short_leases: bool,
    /// The accelerator may put programs on the network cards
    pub accelerates_cards: bool,
    /// MTU of containers
    pub overlay_mtu: u16,
    /// The switch reverts the host's translations in replies; on a bridge, br_netfilter does it
    pub returns_replies: bool,
    /// Containers get IPv6 addresses
    pub has_ipv6: bool,
    /// Requests and multicast spare the bystanders
    pub steers: bool,
    /// An earlier run had policies, so no new flow leads to a container until they are set
    pub awaits_policies: bool,
    /// Socket beside which a supervisor may hold the files of the TAP
    pub control_socket: Option<PathBuf>,
}

/// Tables that the back end shares with the sleeve
#[derive(Debug, Clone)]
pub(crate) struct Tables {
    pub(crate) macs: Arc<MacTable>,
    pub(crate) strays: Arc<Strays>,
    pub(crate) flooded: Arc<overlay::FloodedTunnels>,
    pub(crate) drops: Arc<SwitchDrops>,
}

impl Tables {
    pub(crate) fn new() -> Self {
        Self {
            macs: Arc::new(MacTable::new(MAX_MACS, rand::random())),
            strays: Arc::default(),
            flooded: Arc::default(),
            drops: Arc::default(),
        }
    }
}

/// State that the back end shares with its handle
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) config: DatapathConfig,
    pub(crate) links: Links,
    pub(crate) tables: Tables,
    pub(crate) events: mpsc::Sender<Event>,
    /// Last known index of the switch, which identifies it after a rename; 0 for none
    pub(crate) switch_index: AtomicU32,
    /// Last known index of the TAP; 0 for none
    pub(crate) tap_index: AtomicU32,
    pub(crate) counters: LatestCounters,
}

impl Context {
    /// Returns the last known index of the switch
    pub(crate) fn switch(&self) -> u32 {
        self.switch_index.load(Ordering::Relaxed)
    }
}
