//! The keys that signed for each name.

use std::collections::{BTreeMap, BTreeSet};

use model::PeerName;
use replica::{Binding, IdentityKey, Keys};

/// The key of each name that signed anything that this peer stores
#[derive(Debug, Clone, Default)]
pub(crate) struct KeyRing(BTreeMap<PeerName, IdentityKey>);

impl KeyRing {
    /// Returns the key that signs for `name`: `hint`, if `keys` binds it, or the first one that did
    pub(crate) fn key(
        &self,
        name: PeerName,
        hint: Option<IdentityKey>,
        keys: &dyn Keys,
    ) -> Option<IdentityKey> {
        let known = self.0.get(&name).copied();
        let binding = |key: &IdentityKey| keys.binding(name, key);
        hint.filter(|hint| binding(hint) == Binding::Bound)
            .or_else(|| known.filter(|known| binding(known) != Binding::Other))
            .or_else(|| hint.filter(|hint| known.is_none() && binding(hint) == Binding::Unknown))
    }

    /// Returns the key that signed for the name before
    pub(crate) fn known(&self, name: PeerName) -> Option<IdentityKey> {
        self.0.get(&name).copied()
    }

    pub(crate) fn remember(&mut self, name: PeerName, key: IdentityKey) {
        self.0.insert(name, key);
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Forgets the keys of all other names
    pub(crate) fn retain(&mut self, names: &BTreeSet<PeerName>) {
        self.0.retain(|name, _| names.contains(name));
    }

    /// Returns the known keys of these names
    pub(crate) fn of(&self, names: &BTreeSet<PeerName>) -> Vec<(PeerName, IdentityKey)> {
        let known = |name: &PeerName| self.known(*name).map(|key| (*name, key));
        names.iter().filter_map(known).collect()
    }
}
