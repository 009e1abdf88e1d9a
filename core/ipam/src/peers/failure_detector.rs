//! The failure detector: when each owner was last seen.
//!
//! A voter that was unreachable for half a lease may have taken part in the removal of this peer. Its contact is
//! *unconfirmed* until its record echoes a nonce, which shows that this peer knows as many decisions as the voter.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::{PeerName, later};

use crate::owner::Owner;
use crate::time::part;

/// Time of the last contact to each owner
#[derive(Debug)]
pub(crate) struct FailureDetector {
    reachable: BTreeSet<PeerName>,
    /// Time at which the mesh lost each name that it reached lately
    lost: BTreeMap<PeerName, Instant>,
    /// The longest time that a restart takes
    restart: Duration,
    /// Start of this run
    started_at: Instant,
    last_seen: BTreeMap<Owner, Instant>,
    /// Time at which this peer received the first reference to each owner, seen or not
    known_since: BTreeMap<Owner, Instant>,
    /// Time at which this machine last ran
    last_run: Instant,
    refreshed_at: Option<Instant>,
    /// The machine did not run for so long that `reachable` may be out of date
    is_stale: bool,
    /// The pause after which `reachable` is stale
    max_pause: Duration,
    /// The time without contact after which an owner has to confirm that it removed nobody
    confirm_after: Option<Duration>,
    /// Owners whose contact is unconfirmed, and since when
    unconfirmed: BTreeMap<Owner, Instant>,
    /// The end of the time in which nobody can have removed this peer, since it is a new owner
    new_until: Option<Instant>,
    /// Owners that were seen for the first time
    first_contacts: Vec<Owner>,
    /// The number that an owner echoes to confirm a contact, another one for each new doubt
    nonce: u64,
}

impl FailureDetector {
    pub(crate) const fn new(
        max_pause: Duration,
        confirm_after: Option<Duration>,
        restart: Duration,
        now: Instant,
    ) -> Self {
        Self {
            reachable: BTreeSet::new(),
            lost: BTreeMap::new(),
            restart,
            started_at: now,
            last_seen: BTreeMap::new(),
            known_since: BTreeMap::new(),
            last_run: now,
            refreshed_at: None,
            is_stale: false,
            max_pause,
            confirm_after,
            unconfirmed: BTreeMap::new(),
            new_until: None,
            first_contacts: vec![],
            nonce: 0,
        }
    }

    /// Sets the end of the time in which nobody can have removed this peer; `None` if it is no new owner
    ///
    /// Until then, the first contact to an owner needs no confirmation.
    pub(crate) const fn set_new_until(&mut self, until: Option<Instant>) {
        self.new_until = until;
    }

    /// Returns true if this peer is so new an owner that nobody can have removed it
    pub(crate) fn is_new_owner(&self, now: Instant) -> bool {
        self.new_until.is_some_and(|until| now < until)
    }

    /// Returns the owners that were seen for the first time since the last call
    pub(crate) fn take_first_contacts(&mut self) -> Vec<Owner> {
        std::mem::take(&mut self.first_contacts)
    }

    /// Notes that the machine runs at `now`; `latest` is the last owner of a name
    pub(crate) fn advance(&mut self, latest: impl Fn(PeerName) -> Option<Owner>, now: Instant) {
        if now.saturating_duration_since(self.last_run) > self.max_pause {
            self.is_stale = true;
        }
        self.last_run = now;
        let interval = part(self.max_pause, 8);
        let is_due = |at| now.saturating_duration_since(at) >= interval;
        if self.refreshed_at.is_none_or(is_due) {
            self.refresh(latest, now);
        }
    }

    fn refresh(&mut self, latest: impl Fn(PeerName) -> Option<Owner>, now: Instant) {
        if self.is_stale {
            return;
        }
        self.refreshed_at = Some(now);
        let owners: Vec<Owner> = self.reachable.iter().filter_map(|name| latest(*name)).collect();
        let mut has_returned = false;
        for owner in owners {
            has_returned |= self.see(owner, now);
        }
        self.nonce = self.nonce.saturating_add(has_returned.into());
    }

    /// Notes a contact; returns true if it needs a confirmation
    fn see(&mut self, owner: Owner, now: Instant) -> bool {
        let last = self.last_seen.insert(owner, now);
        if last.is_none() {
            self.first_contacts.push(owner);
        }
        let was_seen = |within| match last {
            Some(last) => now.saturating_duration_since(last) < within,
            None => self.is_new_owner(now),
        };
        let has_returned = self.confirm_after.is_some_and(|after| !was_seen(after));
        if has_returned {
            self.unconfirmed.insert(owner, now);
        }
        has_returned
    }

    /// Returns the number that owners echo to confirm their contact
    pub(crate) const fn nonce(&self) -> u64 {
        self.nonce
    }

    pub(crate) const fn set_nonce(&mut self, nonce: u64) {
        self.nonce = nonce;
    }

    pub(crate) fn is_unconfirmed(&self, owner: Owner) -> bool {
        self.unconfirmed.contains_key(&owner)
    }

    /// Returns true if the owner was seen, and needs no confirmation
    pub(crate) fn is_confirmed(&self, owner: Owner) -> bool {
        self.last_seen.contains_key(&owner) && !self.is_unconfirmed(owner)
    }

    /// Notes that the owner confirmed its contact
    pub(crate) fn confirm(&mut self, owner: Owner) {
        self.unconfirmed.remove(&owner);
    }

    /// Confirms contacts of this age: their decisions have arrived, or their confirmation was not needed
    pub(crate) fn confirm_older(&mut self, age: Duration, now: Instant) {
        self.unconfirmed
            .retain(|_, since| now.saturating_duration_since(*since) < age);
    }

    /// Replaces the set of reachable peers; returns true if it changed
    pub(crate) fn set_reachable(
        &mut self,
        peers: &BTreeSet<PeerName>,
        latest: impl Fn(PeerName) -> Option<Owner>,
        now: Instant,
    ) -> bool {
        self.refresh(&latest, now);
        let has_changed = self.reachable != *peers || self.is_stale;
        for name in self.reachable.difference(peers) {
            self.lost.insert(*name, now);
        }
        let restart = self.restart;
        self.lost
            .retain(|name, since| !peers.contains(name) && now.saturating_duration_since(*since) < restart);
        self.reachable.clone_from(peers);
        self.is_stale = false;
        self.last_run = now;
        self.refresh(latest, now);
        has_changed
    }

    /// Relies again on the reachable peers that the driver reported last
    pub(crate) const fn end_stale(&mut self) {
        self.is_stale = false;
    }

    /// Notes a record of the owner, which is a contact if the mesh reaches it
    pub(crate) fn receive(&mut self, owner: Owner, now: Instant) {
        self.known_since.entry(owner).or_insert(now);
        if !self.is_stale && self.reachable.contains(&owner.name) {
            let has_returned = self.see(owner, now);
            self.nonce = self.nonce.saturating_add(has_returned.into());
        }
    }

    /// Follows these owners and no others
    pub(crate) fn follow(&mut self, owners: &BTreeSet<Owner>, now: Instant) {
        for owner in owners {
            self.known_since.entry(*owner).or_insert(now);
        }
        self.known_since.retain(|owner, _| owners.contains(owner));
        self.last_seen.retain(|owner, _| owners.contains(owner));
        self.unconfirmed.retain(|owner, _| owners.contains(owner));
    }

    /// Restores a contact of an earlier run
    pub(crate) fn restore(&mut self, owner: Owner, at: Instant) {
        self.last_seen.insert(owner, at);
    }

    /// Forgets all contacts, and returns them
    pub(crate) fn take_contacts(&mut self) -> Vec<(Owner, Instant)> {
        std::mem::take(&mut self.last_seen).into_iter().collect()
    }

    /// Returns when the machine last ran
    pub(crate) const fn last_run(&self) -> Instant {
        self.last_run
    }

    pub(crate) fn reaches(&self, name: PeerName) -> bool {
        self.reachable.contains(&name)
    }

    /// Returns true if the owner has been unreachable for longer than a restart takes, of its peer or of this one
    pub(crate) fn is_absent(&self, owner: Owner) -> bool {
        !self.reaches(owner.name) && self.absent_at(owner) <= self.last_run
    }

    /// Returns the time at which the next unreachable owner becomes absent, if there is one
    pub(crate) fn next_absence(&self) -> Option<Instant> {
        let unreachable = self.known_since.keys().filter(|owner| !self.reaches(owner.name));
        let absent_at = unreachable.map(|owner| self.absent_at(*owner));
        absent_at.filter(|at| *at > self.last_run).min()
    }

    fn absent_at(&self, owner: Owner) -> Instant {
        let lost = self.lost.get(&owner.name).unwrap_or(&self.started_at);
        let known = self.known_since.get(&owner).unwrap_or(lost);
        later(*lost.max(known), self.restart)
    }

    /// Returns the last confirmed contacts, to store them: the need for a confirmation outlives a restart
    pub(crate) fn confirmed_contacts(&self) -> impl Iterator<Item = (Owner, Instant)> {
        let contacts = self.last_seen.iter();
        let confirmed = contacts.filter(|(owner, _)| !self.is_unconfirmed(**owner));
        confirmed.map(|(owner, at)| (*owner, *at))
    }

    /// Returns true if the owner was seen within this time
    pub(crate) fn was_seen(&self, owner: Owner, within: Duration, now: Instant) -> bool {
        let is_recent = |at: &Instant| now.saturating_duration_since(*at) < within;
        self.last_seen.get(&owner).is_some_and(is_recent)
    }

    /// Returns true if this peer saw one owner for some time after the other one had become unreachable
    pub(crate) fn outlasted(&self, owner: Owner, other: Owner, by: Duration) -> bool {
        let other_lost_at = self.last_seen.get(&other).max(self.known_since.get(&other));
        let times = other_lost_at.zip(self.last_seen.get(&owner));
        !self.reaches(other.name) && times.is_some_and(|(lost_at, seen_at)| later(*lost_at, by) <= *seen_at)
    }

    /// Returns for how long the owner has been unreachable; zero if it is reachable
    pub(crate) fn unreachable_for(&self, owner: Owner, now: Instant) -> Duration {
        if self.reachable.contains(&owner.name) {
            return Duration::ZERO;
        }
        let since = self.last_seen.get(&owner).max(self.known_since.get(&owner));
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(*since))
    }
}

#[cfg(test)]
mod tests {
    use model::Mac;

    use super::*;
    use crate::owner::Incarnation;

    const RESTART: Duration = Duration::from_secs(5);
    const CONFIRM_AFTER: Duration = Duration::from_secs(100);

    fn owner() -> Owner {
        Owner {
            name: PeerName::from(Mac::new([2, 0, 0, 0, 0, 1])),
            incarnation: Incarnation(1),
        }
    }

    /// A detector on which the mesh reaches the owner, or not, at times in seconds
    struct Sim {
        detector: FailureDetector,
        start: Instant,
    }

    impl Sim {
        fn new() -> Self {
            let start = Instant::now();
            let detector = FailureDetector::new(CONFIRM_AFTER * 10, Some(CONFIRM_AFTER), RESTART, start);
            let mut sim = Self { detector, start };
            sim.detector.set_new_until(Some(sim.at(1)));
            sim.detector.follow(&BTreeSet::from([owner()]), start);
            sim
        }

        fn at(&self, seconds: u64) -> Instant {
            self.start + Duration::from_secs(seconds)
        }

        fn reach(&mut self, is_reachable: bool, seconds: u64) {
            let peers = is_reachable.then(|| owner().name).into_iter().collect();
            let now = self.at(seconds);
            self.detector.set_reachable(&peers, |_| Some(owner()), now);
        }
    }

    #[test]
    fn contact_after_long_absence_needs_confirmation() {
        let mut sim = Sim::new();
        sim.reach(true, 0);
        sim.reach(false, 10);
        sim.reach(true, 109);
        assert!(!sim.detector.is_unconfirmed(owner()));
        sim.reach(false, 110);
        let nonce = sim.detector.nonce();
        sim.reach(true, 210);
        assert!(sim.detector.is_unconfirmed(owner()));
        assert!(sim.detector.nonce() > nonce, "earlier echoes confirm nothing");
        sim.detector.confirm(owner());
        assert!(!sim.detector.is_unconfirmed(owner()));
    }

    #[test]
    fn owner_is_absent_after_restart_time() {
        let mut sim = Sim::new();
        sim.reach(true, 0);
        sim.reach(false, 10);
        assert!(!sim.detector.is_absent(owner()));
        assert_eq!(sim.detector.next_absence(), Some(sim.at(15)));
        sim.reach(false, 14);
        assert!(!sim.detector.is_absent(owner()));
        sim.reach(false, 15);
        assert!(sim.detector.is_absent(owner()));
        assert_eq!(sim.detector.next_absence(), None);
    }

    #[test]
    fn pause_of_machine_is_no_contact() {
        let mut sim = Sim::new();
        sim.reach(true, 0);
        let after_pause = sim.at(2000);
        sim.detector.advance(|_| Some(owner()), after_pause);
        assert!(!sim.detector.was_seen(owner(), CONFIRM_AFTER, after_pause));
    }
}
