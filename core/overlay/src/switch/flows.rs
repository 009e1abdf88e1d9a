//! Expected flows of the kernel, and the order in which their changes reach it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Instant;

use model::{Mac, MacBlock};
use openvswitch_sys::{Action, FlowChange, Pattern, Ufid};

use super::macs::Place;
use super::stages::{Life, Stage};

/// Installed flow
#[derive(Debug, Clone)]
pub(super) struct Installed {
    pub(super) pattern: Pattern,
    pub(super) actions: Vec<Action>,
    pub(super) life: Life,
    /// Port or peer whose frames caused the flow
    pub(super) owner: Place,
    /// Time of its installation
    pub(super) created: Instant,
    /// Time of its installation or last frame
    pub(super) used: Instant,
    /// Time of the last command to install it
    pub(super) put: Instant,
    /// Start of the last dump that had it
    pub(super) dumped: Option<Instant>,
}

/// Budget that a flow on demand counts against
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Quota {
    /// Flows that carry the traffic of a port or a peer
    Traffic(Place),
    /// Its flows to unknown stations, and those of denials
    Short(Place),
    /// All flows of [`Stage::Pairs`]
    Pairs,
}

impl Quota {
    pub(super) fn of(pattern: &Pattern, life: Life, owner: Place) -> Option<Self> {
        match life {
            Life::Ahead | Life::Never => None,
            Life::Lasting | Life::WhileUsed if Stage::of(pattern) == Some(Stage::Pairs) => Some(Self::Pairs),
            Life::Lasting | Life::WhileUsed => Some(Self::Traffic(owner)),
            Life::Short => Some(Self::Short(owner)),
        }
    }
}

impl Installed {
    pub(super) fn quota(&self) -> Option<Quota> {
        Quota::of(&self.pattern, self.life, self.owner)
    }

    fn stations(&self) -> impl Iterator<Item = Mac> {
        // A block counts as its first address.
        let ends = [self.pattern.sources(), self.pattern.dst_bits].into_iter();
        let named = ends.filter(|end| end.mask() & MacBlock::MASK == MacBlock::MASK);
        named
            .map(|end| Mac::from_bits(end.value()))
            .filter(|mac| !mac.is_group())
    }
}

/// Flows by id, station and quota
#[derive(Debug, Default)]
pub(super) struct Flows {
    by_ufid: BTreeMap<Ufid, Installed>,
    by_mac: BTreeSet<(Mac, Ufid)>,
    by_quota: BTreeMap<Quota, BTreeSet<Ufid>>,
    /// Quotas by their number of flows
    by_count: BTreeSet<(usize, Quota)>,
    on_demand: usize,
    /// Flows that differ from those of the kernel
    changed: BTreeMap<Ufid, Change>,
}

#[derive(Debug, Clone, Copy)]
struct Change {
    /// None for a flow that may stay until all others are in place
    stage: Option<Stage>,
    /// The kernel has the flow
    exists: bool,
}

impl Flows {
    pub(super) fn len(&self) -> usize {
        self.by_ufid.len()
    }

    /// Returns the number of flows that count against a quota
    pub(super) const fn on_demand(&self) -> usize {
        self.on_demand
    }

    pub(super) fn count_of(&self, quota: Quota) -> usize {
        self.by_quota.get(&quota).map_or(0, BTreeSet::len)
    }

    /// Returns the number of flows of the fullest quota, and any one of them
    pub(super) fn of_fullest_quota(&self) -> Option<(usize, Ufid)> {
        let (count, quota) = self.by_count.last()?;
        // Ids are hashes, so the first one is as good as a random one.
        let ufid = self.by_quota.get(quota)?.first()?;
        Some((*count, *ufid))
    }

    pub(super) fn get(&self, ufid: &Ufid) -> Option<&Installed> {
        self.by_ufid.get(ufid)
    }

    /// Returns a flow for changes of its times
    pub(super) fn get_mut(&mut self, ufid: &Ufid) -> Option<&mut Installed> {
        self.by_ufid.get_mut(ufid)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Ufid, &Installed)> {
        self.by_ufid.iter()
    }

    /// Records a flow, without a command to the kernel
    pub(super) fn insert(&mut self, ufid: Ufid, flow: Installed) {
        self.remove(&ufid);
        self.by_mac.extend(flow.stations().map(|mac| (mac, ufid)));
        if let Some(quota) = flow.quota() {
            self.on_demand = self.on_demand.saturating_add(1);
            self.change_quota(quota, |flows| flows.insert(ufid));
        }
        self.by_ufid.insert(ufid, flow);
    }

    /// Forgets a flow, without a command to the kernel
    pub(super) fn remove(&mut self, ufid: &Ufid) -> Option<Installed> {
        let flow = self.by_ufid.remove(ufid)?;
        for mac in flow.stations() {
            self.by_mac.remove(&(mac, *ufid));
        }
        if let Some(quota) = flow.quota() {
            self.on_demand = self.on_demand.saturating_sub(1);
            self.change_quota(quota, |flows| flows.remove(ufid));
        }
        Some(flow)
    }

    /// Has the next changes bring a flow of the kernel to its recorded state, which may be that it is gone
    pub(super) fn send(&mut self, ufid: Ufid, stage: Option<Stage>, exists: bool) {
        let change = self.changed.entry(ufid).or_insert(Change { stage, exists });
        change.exists &= exists;
    }

    /// Returns the changes since the last call, in an order in which packets find their way meanwhile
    ///
    /// A stage is complete before a flow leads to it, and is emptied only after none does. But the kernel refuses a
    /// flow that another one covers, so a stage that gets new flows loses its old ones first; its packets miss in
    /// between.
    pub(super) fn take_changes(&mut self) -> Vec<FlowChange> {
        let changed = std::mem::take(&mut self.changed);
        let is_created = |ufid: &Ufid, change: &Change| !change.exists && self.by_ufid.contains_key(ufid);
        let created = changed.iter().filter(|(ufid, change)| is_created(ufid, change));
        let growing: BTreeSet<Stage> = created
            .filter_map(|(_, change)| Some(change.stage?.table()))
            .collect();
        let mut building = Vec::new();
        let mut clearing = Vec::new();
        for (ufid, Change { stage, exists }) in changed {
            let table = stage.map(Stage::table);
            let place = (Reverse(table.map(Stage::rank)), table);
            match self.by_ufid.get(&ufid) {
                Some(flow) => {
                    let put = FlowChange::put(ufid, flow.pattern, flow.actions.clone(), exists);
                    building.push(((place, true), put));
                }
                None if table.is_some_and(|table| growing.contains(&table)) => {
                    building.push(((place, false), FlowChange::delete(ufid)));
                }
                None => clearing.push((table.map(Stage::rank), FlowChange::delete(ufid))),
            }
        }
        building.sort_by_key(|(order, _change)| *order);
        clearing.sort_by_key(|(rank, _change)| *rank);
        let building = building.into_iter().map(|(_order, change)| change);
        building
            .chain(clearing.into_iter().map(|(_rank, change)| change))
            .collect()
    }

    /// Returns the flows from or to a station
    pub(super) fn of_mac(&self, mac: Mac) -> Vec<Ufid> {
        self.of_macs(mac..=mac)
    }

    pub(super) fn of_macs(&self, macs: RangeInclusive<Mac>) -> Vec<Ufid> {
        let range = (*macs.start(), Ufid([0; 16]))..=(*macs.end(), Ufid([0xff; 16]));
        self.by_mac.range(range).map(|(_, ufid)| *ufid).collect()
    }

    /// Returns the flows that match the predicate
    pub(super) fn select(&self, mut matches: impl FnMut(&Installed) -> bool) -> Vec<Ufid> {
        let chosen = self.by_ufid.iter().filter(|(_, flow)| matches(flow));
        chosen.map(|(ufid, _)| *ufid).collect()
    }

    /// Like [`Self::select`], without a pass over the flows that exist ahead
    pub(super) fn select_on_demand(&self, matches: impl Fn(&Pattern) -> bool) -> Vec<Ufid> {
        let all = self.by_quota.values().flatten().copied();
        all.filter(|ufid| self.get(ufid).is_some_and(|flow| matches(&flow.pattern)))
            .collect()
    }

    fn change_quota(&mut self, quota: Quota, change: impl FnOnce(&mut BTreeSet<Ufid>) -> bool) {
        let flows = self.by_quota.entry(quota).or_default();
        self.by_count.remove(&(flows.len(), quota));
        change(flows);
        if flows.is_empty() {
            self.by_quota.remove(&quota);
        } else {
            self.by_count.insert((flows.len(), quota));
        }
    }
}
