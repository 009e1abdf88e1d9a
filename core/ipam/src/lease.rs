//! Reports about the leases of other owners, and the confirmation of this peer's own.
//!
//! A voter that was unreachable for half a lease may know of a removal that this peer has not received. So it
//! does not count for this peer's lease until its record echoes a nonce that this peer drew after it came
//! back, and this peer knows the ledger as far as that voter did then; or until some time has passed, if it
//! was not needed.

use std::time::{Duration, Instant};

use model::later;

use crate::cluster::Cluster;
use crate::configuration::Slot;
use crate::output::Event;
use crate::owner::Owner;
use crate::record::{MAX_ECHOES, MAX_LISTED_OWNERS, Record};

/// This peer's reports on leases
#[derive(Debug)]
pub(crate) struct Lease {
    /// The latest configuration that this peer knows
    slot: Slot,
    /// The nonce that other voters have to echo, or 0
    nonce: u64,
    /// Nonces of other owners
    echoes: Vec<(Owner, u64)>,
    /// Owners whose lease expired in a configuration; none is taken back while it lasts
    expired: (Slot, Vec<Owner>),
    /// Leases may have expired since the last report
    is_due: bool,
    /// Voters of that configuration in whose place others should vote
    absent: Vec<Owner>,
    /// Time at which the next voter becomes absent, if it stays unreachable
    absent_at: Option<Instant>,
    /// The time since when this peer's own lease is not sure
    fenced_at: Option<Instant>,
}

impl Lease {
    /// Continues with the reports of the stored record
    pub(crate) fn restored(record: &Record) -> Self {
        Self {
            slot: record.slot,
            nonce: record.nonce,
            echoes: record.echoes.clone(),
            expired: record.expired.clone(),
            is_due: true,
            absent: record.absent.clone(),
            absent_at: None,
            fenced_at: None,
        }
    }

    /// Writes the reports to this peer's record
    pub(crate) fn report(&self, record: &mut Record) {
        record.slot = self.slot;
        record.nonce = self.nonce;
        record.echoes.clone_from(&self.echoes);
        record.expired.clone_from(&self.expired);
        record.absent.clone_from(&self.absent);
    }

    /// Returns when to call [`Lease::report_absent`] although nothing changed
    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        self.absent_at
    }

    /// Returns for how long the lease has not been sure, if it is not
    pub(crate) fn fenced_for(&self, now: Instant) -> Option<Duration> {
        self.fenced_at.map(|since| now.saturating_duration_since(since))
    }

    /// Begins the reports on a new configuration
    pub(crate) fn handle_decision(&mut self, slot: Slot) {
        self.expired = (slot, vec![]);
        self.absent.clear();
        self.is_due = true;
    }

    /// Notes that some time has passed
    pub(crate) const fn tick(&mut self) {
        self.is_due = true;
    }

    /// Forgets all reports: this peer became another owner
    pub(crate) fn handle_renewal(&mut self) {
        *self = Self {
            fenced_at: self.fenced_at,
            ..Self::default()
        };
    }

    /// Echoes the nonces of others, and requests echoes of voters that are needed for this peer's lease
    pub(crate) fn confirm(&mut self, cluster: &mut Cluster, now: Instant) {
        self.slot = cluster
            .configuration()
            .map_or(Slot::NONE, |configuration| configuration.slot);
        self.echo(cluster);
        self.nonce = 0;
        if !cluster.is_fenced(now) {
            return;
        }
        let echo = (cluster.me(), cluster.detector().nonce());
        let echoes = |record: &&Record| record.slot <= self.slot && record.echoes.contains(&echo);
        let voters = cluster.configuration().into_iter();
        let voters = voters.flat_map(|configuration| &configuration.voters);
        let records = voters.filter_map(|voter| cluster.records().get(*voter));
        let confirmed: Vec<Owner> = records.filter(echoes).map(|record| record.owner).collect();
        for owner in confirmed {
            cluster.confirm(owner);
        }
        if cluster.is_fenced(now) {
            self.nonce = cluster.detector().nonce();
        }
    }

    /// Echoes nonces as a voter; an echo stays, since removing it would be a change to announce
    fn echo(&mut self, cluster: &Cluster) {
        let mut voters = cluster
            .configuration()
            .into_iter()
            .flat_map(|configuration| &configuration.voters);
        if !voters.any(|voter| *voter == cluster.me()) {
            self.echoes.clear();
            return;
        }
        let records = cluster.records();
        self.echoes.retain(|(owner, _)| records.get(*owner).is_some());
        let asks = |record: &&Record| record.nonce > 0 && record.owner != cluster.me();
        for record in records.notable().filter(asks) {
            match self.echoes.iter().position(|(owner, _)| *owner == record.owner) {
                Some(at) => self.echoes[at].1 = record.nonce,
                None if self.echoes.len() < MAX_ECHOES => self.echoes.push((record.owner, record.nonce)),
                None => {}
            }
        }
    }

    /// Reports owners that were unreachable for a lease, if this peer is a voter and sure of its own lease
    ///
    /// That takes a look at all owners, so it is done once after each tick and after each decision.
    pub(crate) fn report_expired(&mut self, cluster: &Cluster, now: Instant) {
        if !std::mem::replace(&mut self.is_due, false) {
            return;
        }
        let (Some(configuration), Some(lease)) = (cluster.configuration(), cluster.config().lease) else {
            return;
        };
        let has_counted = cluster.membership().counted_for(now) >= lease;
        if !has_counted || !configuration.voters.contains(&cluster.me()) || !cluster.holds_lease(now) {
            return;
        }
        let (slot, reported) = &self.expired;
        let is_reported = |owner: &Owner| *slot == configuration.slot && reported.contains(owner);
        let is_expired = |owner: &Owner| {
            *owner != cluster.me()
                && !is_reported(owner)
                && !cluster.is_dead(*owner)
                && !cluster.peers().never_ran(*owner)
                && cluster.detector().unreachable_for(*owner, now) >= lease
        };
        let mut expired: Vec<Owner> = cluster.known().iter().copied().filter(is_expired).collect();
        // A member can introduce any number of owners that own nothing: they come last.
        expired.sort_by_key(|owner| !cluster.has_stake(*owner));
        let (_, reported) = &mut self.expired;
        expired.truncate(MAX_LISTED_OWNERS.saturating_sub(reported.len()));
        reported.append(&mut expired);
    }

    /// Reports voters that have been unreachable for a while, or have to go for a stop, if this peer is a voter
    pub(crate) fn report_absent(&mut self, cluster: &Cluster, now: Instant) {
        self.absent_at = None;
        let Some(configuration) = cluster.configuration() else {
            return;
        };
        if !configuration.voters.contains(&cluster.me()) {
            return;
        }
        for owner in cluster.outgoing_voters() {
            if owner != cluster.me() && !self.absent.contains(&owner) {
                self.absent.push(owner);
            }
        }
        let after = cluster.config().replace_after();
        let is_away = |owner: &&Owner| **owner != cluster.me() && !cluster.reaches(**owner);
        for owner in configuration.voters.iter().filter(is_away) {
            let away = cluster.detector().unreachable_for(*owner, now);
            if self.absent.contains(owner) {
                continue;
            }
            match after.checked_sub(away).filter(|left| !left.is_zero()) {
                Some(left) => self.absent_at = self.absent_at.into_iter().chain([later(now, left)]).min(),
                None => self.absent.push(*owner),
            }
        }
    }

    /// Reports when this peer's own lease becomes unsure, and when it is sure again
    pub(crate) fn report_fence(&mut self, cluster: &mut Cluster, now: Instant) {
        let is_fenced = cluster.is_suspended(now) && !cluster.has_left();
        if is_fenced != self.fenced_at.is_some() {
            self.fenced_at = is_fenced.then_some(now);
            let event = if is_fenced { Event::Fenced } else { Event::Unfenced };
            cluster.outbox().event(event);
        }
    }
}

impl Default for Lease {
    fn default() -> Self {
        Self {
            slot: Slot::NONE,
            nonce: 0,
            echoes: vec![],
            expired: (Slot::NONE, vec![]),
            is_due: true,
            absent: vec![],
            absent_at: None,
            fenced_at: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{LEASE, TestCluster, owner};

    #[test]
    fn reports_owner_that_was_unreachable_for_lease() {
        let mut test = TestCluster::seeded(0..3);
        let mut lease = Lease::default();
        test.advance(LEASE);
        test.reach(0..2);
        lease.report_expired(&test.cluster, test.now);
        assert_eq!(lease.expired.1, []);
        test.advance(LEASE);
        lease.tick();
        lease.report_expired(&test.cluster, test.now);
        assert_eq!(lease.expired.1, [owner(2)]);
    }

    #[test]
    fn voters_echo_nonces() {
        let mut test = TestCluster::seeded(0..2);
        let mut lease = Lease::default();
        for nonce in [7, 8] {
            test.receive(1, |record| record.nonce = nonce);
            lease.confirm(&mut test.cluster, test.now);
            assert_eq!(lease.echoes, [(owner(1), nonce)]);
        }
    }

    #[test]
    fn fenced_peer_counts_returned_voter_after_echo() {
        let mut test = TestCluster::seeded(0..3);
        let mut lease = Lease::default();
        test.reach(0..1);
        test.advance(LEASE);
        test.reach(0..2);
        lease.confirm(&mut test.cluster, test.now);
        assert!(lease.nonce > 0);
        let echo = (owner(0), lease.nonce);
        test.receive(1, |record| {
            record.slot = lease.slot;
            record.echoes = vec![echo];
        });
        lease.confirm(&mut test.cluster, test.now);
        assert_eq!(lease.nonce, 0);
    }
}
