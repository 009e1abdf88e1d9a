//! Removals that turn out to be void, because their owner lives.
//!
//! Hosts that reach an owner refuse its removal unless a quorum has decided it, and so does the owner. Hosts that have
//! accepted the removal while they were apart therefore take it back: as soon as the owner signs a record that it
//! follows their configuration, and is still the same owner. A [dispute](super::dispute) then returns its addresses,
//! unless their present owner has reached a quorum all the time.

use std::collections::BTreeSet;

use super::Cluster;
use crate::output::Output;
use crate::owner::Owner;
use crate::record::Record;

impl Cluster {
    /// Returns true if the record is of a removed owner whose peer is reachable, and has not succeeded it
    ///
    /// The record is kept then. Without it, this peer would also count less support for another ledger than others do.
    pub(super) fn may_live(&self, record: &Record) -> bool {
        let owner = record.owner;
        let latest = self.records().latest(owner.name);
        !record.left && self.detector().reaches(owner.name) && latest.is_none_or(|latest| latest <= owner)
    }

    /// Returns true if another owner knows all decisions up to this peer's configuration, and goes on
    pub(super) fn lives_on(&self, owner: Owner) -> bool {
        let both = self.records().get(owner).zip(self.configuration());
        let follows = both.is_some_and(|(record, known)| record.slot == known.slot && self.may_live(record));
        owner != self.me() && follows
    }

    /// Takes back the void removals
    pub(crate) fn revive_living(&mut self) {
        let is_void = |owner: &Owner| self.removed().contains(*owner) && self.lives_on(*owner);
        let living: BTreeSet<Owner> = self.suspects().into_iter().filter(is_void).collect();
        if living.is_empty() {
            return;
        }
        for owner in living {
            log::info!("the removal of {owner} is void: it is reachable, and has not accepted it");
            if self.membership.has_forced_removal(owner, self.me()) {
                self.revived.insert(owner);
            }
            self.membership.revive(owner);
        }
        self.has_changed_chain = true;
        self.forget_references();
        self.ownership.recheck(self.range());
        self.outbox.persist_ledger();
        self.outbox.mark_changed();
        self.outbox.push(Output::Compare);
    }
}
