//! Sources of VXLAN packets that a host with a bridge accepts.
//!
//! The kernel's VXLAN devices accept packets from any address. The packet filter accepts them only from neighbors, each
//! with its own network identifier. While it is flushed, the policies of the bridge's tunnels check the addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use model::{IfName, Vni};
use tokio::sync::watch;

use crate::nft::{self, Family};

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
#[derive(Debug, Clone, Default)]
pub struct TunnelGuard {
    required: watch::Sender<TunnelSources>,
    accepted: watch::Sender<Accepted>,
    /// Packets of other sources, up to the last change of the packet filter
    dropped: Arc<AtomicU64>,
}

/// Chain with the rules of the guard, the only ones that count packets
const CHAIN: &str = "input";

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

    /// Saves the number of dropped packets, before the rules and their counter are replaced
    pub(super) async fn save_dropped(&self, table: &IfName) {
        let counted = nft::counted(Family::Inet, table, CHAIN).await.unwrap_or_default();
        self.dropped.fetch_add(counted, Ordering::Relaxed);
    }

    /// Returns the number of packets that the packet filter dropped
    pub async fn dropped(&self, table: &IfName) -> u64 {
        let counted = nft::counted(Family::Inet, table, CHAIN).await.unwrap_or_default();
        self.dropped.load(Ordering::Relaxed).saturating_add(counted)
    }

    /// Returns the sources that the packet filter accepts
    pub fn accepted(&self) -> watch::Receiver<Accepted> {
        self.accepted.subscribe()
    }
}

fn replace<T: PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|last| {
        let differs = *last != value;
        *last = value;
        differs
    });
}

/// Returns the rules for nftables
///
/// They follow the rules for packets of containers, which could send from the address of a neighbor.
pub(super) fn rules(port: u16, sources: &TunnelSources) -> Vec<String> {
    let mut rules = Vec::new();
    for (family, is_ipv4) in [("ip", true), ("ip6", false)] {
        let addresses = by_address(sources).into_keys().enumerate();
        let jumps: Vec<String> = addresses
            .filter(|(_, address)| address.is_ipv4() == is_ipv4)
            .map(|(number, address)| format!("{address} : jump source{number}"))
            .collect();
        rules.push(format!(
            "udp dport {port} {family} saddr vmap {{ {} }}",
            jumps.join(", ")
        ));
    }
    rules.push(format!("udp dport {port} counter drop"));
    rules
}

/// Returns a chain for each address of [`rules`]: nft has sets of addresses with raw fields only from version 1.0.3
pub(super) fn chains(sources: &TunnelSources) -> String {
    // The identifier is in the fifth to seventh byte of the VXLAN header, which follows the eight bytes of UDP.
    let accept = |vni| format!("\t\t@th,96,24 {:#x} accept\n", u32::from(vni));
    let chains = by_address(sources)
        .into_values()
        .enumerate()
        .map(|(number, identifiers)| {
            let rules: String = identifiers.into_iter().map(accept).collect();
            format!("\tchain source{number} {{\n{rules}\t}}\n")
        });
    chains.collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_each_neighbor_with_its_own_identifier() {
        let source = |address: &str, vni| (address.parse().unwrap(), Vni::truncated(vni));
        let sources = [source("192.0.2.2", 0x1e35a1), source("2001:db8::3", 1)].into();
        assert_eq!(
            rules(6784, &sources),
            [
                "udp dport 6784 ip saddr vmap { 0.0.0.0 : jump source0, 192.0.2.2 : jump source1 }",
                "udp dport 6784 ip6 saddr vmap { :: : jump source2, 2001:db8::3 : jump source3 }",
                "udp dport 6784 counter drop",
            ]
        );
        let chains = chains(&sources).split_whitespace().collect::<Vec<_>>().join(" ");
        for chain in [
            "chain source1 { @th,96,24 0x1e35a1 accept @th,96,24 0x5a11e3 accept }",
            "chain source3 { @th,96,24 0x1 accept @th,96,24 0x1000 accept }",
        ] {
            assert!(chains.contains(chain), "{chains}");
        }
    }
}
