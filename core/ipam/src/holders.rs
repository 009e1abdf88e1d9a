//! Addresses that no allocation keeps unique: outside the range, IPv6, or on a host without a range.
//!
//! Each host signs a list of them, so that two hosts notice if both have one. A host also lists an allocated address
//! once another list has it, and the [subnets](crate::subnets) that it uses. Nothing is stored, and only lists of
//! reachable hosts are kept.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Instant;

use ipnetwork::Ipv4Network;
use model::{ContainerId, PeerName};
use replica::{HostLists, Identity, Keys, ListContent, Malformed, Replica};
use serde::{Deserialize, Serialize};

use crate::subnets::{Subnets, Use, subnet_of};

/// The number of addresses in a list, and that of its subnets
const MAX_ADDRESSES: usize = 1024;

/// The lists of all reachable hosts
///
/// After every call that takes `&mut self`, the driver calls [`Holders::take_sync_request`] and `Exchange::flood`.
#[derive(Debug)]
pub struct Holders {
    /// The range in which the allocation finds conflicts
    range: Option<Ipv4Network>,
    own: BTreeMap<IpAddr, ContainerId>,
    /// The subnets of this host's addresses, and those of its networks
    allocated: BTreeSet<Ipv4Network>,
    networks: Subnets,
    have_subnets_changed: bool,
    lists: HostLists<List>,
    /// The addresses of this host that each other one lists
    shared: BTreeMap<PeerName, Vec<IpAddr>>,
}

/// The addresses of one host
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct List {
    /// Ascending
    addresses: Vec<IpAddr>,
    /// Ascending
    subnets: Vec<(Ipv4Network, Use)>,
}

impl ListContent for List {
    const LABEL: &'static str = "holder";

    fn is_valid(&self) -> bool {
        let has_no_host_bits = |(subnet, _): &(Ipv4Network, Use)| *subnet == subnet_of(*subnet);
        self.addresses.len().max(self.subnets.len()) <= MAX_ADDRESSES
            && self.addresses.is_sorted()
            && self.subnets.iter().all(has_no_host_bits)
    }
}

impl Holders {
    /// Creates the table of a host that allocates from `range`; `epoch` increases at each of its starts
    pub const fn new(name: PeerName, identity: Identity, epoch: u64, range: Option<Ipv4Network>) -> Self {
        Self {
            range,
            own: BTreeMap::new(),
            allocated: BTreeSet::new(),
            networks: Subnets::new(),
            have_subnets_changed: true,
            lists: HostLists::new(name, identity, epoch),
            shared: BTreeMap::new(),
        }
    }

    /// Returns true if no host has a list
    pub fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    /// Returns the container of this host that has an address
    pub fn container(&self, address: IpAddr) -> Option<&ContainerId> {
        self.own.get(&address)
    }

    /// Returns the addresses in the lists of all hosts, each with its host
    pub fn addresses(&self) -> impl Iterator<Item = (IpAddr, PeerName)> {
        let lists = self.lists.iter();
        lists.flat_map(|(host, list)| list.addresses.iter().map(move |address| (*address, host)))
    }

    /// Returns the addresses of this host that another one lists, each with that host
    pub fn conflicts(&self) -> impl Iterator<Item = (IpAddr, PeerName)> {
        let shared = self.shared.iter();
        shared.flat_map(|(peer, addresses)| addresses.iter().map(|address| (*address, *peer)))
    }

    /// Replaces the addresses of this host's containers
    pub fn set_own(&mut self, own: BTreeMap<IpAddr, ContainerId>) {
        self.own = own;
        let peers: Vec<PeerName> = self.lists.iter().map(|(peer, _list)| peer).collect();
        for peer in peers {
            self.compare(peer);
        }
        self.publish();
    }

    /// Replaces the subnets of this host's allocated addresses
    pub fn set_allocated(&mut self, subnets: BTreeSet<Ipv4Network>) {
        self.allocated = subnets;
        self.publish();
    }

    /// Replaces the subnets of this host's networks
    pub fn set_networks(&mut self, networks: Subnets) {
        self.networks = networks
            .into_iter()
            .map(|(subnet, how)| (subnet_of(subnet), how))
            .collect();
        self.publish();
    }

    /// Returns the subnets that any host uses
    pub fn subnets(&self) -> Subnets {
        self.lists
            .iter()
            .flat_map(|(_peer, list)| &list.subnets)
            .copied()
            .collect()
    }

    /// Returns the same at first, and if they may have changed since the last call
    pub fn take_subnets(&mut self) -> Option<Subnets> {
        std::mem::take(&mut self.have_subnets_changed).then(|| self.subnets())
    }

    /// Updates the peers that the mesh reaches
    pub fn reachable(&mut self, peers: &BTreeSet<PeerName>) {
        let lost = self.lists.set_reachable(peers);
        self.have_subnets_changed |= lost.iter().any(|list| !list.subnets.is_empty());
        self.shared.retain(|peer, _| peers.contains(peer));
        self.publish();
    }

    /// Returns true, once, if the lists should soon be compared with all neighbors
    pub const fn take_sync_request(&mut self) -> bool {
        self.lists.take_sync_request()
    }

    fn compare(&mut self, peer: PeerName) {
        let list = self.lists.get(peer).filter(|_| peer != self.lists.name());
        let theirs = list.into_iter().flat_map(|list| &list.addresses).copied();
        let shared: Vec<IpAddr> = theirs.filter(|address| self.own.contains_key(address)).collect();
        if shared.is_empty() {
            self.shared.remove(&peer);
        } else {
            self.shared.insert(peer, shared);
        }
    }

    /// Signs another list if its content changed
    fn publish(&mut self) {
        let list = List {
            addresses: self.listed(),
            subnets: self.own_subnets(),
        };
        if let Some(former) = self.lists.publish(list) {
            self.note_change(self.lists.name(), &former);
        }
    }

    /// Returns the subnets for this host's list; that of a network stays the same with and without containers
    fn own_subnets(&self) -> Vec<(Ipv4Network, Use)> {
        let of_networks: BTreeSet<&Ipv4Network> = self.networks.iter().map(|(subnet, _)| subnet).collect();
        let others = self
            .allocated
            .iter()
            .filter(|subnet| !of_networks.contains(subnet));
        let all = self
            .networks
            .iter()
            .copied()
            .chain(others.map(|subnet| (*subnet, Use::Addresses)));
        all.take(MAX_ADDRESSES).collect::<Subnets>().into_iter().collect()
    }

    fn note_change(&mut self, holder: PeerName, former: &List) {
        let list = self.lists.get(holder);
        self.have_subnets_changed |= list.is_some_and(|list| list.subnets != former.subnets);
    }

    /// Returns the addresses for this host's list; of too many, the shared ones first
    fn listed(&self) -> Vec<IpAddr> {
        let is_allocated = |address: &IpAddr| match (address, self.range) {
            (IpAddr::V4(address), Some(range)) => range.contains(*address),
            (IpAddr::V4(_) | IpAddr::V6(_), _) => false,
        };
        let unallocated = self.own.keys().filter(|address| !is_allocated(address));
        let mut listed = BTreeSet::new();
        for address in self.shared.values().flatten().chain(unallocated) {
            if listed.len() < MAX_ADDRESSES {
                listed.insert(*address);
            }
        }
        listed.into_iter().collect()
    }
}

impl Replica for Holders {
    fn take_changes(&mut self) -> Vec<Vec<u8>> {
        self.lists.take_changes()
    }

    fn summary(&self) -> Vec<u8> {
        self.lists.summary()
    }

    fn missing(&self, summary: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
        self.lists.missing(summary)
    }

    fn merge(
        &mut self,
        _neighbor: PeerName,
        part: &[u8],
        keys: &dyn Keys,
        _now: Instant,
    ) -> Result<Option<Vec<u8>>, Malformed> {
        let Some((holder, former)) = self.lists.merge(part, keys)? else {
            return Ok(None);
        };
        self.note_change(holder, &former);
        self.compare(holder);
        self.publish();
        Ok(Some(part.to_vec()))
    }
}

#[cfg(test)]
mod tests {
    use replica::encoding::encode;
    use replica::{DerivedKeys, Purpose};

    use super::*;

    fn identity(n: u8) -> Identity {
        Identity::from_seed([n; 32].into())
    }

    fn host(n: u8, epoch: u64, addresses: &[IpAddr]) -> Holders {
        let mut host = Holders::new(identity(n).peer_name(), identity(n), epoch, None);
        host.reachable(&[1, 2].map(|n| identity(n).peer_name()).into());
        host.set_own(
            addresses
                .iter()
                .map(|address| (*address, "c".parse().unwrap()))
                .collect(),
        );
        host
    }

    fn merge(to: &mut Holders, part: &[u8]) -> Result<bool, Malformed> {
        let news = to.merge(to.lists.name(), part, &DerivedKeys, Instant::now())?;
        Ok(news.is_some())
    }

    fn send(from: &Holders, to: &mut Holders) {
        for part in from.missing(&to.summary()).unwrap() {
            merge(to, &part).unwrap();
        }
    }

    fn address(n: u16) -> IpAddr {
        [0xfd00, 0, 0, 0, 0, 0, 0, n].into()
    }

    #[test]
    fn host_replaces_list_of_earlier_run_although_epoch_went_back() {
        let mut one = host(1, 1, &[address(1)]);
        send(&host(2, 900, &[address(1)]), &mut one);
        assert_eq!(one.conflicts().count(), 1);
        let mut restarted = host(2, 5, &[]);
        send(&one, &mut restarted);
        send(&restarted, &mut one);
        assert_eq!(one.conflicts().count(), 0);
        assert_eq!(one.summary(), restarted.summary());
    }

    #[test]
    fn list_has_the_layout_of_release_0_3_0() {
        let signer = identity(1);
        let name = signer.peer_name();
        let addresses = vec![address(1)];
        let subnets: Vec<(Ipv4Network, Use)> = Vec::new();
        let version = 1025_u64;
        let message = encode(&("holder", name, version, &addresses, &subnets));
        let signature = signer.sign(Purpose::Addresses, &message);
        let released = encode(&(name, version, &addresses, &subnets, signer.key(), signature));
        assert_eq!(host(1, 1, &addresses).take_changes(), [released]);
    }

    #[test]
    fn list_is_limited_and_has_shared_addresses() {
        let all: Vec<IpAddr> = (0..2000).map(address).collect();
        let (mut one, mut two) = (host(1, 1, &all), host(2, 1, &[address(1999)]));
        send(&two, &mut one);
        send(&one, &mut two);
        assert_eq!(
            two.conflicts().collect::<Vec<_>>(),
            [(address(1999), one.lists.name())]
        );
        let mut list = one.lists.get(one.lists.name()).unwrap().clone();
        assert_eq!(list.addresses.len(), MAX_ADDRESSES);
        list.addresses.push(address(2000));
        assert!(!list.is_valid());
    }
}
