//! Owners that are alive, reachable or removed, and this peer's own lease.
//!
//! An owner that a quorum did not see for a lease is removed, and its addresses are [contested](super::contest).
//! This peer is sure that it was not removed while it saw a quorum of the voters within four fifths of the
//! lease, and none of them reports its lease as expired or took part in a decision that this peer does not know.
//! Two quorums have a voter in common, so an owner that one quorum saw was not removed by another. The
//! last fifth allows for clocks that differ, and for messages that are on their way.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use model::later;

use super::Cluster;
use crate::config::Init;
use crate::configuration::{Configuration, is_quorum};
use crate::owner::Owner;
use crate::record::Record;
use crate::time::{part, sure_for};

impl Cluster {
    /// Returns true if the owner cannot be running: it was removed, it left, or its peer lost its state
    pub(crate) fn is_dead(&self, owner: Owner) -> bool {
        owner != self.me() && (self.removed().contains(owner) || self.peers.is_dead(owner))
    }

    /// Returns true if the mesh reaches the peer, and it is this owner
    pub(crate) fn reaches(&self, owner: Owner) -> bool {
        self.peers.reaches(owner)
    }

    /// Returns true if the owner has addresses or a vote
    pub(crate) fn has_stake(&self, owner: Owner) -> bool {
        self.ownership.has_stake(owner, &self.membership)
    }

    /// Returns true if an owner was succeeded by another one of its peer, and nothing refers to it
    pub(crate) fn is_obsolete_owner(&self, owner: Owner) -> bool {
        let is_heir_of = |removed: &Owner| self.removed().resolve(*removed) == owner;
        self.records().is_succeeded(owner) && !self.has_stake(owner) && !self.estates().iter().any(is_heir_of)
    }

    /// Returns the owner that inherits from another: the peer whose operator declared that dead, its peer's present
    /// owner, or the owner with the fewest addresses, if possible no observer
    pub(crate) fn heir(&self, of: Option<Owner>) -> Option<Owner> {
        let is_fit = |owner: &Owner| {
            !self.is_dead(*owner)
                && Some(*owner) != of
                && (*owner != self.me() || !self.has_left())
                && (*owner == self.me() || self.reaches(*owner))
        };
        let declarer = |of| {
            let declares = |record: &&Record| record.declared_dead.contains(&of);
            let mut by = self
                .records()
                .notable()
                .filter(declares)
                .map(|record| record.owner);
            by.find(is_fit)
        };
        let successor = |of: Owner| self.records().latest(of.name).filter(is_fit);
        let smallest = || {
            let fit = self.records().iter().filter(|record| is_fit(&record.owner));
            let order = |record: &&Record| (!record.is_permanent(), self.space().addresses_of(record.owner));
            fit.min_by_key(order).map(|record| record.owner)
        };
        of.and_then(declarer)
            .or_else(|| of.and_then(successor))
            .or_else(smallest)
    }

    /// Returns true if no other peer can allocate this peer's addresses
    pub(crate) fn holds_lease(&self, now: Instant) -> bool {
        let Some(configuration) = self.configuration() else {
            return false;
        };
        if self.removed().contains(self.me()) || now < self.local.hold_until() {
            return false;
        }
        if !self.needs_voters() {
            return true;
        }
        let seen = self.seen_voters(configuration, now);
        is_quorum(&configuration.voters, &self.agreeing(configuration, &seen))
    }

    /// Returns the voters that neither report this peer's lease as expired, nor are ahead of the configuration
    pub(super) fn agreeing(
        &self,
        configuration: &Configuration,
        voters: &BTreeSet<Owner>,
    ) -> BTreeSet<Owner> {
        let (slot, next) = (configuration.slot, configuration.next_slot());
        let agrees = |voter: &&Owner| {
            let record = self.records().get(**voter);
            record.is_none_or(|record| !record.reports_expired(slot, self.me()) && !record.is_ahead_of(next))
        };
        voters.iter().filter(agrees).copied().collect()
    }

    /// Returns true if this peer's lease rests on a contact to a voter that lies in the past
    pub(crate) fn misses_voter(&self) -> bool {
        let is_missed = |voter: &Owner| {
            *voter != self.me() && !(self.reaches(*voter) && self.detector().is_confirmed(*voter))
        };
        let configuration = self.configuration().filter(|_| self.needs_voters());
        configuration.is_some_and(|configuration| configuration.voters.iter().any(is_missed))
    }

    /// Returns true if this peer saw too few voters lately
    pub(crate) fn is_fenced(&self, now: Instant) -> bool {
        self.needs_voters()
            && self.configuration().is_some_and(|configuration| {
                !is_quorum(&configuration.voters, &self.seen_voters(configuration, now))
            })
    }

    /// Returns true if this peer allocates only while it sees a quorum of the voters
    pub(crate) fn needs_voters(&self) -> bool {
        let is_bound = |configuration| self.config().lease.is_some() && !self.is_alone_by_seed(configuration);
        self.configuration().is_some_and(is_bound)
    }

    /// Returns true if a quorum may have made decisions that this peer did not receive
    pub(super) fn is_cut_off(&self) -> bool {
        let now = self.detector().last_run();
        self.detector().is_new_owner(now) || self.is_fenced(now)
    }

    /// Returns the voters that were seen lately, this peer included
    pub(super) fn seen_voters(&self, configuration: &Configuration, now: Instant) -> BTreeSet<Owner> {
        let detector = self.detector();
        let voters = &configuration.voters;
        let Some(lease) = self.config().lease.filter(|_| !detector.is_new_owner(now)) else {
            return voters.clone();
        };
        let within = sure_for(lease);
        let is_seen = |voter: &&Owner| {
            let counts = detector.was_seen(**voter, within, now) && !detector.is_unconfirmed(**voter);
            **voter == self.me() || counts
        };
        voters.iter().filter(is_seen).copied().collect()
    }

    /// Returns true if a seed names this peer and no other peer ever met it, so that none can have removed it
    fn is_alone_by_seed(&self, configuration: &Configuration) -> bool {
        !self.local.has_met_peers()
            && configuration.slot.lineage.is_seeded()
            && configuration.slot.index == 0
            && matches!(self.config().init, Init::Seed(_))
    }
}

/// Returns until when an owner that began at `since` is too young to have been removed
pub(super) fn new_until(lease: Option<Duration>, since: Instant) -> Option<Instant> {
    lease.map(|lease| later(since, part(lease, 2)))
}
