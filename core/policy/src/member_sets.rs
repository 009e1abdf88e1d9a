//! The members of selectors, apart from the guards that name them. So a container of another host changes no guard.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use crate::plan::{Members, Peers, Plan};
use crate::trie::TrieSet;

/// Addresses by [`Members::name`]; they count beside [`Members::addresses`], which a change would have to copy
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberSets(BTreeMap<String, TrieSet<Ipv4Addr>>);

impl MemberSets {
    /// Adds or replaces a set
    pub fn insert(&mut self, name: String, addresses: TrieSet<Ipv4Addr>) {
        self.0.insert(name, addresses);
    }

    /// Returns all addresses of a selector
    pub fn of(&self, members: &Members) -> TrieSet<Ipv4Addr> {
        self.0
            .get(&members.name)
            .cloned()
            .unwrap_or_default()
            .with(&members.addresses)
    }

    pub(crate) fn contains(&self, members: &Members, address: Ipv4Addr) -> bool {
        members.addresses.contains(&address)
            || self
                .0
                .get(&members.name)
                .is_some_and(|set| set.contains(&address))
    }

    /// Moves the addresses into the guards of a plan, which then needs no sets beside it
    pub(crate) fn move_into(&mut self, plan: &mut Plan) {
        let sets = std::mem::take(&mut self.0).into_iter();
        let copies =
            BTreeMap::from_iter(sets.map(|(name, set)| (name, Arc::new(BTreeSet::from_iter(set.keys())))));
        for guard in plan.guards.values_mut().map(Arc::make_mut) {
            let rules = guard.ingress.iter_mut().chain(&mut guard.egress).flatten();
            for peers in rules.flat_map(|rule| rule.peers.iter_mut().flatten()) {
                if let Peers::Set(members) = peers
                    && let Some(addresses) = copies.get(&members.name)
                {
                    members.addresses = Arc::clone(addresses);
                }
            }
        }
    }
}
