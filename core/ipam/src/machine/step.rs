//! Reactions of the machines to a change, until nothing follows from them.

use std::time::Instant;

use model::later;

use super::Ipam;
use crate::configuration::Slot;
use crate::notes::Notes;
use crate::output::Event;
use crate::record::Record;

/// The number of rounds in which reactions may lead to others; it never takes as many, and the next call goes on
const MAX_ROUNDS: usize = 32;

impl Ipam {
    /// Lets all machines react, then queues outputs for the changes
    pub(super) fn step(&mut self, now: Instant) {
        self.stepped_at = Some(now);
        self.cluster.advance(now);
        self.summary.take();
        for _ in 0..MAX_ROUNDS {
            self.cluster.outbox().clear_changes();
            self.react(now);
            self.publish();
            if !self.cluster.outbox().has_changes() {
                break;
            }
        }
        self.cluster.forget_strangers(now);
        self.cluster.review_disagreements(now);
        self.lease.report_fence(&mut self.cluster, now);
        self.allocation.report_conflicts(&mut self.cluster);
        self.cluster.answer_stop();
        self.cluster.sign_record();
        let is_ticking = self.cluster.configuration().is_some() && self.cluster.config().lease.is_some();
        if self.next_tick.is_none() && is_ticking {
            self.next_tick = Some(later(now, self.cluster.config().tick()));
        }
        let change = self.change(now);
        self.cluster.outbox().flush(change);
    }

    fn react(&mut self, now: Instant) {
        self.cluster.review_doubt(now);
        self.cluster.retry_rivals(now);
        self.cluster.revive_living();
        self.cluster.retry_postponed();
        self.cluster.forget_removed();
        self.follow_configuration();
        self.renew_if_removed(now);
        self.cluster.review_contact(now);
        self.cluster.settle_disputes(now);
        self.lease.confirm(&mut self.cluster, now);
        if self.abstention().is_some() {
            // The election reads from this peer's record whether it takes part.
            self.publish();
        }
        self.election.step(&mut self.cluster, now);
        self.follow_configuration();
        self.lease.report_expired(&self.cluster, now);
        self.lease.report_absent(&self.cluster, now);
        self.cluster.sign_migrated(now);
        self.inheritance.step(&mut self.cluster, now);
        self.allocation.yield_dormant(&mut self.cluster, now);
        self.allocation.review_subnets(self.cluster.range());
        self.donations
            .donate_used(&mut self.cluster, &self.allocation, now);
        // Own requests come first. Two hosts that wait for the last address would otherwise pass it back and forth.
        self.allocation.step(&mut self.cluster, now);
        let inherited = self.inheritance.owners();
        self.donations
            .answer_requests(&mut self.cluster, &mut self.allocation, inherited, now);
    }

    /// Tells the machines of a new configuration
    fn follow_configuration(&mut self) {
        if self.cluster.take_new_chain() {
            self.election.forget_vote();
            // The election reads this peer's vote from its record, like all others.
            self.publish();
        }
        if self.cluster.take_new_configuration() {
            let slot = self
                .cluster
                .configuration()
                .map_or(Slot::NONE, |configuration| configuration.slot);
            self.election.handle_decision();
            self.lease.handle_decision(slot);
        }
    }

    /// Becomes another owner, if this one was removed or lost its last state
    fn renew_if_removed(&mut self, now: Instant) {
        if let Some(before) = self.cluster.renew_if_removed(now) {
            self.lease.handle_renewal();
            self.election.forget_vote();
            self.inheritance.handle_renewal();
            self.donations.handle_renewal();
            let now = self.cluster.me();
            self.cluster.outbox().event(Event::Renewed { before, now });
        }
    }

    /// Updates this peer's record with the reports of all machines
    fn publish(&mut self) {
        let cluster = &self.cluster;
        let local = cluster.local();
        let abstention = self.abstention();
        let is_elector = local.is_elector() && abstention.is_none();
        let mut record = Record::new(cluster.me(), local.created(), is_elector, local.key());
        record.vote = self.election.vote().cloned();
        self.lease.report(&mut record);
        self.inheritance.report(&mut record);
        self.donations.report(&mut record);
        self.allocation.report(cluster, &mut record);
        let notes = Notes {
            lease: cluster.config().lease,
            used: self.allocation.used_roughly(cluster),
            yields: cluster.yields(),
        };
        let awaits_peers = abstention.is_some_and(|reason| reason.binds_others());
        record.set_notes(notes, awaits_peers, &self.allocation.crowded_subnets(cluster));
        self.cluster.publish(record);
    }
}
