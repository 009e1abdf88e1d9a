//! Expected flows of the kernel.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use model::Mac;
use openvswitch_sys::{Action, FlowKey, Ufid};

use super::decide::{Depends, Target};
use super::macs::Place;

/// Installed flow
#[derive(Debug, Clone)]
pub(super) struct Installed {
    pub(super) key: FlowKey,
    pub(super) actions: Vec<Action>,
    pub(super) depends: Depends,
    /// Found at the start, and protected until the switch settles
    pub(super) adopted: bool,
    /// Time of its installation
    pub(super) created: Instant,
    /// Time of its installation or last frame
    pub(super) used: Instant,
    /// Time of the last command to install it
    pub(super) put: Instant,
    /// Port or peer whose frames caused the flow, for the limits
    pub(super) owner: Place,
}

/// Flows by id, station and owner
#[derive(Debug, Default)]
pub(super) struct Flows {
    by_ufid: BTreeMap<Ufid, Installed>,
    /// Without adopted flows, which do not follow moved stations
    by_mac: BTreeSet<(Mac, Ufid)>,
    by_owner: BTreeMap<Place, BTreeSet<Ufid>>,
    /// Owners by their number of flows
    by_count: BTreeSet<(usize, Place)>,
}

impl Flows {
    pub(super) fn len(&self) -> usize {
        self.by_ufid.len()
    }

    pub(super) fn count_of(&self, owner: Place) -> usize {
        self.by_owner.get(&owner).map_or(0, BTreeSet::len)
    }

    /// Returns the number of flows of the largest owner, and any one of them
    pub(super) fn of_largest_owner(&self) -> Option<(usize, Ufid)> {
        let (count, owner) = self.by_count.last()?;
        // Ids are hashes, so the first one is as good as a random one.
        let ufid = self.by_owner.get(owner)?.first()?;
        Some((*count, *ufid))
    }

    pub(super) fn get(&self, ufid: &Ufid) -> Option<&Installed> {
        self.by_ufid.get(ufid)
    }

    /// Ends the protection of an adopted flow
    pub(super) fn release(&mut self, ufid: Ufid) {
        if let Some(flow) = self.by_ufid.get_mut(&ufid) {
            flow.adopted = false;
            self.by_mac.extend([(flow.key.src, ufid), (flow.key.dst, ufid)]);
        }
    }

    /// Returns a flow for changes that do not affect its key or `adopted`
    pub(super) fn get_mut(&mut self, ufid: &Ufid) -> Option<&mut Installed> {
        self.by_ufid.get_mut(ufid)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Ufid, &Installed)> {
        self.by_ufid.iter()
    }

    pub(super) fn insert(&mut self, ufid: Ufid, flow: Installed) {
        let (key, owner) = (flow.key, flow.owner);
        self.remove(&ufid);
        if !flow.adopted {
            self.by_mac.extend([(key.src, ufid), (key.dst, ufid)]);
        }
        self.by_ufid.insert(ufid, flow);
        self.change_owned(owner, |owned| owned.insert(ufid));
    }

    pub(super) fn remove(&mut self, ufid: &Ufid) -> Option<Installed> {
        let flow = self.by_ufid.remove(ufid)?;
        self.by_mac.remove(&(flow.key.src, *ufid));
        self.by_mac.remove(&(flow.key.dst, *ufid));
        self.change_owned(flow.owner, |owned| owned.remove(ufid));
        Some(flow)
    }

    fn change_owned(&mut self, owner: Place, change: impl FnOnce(&mut BTreeSet<Ufid>) -> bool) {
        let owned = self.by_owner.entry(owner).or_default();
        self.by_count.remove(&(owned.len(), owner));
        change(owned);
        if owned.is_empty() {
            self.by_owner.remove(&owner);
        } else {
            self.by_count.insert((owned.len(), owner));
        }
    }

    /// Returns the flows from or to a station
    pub(super) fn of_mac(&self, mac: Mac) -> Vec<Ufid> {
        let range = (mac, Ufid([0; 16]))..=(mac, Ufid([0xff; 16]));
        self.by_mac.range(range).map(|(_, ufid)| *ufid).collect()
    }

    /// Returns the flows that match the predicate
    pub(super) fn select(&self, mut matches: impl FnMut(&Installed) -> bool) -> Vec<Ufid> {
        let chosen = self.by_ufid.iter().filter(|(_, flow)| matches(flow));
        chosen.map(|(ufid, _)| *ufid).collect()
    }

    /// Returns the flows that flood
    pub(super) fn flooding(&self) -> Vec<Ufid> {
        self.select(|flow| flow.depends.target == Target::Tree)
    }
}
