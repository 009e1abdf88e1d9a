//! The addresses that one container has got for names.
//!
//! They ignore TTLs: clients cache longer, and each packet is judged anew, so a removal would end connections.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use super::DomainRules;

/// For each name and each of its addresses, the time of the last answer in seconds of Unix time
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resolved(BTreeMap<String, BTreeMap<Ipv4Addr, u64>>);

impl Resolved {
    /// Maximum number of entries, each a name with one address
    pub const LIMIT: usize = 1024;

    /// Returns the entries, each with the time of its last answer
    pub fn entries(&self) -> impl Iterator<Item = (&str, Ipv4Addr, u64)> {
        self.0.iter().flat_map(|(name, addresses)| {
            let entries = addresses.iter();
            entries.map(move |(address, answered)| (name.as_str(), *address, *answered))
        })
    }

    /// Returns the time of the last answer with an address for a name
    pub fn answered(&self, name: &str, address: Ipv4Addr) -> Option<u64> {
        self.0.get(name)?.get(&address).copied()
    }

    /// Returns true if it has all addresses of an answer
    pub fn has(&self, name: &str, addresses: &[Ipv4Addr]) -> bool {
        addresses
            .iter()
            .all(|address| self.answered(name, *address).is_some())
    }

    /// Returns the names that have an address
    pub fn names_of(&self, address: Ipv4Addr) -> Vec<&str> {
        let names = self
            .0
            .iter()
            .filter(|(_name, addresses)| addresses.contains_key(&address));
        names.map(|(name, _addresses)| name.as_str()).collect()
    }

    /// Returns true if it can take the addresses of an answer
    pub fn has_room(&self, name: &str, addresses: &[Ipv4Addr]) -> bool {
        let new = addresses
            .iter()
            .filter(|address| self.answered(name, **address).is_none());
        self.0.values().map(BTreeMap::len).sum::<usize>() + new.count() <= Self::LIMIT
    }

    /// Adds or renews an entry
    pub fn insert(&mut self, name: &str, address: Ipv4Addr, answered: u64) {
        self.0
            .entry(name.to_owned())
            .or_default()
            .insert(address, answered);
    }

    /// Removes an entry
    pub fn remove(&mut self, name: &str, address: Ipv4Addr) {
        if let Some(addresses) = self.0.get_mut(name)
            && addresses.remove(&address).is_some()
            && addresses.is_empty()
        {
            self.0.remove(name);
        }
    }

    /// Returns the entries that have had no answer for some seconds, and that no connection needs; the oldest first
    pub fn unused(
        &self,
        rules: &DomainRules,
        connected: &BTreeSet<Ipv4Addr>,
        idle: u64,
        now: u64,
    ) -> Vec<(String, Ipv4Addr)> {
        let mut entries = Vec::from_iter(self.entries());
        // An entry from the future, after the clock was set back, must not stay forever.
        entries.sort_by_key(|(_name, _address, answered)| answered.abs_diff(now));
        // Endless names may share one address. Its connections need only the latest of those that allow the same ports.
        let mut needed = BTreeSet::new();
        entries.retain(|(name, address, answered)| {
            let is_needed = connected.contains(address) && needed.insert((*address, rules.services_of(name)));
            !is_needed && answered.abs_diff(now) >= idle
        });
        let oldest_first = entries.into_iter().rev();
        oldest_first
            .map(|(name, address, _answered)| (name.to_owned(), address))
            .collect()
    }
}
