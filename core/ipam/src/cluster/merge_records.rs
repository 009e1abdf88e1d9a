//! Merging of records of other owners.

use std::cmp::Reverse;
use std::time::Instant;

use replica::Keys;

use super::Cluster;
use crate::owner::Owner;
use crate::peers::SMALL_RECORD_BYTES;
use crate::record::Record;
use crate::rejection::Rejection;

/// The number of records of one name
const MAX_INCARNATIONS: usize = 8;

/// The number of records of unreachable owners that have neither addresses nor a vote
const MAX_STRANGERS: usize = 512;

impl Cluster {
    /// Accepts newer records that their owners signed; returns those
    pub(crate) fn merge_records(
        &mut self,
        records: Vec<Record>,
        keys: &dyn Keys,
        now: Instant,
    ) -> Vec<Record> {
        let mut news = Vec::new();
        for record in records {
            if !self.is_relevant(&record) {
                // The mesh may be about to reach a removed owner.
                if self.removed().contains(record.owner) && !self.detector().reaches(record.owner.name) {
                    self.note_early_part();
                }
                continue;
            }
            match self.check(&record, keys, now) {
                Ok(dropped) => {
                    for owner in dropped {
                        self.peers.remove_record(owner);
                        self.forget_references();
                    }
                    if self.receive(&record, now) {
                        news.push(record);
                    }
                }
                Err(why) => {
                    if why == Rejection::OverBudget {
                        self.note_early_part();
                    }
                    self.reject(why);
                }
            }
        }
        news
    }

    /// Returns true if the record is new, and of an owner that still matters
    fn is_relevant(&self, record: &Record) -> bool {
        let (owner, me) = (record.owner, self.me());
        // A later owner of this peer's own name shows that this peer lost a state.
        let is_own = owner.name == me.name && owner > me;
        let is_removed = self.removed().contains(owner) && !is_own && !self.may_live(record);
        !is_removed && !self.is_obsolete_owner(owner) && self.records().is_news(record)
    }

    /// Stores the record; returns false if it is one of this owner that this peer lost
    fn receive(&mut self, record: &Record, now: Instant) -> bool {
        if record.owner.name == self.me().name && record.owner >= self.me() {
            self.local.lose_state(record.owner);
            if record.owner == self.me() {
                return false;
            }
        }
        if self.records().get(record.owner).is_none() {
            self.forget_references();
        }
        self.peers.receive_record(record.clone(), now);
        if record.left {
            self.outbox.persist_peers();
        }
        if self.local.meet_peer() {
            self.outbox.persist_ledger();
        }
        true
    }

    /// Verifies the record; returns the owners whose records are dropped to make room for it
    fn check(&self, record: &Record, keys: &dyn Keys, now: Instant) -> Result<Vec<Owner>, Rejection> {
        let Record { owner, key, .. } = record;
        if self.key_of(owner.name, Some(*key), keys) != Some(*key) {
            return Err(Rejection::ForeignKey);
        }
        let dropped = self.make_room_for(record, now).ok_or(Rejection::OverBudget)?;
        if record.is_signed() {
            Ok(dropped)
        } else {
            Err(Rejection::BadSignature)
        }
    }

    /// Returns the owners whose records are dropped to make room for this one, or `None` if there is no room
    ///
    /// The last places are for owners that are reachable, or have addresses or a vote. When all places are taken,
    /// these replace strangers, owners without any of that, the longest unreachable ones first: a member can introduce
    /// any number of owners that vanish.
    fn make_room_for(&self, record: &Record, now: Instant) -> Option<Vec<Owner>> {
        let owner = record.owner;
        let records = self.records();
        let is_stranger = |owner: Owner| !self.detector().reaches(owner.name) && !self.has_stake(owner);
        let strangers = || {
            let others = records.iter().map(|record| record.owner);
            others.filter(|owner| *owner != self.me() && is_stranger(*owner))
        };
        let has_place = || {
            let is_crowded = is_stranger(owner) && strangers().count() >= MAX_STRANGERS;
            records.of(owner.name).count() < MAX_INCARNATIONS && !is_crowded
        };
        if records.get(owner).is_none() && !has_place() {
            return None;
        }
        let (mut places, mut bytes) = records.lacks(record);
        if places == 0 && bytes == 0 {
            return Some(vec![]);
        }
        if is_stranger(owner) {
            return None;
        }
        let mut others: Vec<Owner> = strangers().filter(|other| *other != owner).collect();
        others.sort_by_key(|other| Reverse(self.detector().unreachable_for(*other, now)));
        let mut dropped = Vec::new();
        for other in others {
            let len = records.len_of(other);
            if places > 0 || (bytes > 0 && len > SMALL_RECORD_BYTES) {
                places = places.saturating_sub(1);
                bytes = bytes.saturating_sub(len);
                dropped.push(other);
            }
        }
        (places == 0 && bytes == 0).then_some(dropped)
    }
}
