//! Other peers: their records, their keys, and when they were last seen.

mod failure_detector;
mod key_ring;
mod records;
mod uses;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use model::PeerName;
use replica::{IdentityKey, Keys};

pub(crate) use self::failure_detector::FailureDetector;
pub(crate) use self::key_ring::KeyRing;
pub(crate) use self::records::{MAX_RECORD_BYTES, Records, SMALL_RECORD_BYTES};
use crate::owner::{Incarnation, Owner};
use crate::record::{MAX_LISTED_OWNERS, Record};

/// The state of other peers as far as this one knows it
#[derive(Debug)]
pub(crate) struct Peers {
    /// The newest record of each owner, this peer's own as it was announced last
    records: Records,
    detector: FailureDetector,
    keys: KeyRing,
    /// Owners that this peer's operator declared dead
    declared_dead: Vec<Owner>,
    /// Owners that any operator declared dead
    all_declared_dead: BTreeSet<Owner>,
}

impl Peers {
    pub(crate) fn new(detector: FailureDetector) -> Self {
        Self {
            records: Records::default(),
            detector,
            keys: KeyRing::default(),
            declared_dead: vec![],
            all_declared_dead: BTreeSet::new(),
        }
    }

    pub(crate) const fn records(&self) -> &Records {
        &self.records
    }

    pub(crate) const fn detector(&self) -> &FailureDetector {
        &self.detector
    }

    pub(crate) const fn keys(&self) -> &KeyRing {
        &self.keys
    }

    /// Returns the owners that any operator declared dead
    pub(crate) const fn all_declared_dead(&self) -> &BTreeSet<Owner> {
        &self.all_declared_dead
    }

    /// Returns the owners that this peer's operator declared dead
    pub(crate) fn declared_dead(&self) -> &[Owner] {
        &self.declared_dead
    }

    /// Returns true if the mesh reaches the peer, and it is this owner
    pub(crate) fn reaches(&self, owner: Owner) -> bool {
        self.detector.reaches(owner.name) && self.records.latest(owner.name) == Some(owner)
    }

    /// Returns true if the owner is named by the configuration but has not started yet
    pub(crate) fn never_ran(&self, owner: Owner) -> bool {
        owner.incarnation == Incarnation::SEED && self.records.get(owner).is_none()
    }

    /// Returns true if the owner left, its peer lost its state, or an operator declared it dead
    ///
    /// Operators of other hosts are believed once the owner has been unreachable for longer than a restart takes.
    pub(crate) fn is_dead(&self, owner: Owner) -> bool {
        let is_believed =
            || self.detector.is_absent(owner) || self.declared_dead.contains(&owner) || self.never_ran(owner);
        let is_declared = self.all_declared_dead.contains(&owner) && !self.reaches(owner);
        (is_declared && is_believed())
            || self.records.is_succeeded(owner)
            || self.records.get(owner).is_some_and(|record| record.left)
    }

    /// Notes that this peer's operator declared owners dead
    pub(crate) fn declare_dead(&mut self, owners: &BTreeSet<Owner>) {
        for owner in owners {
            if !self.declared_dead.contains(owner) && self.declared_dead.len() < MAX_LISTED_OWNERS {
                self.declared_dead.push(*owner);
            }
        }
    }

    /// Restores or forgets what this peer's operator declared
    pub(crate) fn set_declared_dead(&mut self, owners: Vec<Owner>) {
        self.declared_dead = owners;
    }

    /// Drops records and declarations that no longer matter
    pub(crate) fn forget(&mut self, obsolete: &[Owner], me: Owner, is_gone: impl Fn(Owner) -> bool) {
        for owner in obsolete {
            self.records.remove(*owner);
        }
        let lives = |owner: Owner| {
            self.detector.reaches(owner.name) && self.records.latest(owner.name) == Some(owner)
        };
        self.declared_dead
            .retain(|owner| !is_gone(*owner) && !lives(*owner));
        let declared = self.records.notable().flat_map(|record| &record.declared_dead);
        self.all_declared_dead = declared.chain(&self.declared_dead).copied().collect();
        self.all_declared_dead.remove(&me);
    }

    /// Stores a record that this peer wrote or verified
    pub(crate) fn put_record(&mut self, record: Record) {
        self.records.put(record);
    }

    /// Stores the record of another owner, which proves that its peer ran lately
    pub(crate) fn receive_record(&mut self, record: Record, now: Instant) {
        let (owner, key) = (record.owner, record.key);
        self.keys.remember(owner.name, key);
        self.records.put(record);
        if self.records.latest(owner.name) == Some(owner) {
            self.detector.receive(owner, now);
        }
    }

    pub(crate) fn remove_record(&mut self, owner: Owner) {
        self.records.remove(owner);
    }

    /// Restores the record of another owner
    pub(crate) fn restore_record(&mut self, record: Record) {
        self.keys.remember(record.owner.name, record.key);
        self.records.put(record);
    }

    /// Restores when an owner was last seen
    pub(crate) fn restore_contact(&mut self, owner: Owner, at: Instant) {
        self.detector.restore(owner, at);
    }

    /// Forgets when owners were last seen, and returns that
    pub(crate) fn take_contacts(&mut self) -> Vec<(Owner, Instant)> {
        self.detector.take_contacts()
    }

    /// Returns the key that signs for a name; `hint` is a key that a message names
    pub(crate) fn key_of(
        &self,
        name: PeerName,
        hint: Option<IdentityKey>,
        keys: &dyn Keys,
    ) -> Option<IdentityKey> {
        self.keys.key(name, hint, keys)
    }

    pub(crate) fn remember_key(&mut self, name: PeerName, key: IdentityKey) {
        self.keys.remember(name, key);
    }

    pub(crate) fn retain_keys(&mut self, names: &BTreeSet<PeerName>) {
        self.keys.retain(names);
    }

    /// Notes that the machine runs at `now`
    pub(crate) fn advance(&mut self, now: Instant) {
        let Self {
            detector, records, ..
        } = self;
        detector.advance(|name| records.latest(name), now);
    }

    /// Updates the peers that the mesh reaches; returns true if they changed
    pub(crate) fn set_reachable(&mut self, peers: &BTreeSet<PeerName>, now: Instant) -> bool {
        let Self {
            detector, records, ..
        } = self;
        detector.set_reachable(peers, |name| records.latest(name), now)
    }

    /// Trusts again that the reachable peers are reachable
    pub(crate) fn end_stale(&mut self) {
        self.detector.end_stale();
    }

    /// Counts voters again that came back `after` this time and were not needed since
    pub(crate) fn confirm_older(&mut self, after: Duration, now: Instant) {
        self.detector.confirm_older(after, now);
    }

    /// Counts a voter again that confirmed what it knows
    pub(crate) fn confirm(&mut self, owner: Owner) {
        self.detector.confirm(owner);
    }

    /// Starts the time in which nobody can have removed this peer, since it is a new owner
    pub(crate) fn set_new_until(&mut self, until: Option<Instant>) {
        self.detector.set_new_until(until);
    }

    /// Follows these owners and no others
    pub(crate) fn follow(&mut self, owners: &BTreeSet<Owner>, now: Instant) {
        self.detector.follow(owners, now);
    }

    /// Returns the owners that were seen for the first time since the last call
    pub(crate) fn take_first_contacts(&mut self) -> Vec<Owner> {
        self.detector.take_first_contacts()
    }
}
