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
use replica::encoding::encode;
use replica::{Binding, Identity, IdentityKey, Keys, Malformed, Purpose, Replica, Signature};
use serde::{Deserialize, Serialize};

use crate::subnets::{Subnets, Use, subnet_of};
use crate::wire::decode;

/// The number of addresses in a list, and that of its subnets
const MAX_ADDRESSES: usize = 1024;

/// The number of versions that are left free between two epochs
const VERSIONS_PER_EPOCH: u64 = 1024;

/// The number of lists of earlier runs that one run outbids: a copy of this host would do the same forever
const MAX_OUTBIDS: u8 = 8;

/// The lists of all reachable hosts
///
/// After every call that takes `&mut self`, the driver calls [`Holders::take_sync_request`] and `Exchange::flood`.
#[derive(Debug)]
pub struct Holders {
    name: PeerName,
    identity: Identity,
    /// The range in which the allocation finds conflicts
    range: Option<Ipv4Network>,
    own: BTreeMap<IpAddr, ContainerId>,
    /// The subnets of this host's addresses, and those of its networks
    allocated: BTreeSet<Ipv4Network>,
    networks: Subnets,
    have_subnets_changed: bool,
    lists: BTreeMap<PeerName, List>,
    /// The addresses of this host that each other one lists
    shared: BTreeMap<PeerName, Vec<IpAddr>>,
    reachable: BTreeSet<PeerName>,
    version: u64,
    outbids: u8,
    has_changed: bool,
    /// A list arrived before the mesh reached its host
    was_early: bool,
    needs_sync: bool,
}

/// The addresses of one host
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct List {
    holder: PeerName,
    version: u64,
    /// Ascending
    addresses: Vec<IpAddr>,
    /// Ascending
    subnets: Vec<(Ipv4Network, Use)>,
    key: IdentityKey,
    signature: Signature,
}

impl List {
    fn message(&self) -> Vec<u8> {
        encode(&(
            "holder",
            self.holder,
            self.version,
            &self.addresses,
            &self.subnets,
        ))
    }
}

impl Holders {
    /// Creates the table of a host that allocates from `range`; `epoch` increases at each of its starts
    pub const fn new(name: PeerName, identity: Identity, epoch: u64, range: Option<Ipv4Network>) -> Self {
        Self {
            name,
            identity,
            range,
            own: BTreeMap::new(),
            allocated: BTreeSet::new(),
            networks: Subnets::new(),
            have_subnets_changed: true,
            lists: BTreeMap::new(),
            shared: BTreeMap::new(),
            reachable: BTreeSet::new(),
            version: epoch.saturating_mul(VERSIONS_PER_EPOCH),
            outbids: 0,
            has_changed: false,
            was_early: false,
            needs_sync: false,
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

    /// Returns the addresses of this host that another one lists, each with that host
    pub fn conflicts(&self) -> impl Iterator<Item = (IpAddr, PeerName)> {
        let shared = self.shared.iter();
        shared.flat_map(|(peer, addresses)| addresses.iter().map(|address| (*address, *peer)))
    }

    /// Replaces the addresses of this host's containers
    pub fn set_own(&mut self, own: BTreeMap<IpAddr, ContainerId>) {
        self.own = own;
        let peers: Vec<PeerName> = self.lists.keys().copied().collect();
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
            .values()
            .flat_map(|list| &list.subnets)
            .copied()
            .collect()
    }

    /// Returns the same at first, and if they may have changed since the last call
    pub fn take_subnets(&mut self) -> Option<Subnets> {
        std::mem::take(&mut self.have_subnets_changed).then(|| self.subnets())
    }

    /// Updates the peers that the mesh reaches
    pub fn reachable(&mut self, peers: &BTreeSet<PeerName>) {
        if self.was_early && !peers.is_subset(&self.reachable) {
            (self.was_early, self.needs_sync) = (false, true);
        }
        self.reachable.clone_from(peers);
        self.lists.retain(|peer, list| {
            let stays = *peer == self.name || peers.contains(peer);
            self.have_subnets_changed |= !stays && !list.subnets.is_empty();
            stays
        });
        self.shared.retain(|peer, _| peers.contains(peer));
        self.publish();
    }

    /// Returns true, once, if the lists should soon be compared with all neighbors
    pub const fn take_sync_request(&mut self) -> bool {
        std::mem::replace(&mut self.needs_sync, false)
    }

    fn compare(&mut self, peer: PeerName) {
        let list = self.lists.get(&peer).filter(|_| peer != self.name);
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
        let (addresses, subnets) = (self.listed(), self.own_subnets());
        let known = self
            .lists
            .get(&self.name)
            .map(|list| (&list.addresses[..], &list.subnets[..]));
        if known.unwrap_or_default() != (&addresses[..], &subnets[..]) {
            self.sign(addresses, subnets);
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

    fn insert(&mut self, list: List) {
        let before = self.lists.get(&list.holder).map(|known| &known.subnets[..]);
        self.have_subnets_changed |= before.unwrap_or_default() != list.subnets;
        self.lists.insert(list.holder, list);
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

    fn sign(&mut self, addresses: Vec<IpAddr>, subnets: Vec<(Ipv4Network, Use)>) {
        self.version = self.version.saturating_add(1);
        let mut list = List {
            holder: self.name,
            version: self.version,
            addresses,
            subnets,
            key: self.identity.key(),
            signature: Signature::default(),
        };
        list.signature = self.identity.sign(Purpose::Addresses, &list.message());
        self.insert(list);
        self.has_changed = true;
    }

    /// Replaces a list of an earlier run of this host
    fn outbid(&mut self, earlier: &List) {
        if self.outbids < MAX_OUTBIDS {
            self.outbids = self.outbids.saturating_add(1);
            self.version = self.version.max(earlier.version);
            self.sign(self.listed(), self.own_subnets());
        }
    }
}

impl Replica for Holders {
    fn take_changes(&mut self) -> Vec<Vec<u8>> {
        let has_changed = std::mem::replace(&mut self.has_changed, false);
        let own = self.lists.get(&self.name).filter(|_| has_changed);
        own.map(encode).into_iter().collect()
    }

    fn summary(&self) -> Vec<u8> {
        let versions = self.lists.values().map(|list| (list.holder, list.version));
        encode(&versions.collect::<Vec<_>>())
    }

    fn missing(&self, summary: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
        let theirs: Vec<(PeerName, u64)> = decode(summary).ok_or(Malformed("no summary of address lists"))?;
        let theirs: BTreeMap<PeerName, u64> = theirs.into_iter().collect();
        let is_newer = |list: &&List| {
            theirs
                .get(&list.holder)
                .is_none_or(|version| *version < list.version)
        };
        Ok(self.lists.values().filter(is_newer).map(encode).collect())
    }

    fn merge(
        &mut self,
        _neighbor: PeerName,
        part: &[u8],
        keys: &dyn Keys,
        _now: Instant,
    ) -> Result<Option<Vec<u8>>, Malformed> {
        let is_valid = |list: &List| {
            list.addresses.len().max(list.subnets.len()) <= MAX_ADDRESSES
                && list.addresses.is_sorted()
                && list
                    .subnets
                    .iter()
                    .all(|(subnet, _)| *subnet == subnet_of(*subnet))
        };
        let list = decode(part).filter(is_valid);
        let list = list.ok_or(Malformed("no list of addresses"))?;
        let holder = list.holder;
        if self
            .lists
            .get(&holder)
            .is_some_and(|known| known.version >= list.version)
        {
            return Ok(None);
        }
        let has_its_key = if holder == self.name {
            list.key == self.identity.key()
        } else if self.reachable.contains(&holder) {
            keys.binding(holder, &list.key) == Binding::Bound
        } else {
            self.was_early = true;
            false
        };
        if !has_its_key
            || !list
                .key
                .verify(Purpose::Addresses, &list.message(), &list.signature)
        {
            return Ok(None);
        }
        if holder == self.name {
            self.outbid(&list);
            return Ok(None);
        }
        self.insert(list);
        self.compare(holder);
        self.publish();
        Ok(Some(part.to_vec()))
    }
}

#[cfg(test)]
mod tests {
    use replica::DerivedKeys;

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
        let news = to.merge(to.name, part, &DerivedKeys, Instant::now())?;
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
    fn accepts_only_lists_that_their_host_signed() {
        let mut one = host(1, 1, &[address(1)]);
        let two = host(2, 1, &[address(2)]);
        let mut changed = two.lists[&two.name].clone();
        changed.addresses = vec![address(1)];
        assert_eq!(merge(&mut one, &encode(&changed)), Ok(false));
        changed.key = identity(3).key();
        changed.signature = identity(3).sign(Purpose::Addresses, &changed.message());
        assert_eq!(merge(&mut one, &encode(&changed)), Ok(false));
        assert_eq!(merge(&mut one, &encode(&two.lists[&two.name])), Ok(true));
    }

    #[test]
    fn list_is_limited_and_has_shared_addresses() {
        let all: Vec<IpAddr> = (0..2000).map(address).collect();
        let (mut one, mut two) = (host(1, 1, &all), host(2, 1, &[address(1999)]));
        send(&two, &mut one);
        send(&one, &mut two);
        assert_eq!(two.conflicts().collect::<Vec<_>>(), [(address(1999), one.name)]);
        let mut list = one.lists[&one.name].clone();
        assert_eq!(list.addresses.len(), MAX_ADDRESSES);
        list.addresses.push(address(2000));
        assert!(merge(&mut two, &encode(&list)).is_err());
    }
}
