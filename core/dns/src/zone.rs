//! Index for lookups of names and of addresses.
//!
//! Every query reads the table of 100,000 names or more, which changes one entry at a time while servers still hold
//! the previous version. So it is split into [`SHARDS`] behind reference counts: a clone copies one pointer, and a
//! change copies only its shard, if another clone exists.

mod ipv6;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::Hints;
use crate::answer::Networks;
use crate::entry::Entry;
use model::{Domain, HostName};

/// Resolvable names at one moment; cheap to clone
#[derive(Debug, Clone)]
pub struct Zone {
    domain: Domain,
    names: Shards<Arc<str>, Node>,
    addresses: Shards<Ipv4Addr, Hosts>,
    networks: Arc<Networks>,
    hints: Arc<Hints>,
    dual_stack: ipv6::DualStack,
    version: u32,
}

/// Result of a lookup
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Found<'a> {
    /// Neither this name nor one below it exists
    Nothing,
    /// Only names below it exist
    Below,
    /// Distinct addresses, each with its number of entries
    Addresses(&'a [(Ipv4Addr, u32)]),
}

impl Zone {
    /// Returns an empty zone for this domain
    pub fn new(domain: Domain) -> Self {
        Self {
            domain,
            names: Shards::default(),
            addresses: Shards::default(),
            networks: Arc::default(),
            hints: Arc::default(),
            dual_stack: ipv6::DualStack::default(),
            version: 1,
        }
    }

    /// Returns the domain of the zone
    pub const fn domain(&self) -> &Domain {
        &self.domain
    }

    /// Returns the networks of Docker and podman
    pub fn networks(&self) -> &Networks {
        &self.networks
    }

    pub(crate) fn set_networks(&mut self, networks: Networks) {
        if *self.networks != networks {
            self.networks = Arc::new(networks);
            self.version = self.version.wrapping_add(1);
        }
    }

    /// Returns the facts that decide among the addresses of a name
    pub fn hints(&self) -> &Hints {
        &self.hints
    }

    pub(crate) fn set_hints(&mut self, hints: Hints) {
        if *self.hints != hints {
            self.hints = Arc::new(hints);
            self.version = self.version.wrapping_add(1);
        }
    }

    /// Returns the number of changes
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Looks up a fully qualified name in lower case, without its last dot
    pub fn find(&self, name: &str) -> Found<'_> {
        match self.names.get(hash(name.as_bytes()), name) {
            None => Found::Nothing,
            Some(node) if node.addresses.is_empty() => Found::Below,
            Some(node) => Found::Addresses(&node.addresses),
        }
    }

    /// Returns the addresses of a fully qualified name in any case
    pub fn addresses(&self, name: &str) -> impl Iterator<Item = Ipv4Addr> {
        let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
        let addresses = match self.find(&name) {
            Found::Addresses(addresses) => addresses,
            Found::Nothing | Found::Below => &[],
        };
        addresses.iter().map(|(address, _entries)| *address)
    }

    /// Returns true if the name has this address
    pub(crate) fn answers(&self, name: &HostName, address: Ipv4Addr) -> bool {
        match self.find(&name.key()) {
            Found::Addresses(addresses) => addresses
                .binary_search_by_key(&address, |(address, _entries)| *address)
                .is_ok(),
            Found::Nothing | Found::Below => false,
        }
    }

    /// Returns the alphabetically first name of an address; a hostname that a runtime has made up comes last
    pub fn host(&self, address: Ipv4Addr) -> Option<&HostName> {
        self.addresses.get(hash(&address.octets()), &address)?.first()
    }

    /// Adds entries, grouped by name for speed: one name may have all of them
    pub(crate) fn insert_all<'a>(&mut self, entries: impl Iterator<Item = &'a Entry>) {
        for (key, records) in by_name(entries.inspect(|entry| self.dual_stack.count(entry, 1))) {
            self.insert_under(key, &records);
        }
    }

    /// Removes entries, grouped by name for speed
    pub(crate) fn remove_all<'a>(&mut self, entries: impl Iterator<Item = &'a Entry>) {
        for (key, records) in by_name(entries.inspect(|entry| self.dual_stack.count(entry, -1))) {
            self.remove_under(&key, &records);
        }
    }

    #[cfg(test)]
    pub(crate) fn insert(&mut self, name: &HostName, address: Ipv4Addr) {
        self.insert_under(name.key(), &[(address, name)]);
    }

    #[cfg(test)]
    pub(crate) fn remove(&mut self, name: &HostName, address: Ipv4Addr) {
        self.remove_under(&name.key(), &[(address, name)]);
    }

    fn insert_under(&mut self, key: Arc<str>, records: &[NamedAddress<'_>]) {
        self.version = self.version.wrapping_add(1);
        for below in above(&self.domain, &key) {
            let node = self.names.shard(hash(below.as_bytes()));
            let node = node.entry(below.into()).or_default();
            node.below = node.below.saturating_add(records.len() as u32);
        }
        let shard = self.names.shard(hash(key.as_bytes()));
        let node = shard.entry(key).or_default();
        node.insert_all(records.iter().map(|(address, _)| *address));
        for (address, name) in records {
            let shard = self.addresses.shard(hash(&address.octets()));
            shard.entry(*address).or_default().insert(name);
        }
    }

    fn remove_under(&mut self, key: &str, records: &[NamedAddress<'_>]) {
        self.version = self.version.wrapping_add(1);
        for below in above(&self.domain, key) {
            let shard = self.names.shard(hash(below.as_bytes()));
            edit(shard, below, |node| {
                node.below = node.below.saturating_sub(records.len() as u32);
                node.is_empty()
            });
        }
        let shard = self.names.shard(hash(key.as_bytes()));
        edit(shard, key, |node| {
            node.remove_all(records.iter().map(|(address, _)| *address));
            node.is_empty()
        });
        for (address, name) in records {
            let shard = self.addresses.shard(hash(&address.octets()));
            edit(shard, address, |hosts| {
                hosts.remove(name);
                hosts.is_empty()
            });
        }
    }
}

/// Address of a name, and the name in its original case
type NamedAddress<'a> = (Ipv4Addr, &'a HostName);

/// Index entry of one name
#[derive(Debug, Clone, Default)]
struct Node {
    /// In ascending order; nearly every name has one or two
    addresses: SmallVec<(Ipv4Addr, u32), 2>,
    /// Number of entries with names below this one
    below: u32,
}

impl Node {
    /// Adds addresses in ascending order
    fn insert_all(&mut self, sorted: impl ExactSizeIterator<Item = Ipv4Addr>) {
        let known = self.addresses.len();
        self.addresses.extend(sorted.map(|address| (address, 1)));
        // Addresses that all follow the known ones need no pass over those.
        if self.addresses[known.saturating_sub(1)..].is_sorted_by(|a, b| a.0 < b.0) {
            return;
        }
        // A stable sort merges two sorted runs in one pass.
        self.addresses.sort_by_key(|(address, _)| *address);
        self.addresses.dedup_by(|again, first| {
            let is_same = again.0 == first.0;
            if is_same {
                first.1 = first.1.saturating_add(again.1);
            }
            is_same
        });
    }

    /// Removes addresses in ascending order
    fn remove_all(&mut self, sorted: impl Iterator<Item = Ipv4Addr>) {
        let mut removals = sorted.peekable();
        self.addresses.retain_mut(|(address, entries)| {
            while removals.next_if(|removed| removed < address).is_some() {}
            while removals.next_if_eq(address).is_some() {
                *entries = entries.saturating_sub(1);
            }
            *entries > 0
        });
    }

    fn is_empty(&self) -> bool {
        self.below == 0 && self.addresses.is_empty()
    }
}

/// Names of one address, each with its number of entries
#[derive(Debug, Clone, Default)]
enum Hosts {
    #[default]
    None,
    /// The usual case; a map with one element takes ten times as much memory
    One(HostName, u32),
    Many(BTreeMap<HostName, u32>),
}

impl Hosts {
    fn first(&self) -> Option<&HostName> {
        match self {
            Self::None => None,
            Self::One(name, _entries) => Some(name),
            Self::Many(names) => {
                let chosen = names
                    .keys()
                    .find(|name| !model::is_default_hostname(name.as_str()));
                chosen.or_else(|| names.keys().next())
            }
        }
    }

    fn insert(&mut self, name: &HostName) {
        match self {
            Self::None => *self = Self::One(name.clone(), 1),
            Self::One(known, entries) if known == name => *entries = entries.saturating_add(1),
            Self::One(known, entries) => {
                let known = (known.clone(), *entries);
                *self = Self::Many([known, (name.clone(), 1)].into());
            }
            Self::Many(names) => {
                let entries = names.entry(name.clone()).or_default();
                *entries = entries.saturating_add(1);
            }
        }
    }

    fn remove(&mut self, name: &HostName) {
        match self {
            Self::One(known, entries) if known == name => {
                *entries = entries.saturating_sub(1);
                if *entries == 0 {
                    *self = Self::None;
                }
            }
            Self::None | Self::One(..) => {}
            Self::Many(names) => {
                edit(names, name, |entries| {
                    *entries = entries.saturating_sub(1);
                    *entries == 0
                });
                if names.len() <= 1 {
                    let last = names.pop_first();
                    *self = last.map_or(Self::None, |(name, entries)| Self::One(name, entries));
                }
            }
        }
    }

    const fn is_empty(&self) -> bool {
        matches!(self, Self::None)
    }
}

/// Groups entries by the keys of their names; the addresses of each name are in ascending order
fn by_name<'a>(entries: impl Iterator<Item = &'a Entry>) -> BTreeMap<Arc<str>, Vec<NamedAddress<'a>>> {
    let mut names: BTreeMap<Arc<str>, Vec<NamedAddress<'a>>> = BTreeMap::new();
    for entry in entries {
        let records = names.entry(entry.name.key()).or_default();
        records.push((entry.address, &entry.name));
    }
    for records in names.values_mut() {
        records.sort_unstable_by_key(|(address, _)| *address);
    }
    names
}

/// Returns the parent names of `key` inside the domain, without the domain itself
fn above<'a>(domain: &Domain, key: &'a str) -> impl Iterator<Item = &'a str> {
    let dots = domain.host(key).unwrap_or_default().match_indices('.');
    dots.filter_map(|(dot, _)| key.get(dot..)?.strip_prefix('.'))
}

/// Changes the value of a key, and removes the key if `change` returns true
fn edit<K, Q, V>(map: &mut BTreeMap<K, V>, key: &Q, change: impl FnOnce(&mut V) -> bool)
where
    K: std::borrow::Borrow<Q> + Ord,
    Q: Ord + ?Sized,
{
    if map.get_mut(key).is_some_and(change) {
        map.remove(key);
    }
}

/// Number of groups of shards, and of shards in a group; a change copies the pointers of both levels
const FANOUT: usize = 32;

/// Number of shards: each has about 100 of 100,000 names
const SHARDS: usize = FANOUT * FANOUT;

type Level<T> = Arc<[T; FANOUT]>;

/// Map in shards; clones share the unchanged ones
#[derive(Debug, Clone)]
struct Shards<K, V>(Level<Level<Arc<BTreeMap<K, V>>>>);

impl<K: Ord + Clone, V: Clone> Shards<K, V> {
    fn get<Q: Ord + ?Sized>(&self, hash: usize, key: &Q) -> Option<&V>
    where
        K: std::borrow::Borrow<Q>,
    {
        self.0[hash / FANOUT][hash % FANOUT].get(key)
    }

    fn shard(&mut self, hash: usize) -> &mut BTreeMap<K, V> {
        let group = &mut Arc::make_mut(&mut self.0)[hash / FANOUT];
        Arc::make_mut(&mut Arc::make_mut(group)[hash % FANOUT])
    }
}

impl<K, V> Default for Shards<K, V> {
    fn default() -> Self {
        let group = Level::default();
        Self(Arc::new(std::array::from_fn(|_group| Arc::clone(&group))))
    }
}

/// Returns the shard of a key: folded FNV-1a. An attacker who chooses names can only make one shard larger.
fn hash(bytes: &[u8]) -> usize {
    let hash = bytes.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    ((hash >> 32) ^ hash) as usize % SHARDS
}

#[cfg(test)]
mod tests;
