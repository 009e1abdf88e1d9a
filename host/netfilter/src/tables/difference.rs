//! The requests that turn one content of a table into another.

use std::net::{IpAddr, Ipv4Addr};

use policy::{TrieKey, TrieSet};

use super::TableError;
use super::change::Change;
use super::content::{Element, Set, SetKind, Table};
use super::encode::Encoder;

impl Encoder<'_> {
    /// Fills the empty table
    pub(super) fn fill(&mut self, new: &Table) -> Result<(), TableError> {
        for counter in &new.counters {
            self.add_counter(counter.name);
        }
        for (name, bytes) in &new.quotas {
            self.add_quota(name, *bytes);
        }
        self.change(&Change::between(&Table::default(), new))
    }

    /// Touches only the sets and chains that differ
    ///
    /// The type of a set and the hook of a chain follow from its name, so they are not compared.
    pub(super) fn change(&mut self, Change { old, new }: &Change) -> Result<(), TableError> {
        // Rules refer to sets, and both refer to chains.
        for (name, chain) in &new.chains {
            match old.chains.contains_key(name) {
                true => self.flush_chain(name),
                false => self.add_chain(name, chain),
            }
        }
        for (name, set) in &new.sets {
            self.change_set(name, old.sets.get(name), set);
        }
        for (name, chain) in &new.chains {
            self.add_rules(name, chain)?;
        }
        // Last, because the kernel refuses to remove what a rule or an element refers to.
        let gone_chains = || old.chains.keys().filter(|name| !new.chains.contains_key(*name));
        gone_chains().for_each(|name| self.flush_chain(name));
        gone_chains().for_each(|name| self.remove_chain(name));
        for name in old.sets.keys().filter(|name| !new.sets.contains_key(*name)) {
            self.remove_set(name);
        }
        Ok(())
    }

    fn change_set(&mut self, name: &str, old: Option<&Set>, new: &Set) {
        match old {
            // The ends of two ranges can be the same entry of the kernel.
            Some(_) if new.kind == SetKind::Intervals => self.flush_set(name),
            Some(old) => {
                self.remove_elements(name, old.without(new));
                self.add_elements(name, new.without(old));
                return;
            }
            None => self.add_set(name, new),
        }
        let members = new.members.keys().map(|address| new.member(address));
        let macs = new.macs.keys().map(|mac| Element::of(&mac));
        self.add_elements(name, new.elements.iter().cloned().chain(members).chain(macs));
    }
}

impl Set {
    /// Returns the elements that another set lacks
    fn without<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = Element> + 'a {
        let members = only_in(&self.members, &other.members).map(|address| self.member(address));
        let macs = only_in(&self.macs, &other.macs).map(|mac| Element::of(&mac));
        self.elements
            .difference(&other.elements)
            .cloned()
            .chain(members)
            .chain(macs)
    }

    fn member(&self, address: Ipv4Addr) -> Element {
        Element::of(
            &self
                .prefix
                .map_or(IpAddr::V4(address), |prefix| prefix.address(address).into()),
        )
    }
}

fn only_in<K: TrieKey>(set: &TrieSet<K>, other: &TrieSet<K>) -> impl Iterator<Item = K> {
    set.differences(other).into_iter().filter(|key| set.contains(key))
}
