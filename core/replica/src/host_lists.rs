//! One list for each reachable host, which only that host changes and signs.

use std::collections::{BTreeMap, BTreeSet};

use model::PeerName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::encoding::{encode, parse};
use crate::{Binding, Identity, IdentityKey, Keys, Malformed, Purpose, Signature};

/// The number of versions that are left free between two epochs
const VERSIONS_PER_EPOCH: u64 = 1024;

/// The number of lists of earlier runs that one run outbids: a copy of this host would do the same forever
const MAX_OUTBIDS: u8 = 8;

/// The content of a list; a host whose content has always been the default has no list
pub trait ListContent: Serialize + DeserializeOwned + Default + Clone + PartialEq {
    /// Part of the signed bytes, so that no list passes for one of another kind
    const LABEL: &'static str;

    /// Returns false if no honest host has such a list
    fn is_valid(&self) -> bool;
}

/// The lists of all reachable hosts, with the parts of a [`Replica`](crate::Replica) that they have in common
#[derive(Debug)]
pub struct HostLists<T> {
    name: PeerName,
    identity: Identity,
    lists: BTreeMap<PeerName, List<T>>,
    reachable: BTreeSet<PeerName>,
    version: u64,
    outbids: u8,
    has_changed: bool,
    /// A list arrived before the mesh reached its host
    was_early: bool,
    needs_sync: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct List<T> {
    holder: PeerName,
    version: u64,
    content: T,
    key: IdentityKey,
    signature: Signature,
}

impl<T: ListContent> List<T> {
    fn message(&self) -> Vec<u8> {
        encode(&(T::LABEL, self.holder, self.version, &self.content))
    }
}

impl<T: ListContent> HostLists<T> {
    /// Creates the lists of a host; `epoch` increases at each of its starts
    pub const fn new(name: PeerName, identity: Identity, epoch: u64) -> Self {
        Self {
            name,
            identity,
            lists: BTreeMap::new(),
            reachable: BTreeSet::new(),
            version: epoch.saturating_mul(VERSIONS_PER_EPOCH),
            outbids: 0,
            has_changed: false,
            was_early: false,
            needs_sync: false,
        }
    }

    /// Returns the name of this host
    pub const fn name(&self) -> PeerName {
        self.name
    }

    /// Returns true if no host has a list
    pub fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    /// Returns the list of a host
    pub fn get(&self, host: PeerName) -> Option<&T> {
        self.lists.get(&host).map(|list| &list.content)
    }

    /// Returns all lists, also that of this host
    pub fn iter(&self) -> impl Iterator<Item = (PeerName, &T)> {
        self.lists.values().map(|list| (list.holder, &list.content))
    }

    /// Returns true if the mesh reaches the host, or it is this one
    pub fn reaches(&self, host: PeerName) -> bool {
        host == self.name || self.reachable.contains(&host)
    }

    /// Replaces the list of this host; returns its former content if that was another
    pub fn publish(&mut self, content: T) -> Option<T> {
        let former = self.get(self.name).cloned().unwrap_or_default();
        (former != content).then(|| {
            self.sign(content);
            former
        })
    }

    /// Updates the peers that the mesh reaches; returns the lists of those that it has lost
    pub fn set_reachable(&mut self, peers: &BTreeSet<PeerName>) -> Vec<T> {
        if self.was_early && !peers.is_subset(&self.reachable) {
            self.was_early = false;
            self.needs_sync = true;
        }
        self.reachable.clone_from(peers);
        let is_lost = |host: &PeerName, _list: &mut List<T>| *host != self.name && !peers.contains(host);
        let lost = self.lists.extract_if(.., is_lost);
        lost.map(|(_host, list)| list.content).collect()
    }

    /// Returns true, once, if the lists should soon be compared with all neighbors
    pub const fn take_sync_request(&mut self) -> bool {
        std::mem::replace(&mut self.needs_sync, false)
    }

    /// See [`Replica::take_changes`](crate::Replica::take_changes)
    pub fn take_changes(&mut self) -> Vec<Vec<u8>> {
        let has_changed = std::mem::replace(&mut self.has_changed, false);
        let own = self.lists.get(&self.name).filter(|_| has_changed);
        own.map(encode).into_iter().collect()
    }

    /// See [`Replica::summary`](crate::Replica::summary)
    pub fn summary(&self) -> Vec<u8> {
        let versions = self.lists.values().map(|list| (list.holder, list.version));
        encode(&versions.collect::<Vec<_>>())
    }

    /// See [`Replica::missing`](crate::Replica::missing)
    ///
    /// # Errors
    ///
    /// If the summary is malformed.
    pub fn missing(&self, summary: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
        let theirs: Vec<(PeerName, u64)> = parse(summary).ok_or(Malformed("no summary of lists"))?;
        let theirs: BTreeMap<PeerName, u64> = theirs.into_iter().collect();
        let is_newer = |list: &&List<T>| {
            theirs
                .get(&list.holder)
                .is_none_or(|version| *version < list.version)
        };
        Ok(self.lists.values().filter(is_newer).map(encode).collect())
    }

    /// Accepts the list of another host; returns that host and its former content if neighbors should get the part
    ///
    /// # Errors
    ///
    /// If the part is malformed.
    pub fn merge(&mut self, part: &[u8], keys: &dyn Keys) -> Result<Option<(PeerName, T)>, Malformed> {
        let list = parse(part).filter(|list: &List<T>| list.content.is_valid());
        let list = list.ok_or(Malformed("no list of a host"))?;
        let holder = list.holder;
        let known = self.lists.get(&holder);
        if known.is_some_and(|known| known.version >= list.version) {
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
            self.outbid(list.version);
            return Ok(None);
        }
        let former = self.lists.insert(holder, list).map(|list| list.content);
        Ok(Some((holder, former.unwrap_or_default())))
    }

    fn sign(&mut self, content: T) {
        self.version = self.version.saturating_add(1);
        let mut list = List {
            holder: self.name,
            version: self.version,
            content,
            key: self.identity.key(),
            signature: Signature::default(),
        };
        list.signature = self.identity.sign(Purpose::Addresses, &list.message());
        self.lists.insert(self.name, list);
        self.has_changed = true;
    }

    /// Replaces a list of an earlier run of this host
    fn outbid(&mut self, version: u64) {
        if self.outbids < MAX_OUTBIDS {
            self.outbids = self.outbids.saturating_add(1);
            self.version = self.version.max(version);
            self.sign(self.get(self.name).cloned().unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DerivedKeys;

    impl ListContent for u8 {
        const LABEL: &'static str = "test";

        fn is_valid(&self) -> bool {
            *self < 100
        }
    }

    fn identity(n: u8) -> Identity {
        Identity::from_seed([n; 32].into())
    }

    fn host(n: u8) -> HostLists<u8> {
        let mut host = HostLists::new(identity(n).peer_name(), identity(n), 1);
        host.set_reachable(&[1, 2].map(|n| identity(n).peer_name()).into());
        host.publish(n);
        host
    }

    #[test]
    fn accepts_only_valid_lists_that_their_host_signed() {
        let mut one = host(1);
        let two = host(2);
        let mut merge = |list: &List<u8>| one.merge(&encode(list), &DerivedKeys);
        let mut changed = two.lists[&two.name].clone();
        changed.content = 100;
        assert!(merge(&changed).is_err());
        changed.content = 7;
        assert_eq!(merge(&changed), Ok(None));
        changed.key = identity(3).key();
        changed.signature = identity(3).sign(Purpose::Addresses, &changed.message());
        assert_eq!(merge(&changed), Ok(None));
        assert_eq!(merge(&two.lists[&two.name]), Ok(Some((two.name, 0))));
        assert_eq!(one.set_reachable(&BTreeSet::new()), [2]);
    }
}
