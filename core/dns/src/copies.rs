//! Copies of other peers' zones, within a memory limit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use model::{PeerName, later};

use crate::budget::{MAX_WEIGHT, MAX_ZONES};
use crate::peer_zone::{AppliedChanges, PeerZone, Step};
use crate::proof::Proof;
use crate::version::Version;

/// Time to keep the names of an unreachable peer for its return
pub const RETENTION: Duration = Duration::from_secs(600);

/// Time to keep the names of a new peer until there is a route to it
pub(crate) const EARLY: Duration = Duration::from_secs(30);

/// Copy of another peer's zone
#[derive(Debug)]
pub(crate) struct ZoneCopy {
    pub(crate) zone: PeerZone,
    /// Neighbor that introduced the peer; the peer itself after it sent its zone directly
    pub(crate) introducer: PeerName,
    pub(crate) proof: Proof,
    /// Time since which the peer is unreachable and its names must not resolve
    pub(crate) unreachable_since: Option<Instant>,
    /// Time until which the names of a returned peer stay hidden, unless its present version arrives
    pub(crate) doubted_until: Option<Instant>,
    /// Time at which the copy last proved to be the present version
    pub(crate) confirmed_at: Instant,
    /// True until the peer is reachable for the first time
    pub(crate) is_early: bool,
    /// True while the lookup index contains these entries
    pub(crate) is_indexed: bool,
    /// True if a later version exists that the received deltas did not lead to: a snapshot is needed
    pub(crate) needs_snapshot: bool,
}

impl ZoneCopy {
    /// Returns true if its names belong in the lookup index
    pub(crate) const fn resolves(&self) -> bool {
        self.unreachable_since.is_none() && self.doubted_until.is_none()
    }

    /// Returns the time to remove the copy of an unreachable peer
    fn expiry(&self) -> Option<Instant> {
        let kept = if self.is_early { EARLY } else { RETENTION };
        self.unreachable_since?.checked_add(kept)
    }
}

/// Returns the share of a zone in the limits: its weight, and its place among [`MAX_ZONES`]
const fn load_of(weight: usize) -> usize {
    weight.saturating_add(MAX_WEIGHT / MAX_ZONES)
}

/// All copies
#[derive(Debug, Default)]
pub(crate) struct Copies {
    all: BTreeMap<PeerName, ZoneCopy>,
    weight: usize,
    /// Time for the next removal, or earlier
    expiry: Option<Instant>,
    /// See [`Names::with_return_delay`](crate::Names::with_return_delay)
    pub(crate) return_delay: Duration,
    /// The peers that have returned, each with the end of that delay, in order
    returned: VecDeque<(Instant, PeerName)>,
}

impl Copies {
    pub(crate) const fn all(&self) -> &BTreeMap<PeerName, ZoneCopy> {
        &self.all
    }

    /// Sets the reachable peers; returns those whose names must be added to the lookup index, or removed from it
    pub(crate) fn set_reachable(&mut self, peers: &BTreeSet<PeerName>, now: Instant) -> Vec<PeerName> {
        let mut changed = Vec::new();
        for (origin, copy) in &mut self.all {
            // The zone often arrives just ahead of the route.
            let is_outdated =
                |since| copy.confirmed_at <= since || later(copy.confirmed_at, self.return_delay) < now;
            let has_returned =
                peers.contains(origin) && !copy.is_early && copy.unreachable_since.is_some_and(is_outdated);
            if has_returned && !self.return_delay.is_zero() {
                let end = later(now, self.return_delay);
                copy.doubted_until = Some(end);
                self.returned.push_back((end, *origin));
            }
            copy.unreachable_since = match peers.contains(origin) {
                true => None,
                false => copy.unreachable_since.or(Some(now)),
            };
            copy.is_early &= copy.unreachable_since.is_some();
            if copy.is_indexed != copy.resolves() {
                changed.push(*origin);
            }
        }
        self.expiry = self.first_expiry();
        changed
    }

    /// Returns a copy for changes of everything but its zone and its reachability
    pub(crate) fn get_mut(&mut self, origin: PeerName) -> Option<&mut ZoneCopy> {
        self.all.get_mut(&origin)
    }

    pub(crate) fn get(&self, origin: PeerName) -> Option<&ZoneCopy> {
        self.all.get(&origin)
    }

    pub(crate) const fn weight(&self) -> usize {
        self.weight
    }

    /// Marks a copy as needing a snapshot
    pub(crate) fn mark_needs_snapshot(&mut self, origin: PeerName) {
        if let Some(copy) = self.all.get_mut(&origin) {
            copy.needs_snapshot = true;
        }
    }

    /// Applies a step to the copy of a zone
    pub(crate) fn apply(
        &mut self,
        origin: PeerName,
        introducer: PeerName,
        step: Step,
        proof: Proof,
    ) -> AppliedChanges {
        let Some(copy) = self.all.get_mut(&origin) else {
            return AppliedChanges::default();
        };
        self.weight = self.weight.saturating_sub(copy.zone.weight());
        let changes = copy.zone.apply(step);
        self.weight = self.weight.saturating_add(copy.zone.weight());
        copy.proof = proof;
        copy.introducer = introducer;
        copy.needs_snapshot = false;
        changes
    }

    /// Inserts a copy and returns the one that it replaces
    pub(crate) fn put(&mut self, origin: PeerName, copy: ZoneCopy) -> Option<ZoneCopy> {
        let before = self.remove(origin);
        self.weight = self.weight.saturating_add(copy.zone.weight());
        let expiry = copy.expiry();
        self.expiry = [self.expiry, expiry].into_iter().flatten().min();
        self.all.insert(origin, copy);
        before
    }

    pub(crate) fn remove(&mut self, origin: PeerName) -> Option<ZoneCopy> {
        let removed = self.all.remove(&origin)?;
        self.weight = self.weight.saturating_sub(removed.zone.weight());
        Some(removed)
    }

    /// Returns the neighbor whose share a zone from `neighbor` counts against
    pub(crate) fn introducer(&self, origin: PeerName, neighbor: PeerName) -> PeerName {
        let known = self.all.get(&origin).filter(|_| neighbor != origin);
        known.map_or(neighbor, |copy| copy.introducer)
    }

    /// Evicts copies to make room for a zone of this weight and returns them; evicts nothing and returns none if that
    /// does not suffice
    ///
    /// A hostile neighbor can introduce any number of peers with small zones. So a new zone evicts only zones from
    /// neighbors that have introduced more than its own introducer.
    pub(crate) fn make_room(
        &mut self,
        origin: PeerName,
        introducer: PeerName,
        weight: usize,
    ) -> Option<Vec<ZoneCopy>> {
        let mut others: BTreeMap<PeerName, &ZoneCopy> = BTreeMap::new();
        let mut loads: BTreeMap<PeerName, usize> = BTreeMap::new();
        let before = self.all.get(&origin).map_or(0, |copy| copy.zone.weight());
        let mut total = self.weight.saturating_sub(before).saturating_add(weight);
        // The own zone takes one place.
        let has_place = |others: usize| others.saturating_add(1) < MAX_ZONES;
        let known = usize::from(self.all.contains_key(&origin));
        if total <= MAX_WEIGHT && has_place(self.all.len().saturating_sub(known)) {
            return Some(vec![]);
        }
        for (other, copy) in self.all.iter().filter(|(other, _)| **other != origin) {
            others.insert(*other, copy);
            let load = loads.entry(copy.introducer).or_default();
            *load = load.saturating_add(load_of(copy.zone.weight()));
        }
        let own = loads
            .remove(&introducer)
            .unwrap_or(0)
            .saturating_add(load_of(weight));
        let mut victims = Vec::new();
        while total > MAX_WEIGHT || !has_place(others.len()) {
            let oldest = others
                .iter()
                .filter_map(|(other, copy)| Some((copy.unreachable_since?, *other)));
            let heaviest = |neighbor| {
                let introduced = others.iter().filter(|(_, copy)| copy.introducer == neighbor);
                let weights = introduced.map(|(other, copy)| (copy.zone.weight(), *other));
                weights.max()
            };
            let of_most_loaded = || {
                let (neighbor, load) = loads.iter().max_by_key(|(_, load)| **load)?;
                heaviest(*neighbor).filter(|_| *load > own)
            };
            let beyond_share = || {
                let share = MAX_WEIGHT.checked_div(others.len().saturating_add(1))?;
                let fits = has_place(others.len()) && weight <= share;
                heaviest(introducer).filter(|(weight, _)| fits && *weight > share)
            };
            let victim = match oldest.min() {
                Some((_since, other)) => other,
                None => of_most_loaded().or_else(beyond_share)?.1,
            };
            let copy = others.remove(&victim)?;
            let freed = copy.zone.weight();
            total = total.saturating_sub(freed);
            if let Some(load) = loads.get_mut(&copy.introducer) {
                *load = load.saturating_sub(load_of(freed));
            }
            victims.push(victim);
        }
        Some(
            victims
                .into_iter()
                .filter_map(|victim| self.remove(victim))
                .collect(),
        )
    }

    /// Removes and returns the copies of peers that have been unreachable for [`RETENTION`], or [`EARLY`]
    pub(crate) fn handle_timeout(&mut self, now: Instant) -> Vec<ZoneCopy> {
        if self.expiry.is_none_or(|at| at > now) {
            return Vec::new();
        }
        let over: Vec<PeerName> = self
            .all
            .iter()
            .filter(|(_, copy)| copy.expiry().is_some_and(|at| at <= now))
            .map(|(origin, _)| *origin)
            .collect();
        let removed = over
            .into_iter()
            .filter_map(|origin| self.remove(origin))
            .collect();
        self.expiry = self.first_expiry();
        removed
    }

    fn first_expiry(&self) -> Option<Instant> {
        self.all.values().filter_map(ZoneCopy::expiry).min()
    }

    /// Returns the time of the next call of [`Copies::handle_timeout`] and [`Copies::end_doubts`]
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let doubt_end = self.returned.front().map(|(end, _origin)| *end);
        self.expiry.into_iter().chain(doubt_end).min()
    }

    /// Returns the peers whose names resolve again because no other version has arrived
    pub(crate) fn end_doubts(&mut self, now: Instant) -> Vec<PeerName> {
        let mut ended = Vec::new();
        while let Some(&(end, origin)) = self.returned.front()
            && end <= now
        {
            self.returned.pop_front();
            if let Some(copy) = self.all.get_mut(&origin)
                && copy.doubted_until == Some(end)
            {
                copy.doubted_until = None;
                ended.push(origin);
            }
        }
        ended
    }

    /// Returns the copies of reachable peers
    pub(crate) fn reachable(&self) -> impl Iterator<Item = (PeerName, &ZoneCopy)> {
        self.shared().filter(|(_, copy)| copy.resolves())
    }

    /// Returns the copies that neighbors get: those of reachable peers, and of new ones. With those of lost peers,
    /// neighbors would forever restore to each other the copies that they drop.
    pub(crate) fn shared(&self) -> impl Iterator<Item = (PeerName, &ZoneCopy)> {
        let all = self
            .all
            .iter()
            .filter(|(_, copy)| copy.is_early || copy.unreachable_since.is_none());
        all.map(|(origin, copy)| (*origin, copy))
    }

    /// Returns the versions from which deltas can be applied
    pub(crate) fn versions(&self) -> impl Iterator<Item = (PeerName, Version)> {
        let sound = self.shared().filter(|(_, copy)| !copy.needs_snapshot);
        sound.map(|(origin, copy)| (origin, copy.zone.version))
    }
}
