//! Sources of VXLAN packets that a host with a bridge accepts.
//!
//! The kernel's VXLAN devices accept packets from any address. The packet filter accepts them only from neighbors, each
//! with its own network identifier. While it is flushed, the policies of the bridge's tunnels check the addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use api::PortProtocol::Udp;
use model::{IfName, Vni};
use tokio::sync::watch;

use crate::tables::rule::{ACCEPT, DROP, Ip, Rule, VNI, count, to_port};
use crate::tables::{Chain, Counter, Purpose, Set, Table};

/// Beginning of the name of the chain for an address
pub(super) const SOURCE_CHAIN: &str = "source-";

/// Addresses of neighbors, each with the network identifier of its packets
pub type TunnelSources = BTreeSet<(IpAddr, Vni)>;

/// Sources that the packet filter accepts, and no others
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Accepted {
    /// None while there is no filter
    pub sources: TunnelSources,
    /// The rules could not be written
    pub has_failed: bool,
}

/// Sources that the bridge requires, and those that the packet filter accepts
#[derive(Debug, Clone)]
pub struct TunnelGuard {
    required: watch::Sender<TunnelSources>,
    accepted: watch::Sender<Accepted>,
    /// Packets of other sources
    dropped: Counter,
}

impl Default for TunnelGuard {
    fn default() -> Self {
        Self {
            required: watch::Sender::default(),
            accepted: watch::Sender::default(),
            dropped: Counter::new("unproved"),
        }
    }
}

impl TunnelGuard {
    /// Sets the sources to accept; the packet filter follows
    pub fn require(&self, sources: TunnelSources) {
        replace(&self.required, sources);
    }

    pub(super) fn required(&self) -> watch::Receiver<TunnelSources> {
        self.required.subscribe()
    }

    /// Sets the sources that the packet filter accepts, and no others
    pub(super) fn accept(&self, accepted: Accepted) {
        replace(&self.accepted, accepted);
    }

    /// Returns the number of packets that the packet filter for this bridge dropped
    pub fn dropped(&self, bridge: &IfName) -> u64 {
        self.dropped.packets(Purpose::Filter, bridge)
    }

    /// Returns true if the packet filter for this bridge has the rules of a guard, perhaps of an earlier run
    pub fn is_in_kernel(&self, bridge: &IfName) -> bool {
        self.dropped.exists(Purpose::Filter, bridge)
    }

    /// Returns the sources that the packet filter accepts
    pub fn accepted(&self) -> watch::Receiver<Accepted> {
        self.accepted.subscribe()
    }

    /// Returns the rules for VXLAN that accept neighbors, and the one that drops the rest; adds all that they refer to
    ///
    /// Each address has a chain: nft can list sets of addresses with raw fields only from version 1.0.3.
    pub(super) fn add_to(&self, table: &mut Table, port: u16, sources: &TunnelSources) -> (Vec<Rule>, Rule) {
        let identifiers = by_address(sources);
        // In the syntax of nft, a name has no colon.
        let chain = |address: &IpAddr| format!("{SOURCE_CHAIN}{address}").replace(':', "_");
        for (address, identifiers) in &identifiers {
            let accepts = identifiers.iter().map(|vni| vec![VNI.is(vni), ACCEPT]);
            table.chains.insert(
                chain(address),
                Chain::regular(accepts.chain([vec![count(&self.dropped), DROP]]).collect()),
            );
        }
        let lookups = Ip::ALL.map(|ip| {
            let name = ip.set_name("sources");
            let lookup = ip.source().selects_chain(&name);
            let chains = identifiers.keys().map(|address| (*address, chain(address)));
            table.sets.insert(name, Set::jumps(ip, chains));
            vec![lookup]
        });
        // When the table is replaced, the kernel empties its maps under packets that are still in the old rules. It
        // leaves sets alone, and at all other times no packet of these addresses gets past its chain.
        let addresses = BTreeSet::from_iter(identifiers.into_keys());
        let during_replacement = Ip::ALL.map(|ip| {
            let name = ip.set_name("neighbors");
            let is_neighbor = ip.source().is_in(&name);
            table.sets.insert(name, Set::addresses(ip, &addresses));
            vec![is_neighbor, ACCEPT]
        });
        let accepts = [lookups, during_replacement].concat();
        table.counters.push(self.dropped.clone());
        (accepts, vec![to_port(Udp, port), count(&self.dropped), DROP])
    }
}

fn replace<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|last| {
        let differs = *last != value;
        *last = value;
        differs
    });
}

/// Returns the identifiers to accept from each address
///
/// Two sources that no tunnel has are always among them, so that a host without neighbors tries the same rules.
fn by_address(sources: &TunnelSources) -> BTreeMap<IpAddr, Vec<Vni>> {
    let nowhere = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    let mut identifiers = BTreeMap::from(nowhere.map(|address| (address, vec![Vni::truncated(0)])));
    for (address, vni) in sources {
        // The second is that of this host's echoes, which the neighbor returns unchanged.
        let both = [*vni, Vni::new(vni.destination(), vni.source())];
        identifiers.entry(*address).or_default().extend(both);
    }
    identifiers
}
