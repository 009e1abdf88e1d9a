//! Voters that stop cleanly, and leave a quorum behind.
//!
//! ```text
//!  stop ──► record: "stopping", with a nonce ──► a quorum of voters that stay has echoed it ──► may stop
//!                      │                                          ▲
//!                      └── too few stay ──► one decision for each voter that has to go
//! ```
//!
//! The stopping voter takes part in these decisions, so each has an ordinary quorum and changes one voter, like the
//! replacement of an absent one. Of voters that stop together, the last one sees the records of all others.

use std::collections::BTreeSet;

use rand::RngExt as _;

use super::Cluster;
use crate::configuration::{Configuration, is_quorum};
use crate::output::{Output, Ticket};
use crate::owner::Owner;
use crate::record::{MAX_COUNTER, Record};

/// The number of voters that stops leave at least: with fewer, a network would depend on a single host
const MIN_VOTERS: usize = 3;

/// The stop of this peer
#[derive(Debug, Default)]
pub(super) struct Handover {
    /// The number that voters echo once they know of the stop; none if it is not announced
    nonce: Option<u64>,
    tickets: Vec<Ticket>,
}

impl Cluster {
    /// Announces that this peer stops, unless the network is too small for another set of voters
    pub(crate) fn begin_stop(&mut self, ticket: Ticket) {
        self.handover.tickets.push(ticket);
        let owners = self.known().len();
        if self.handover.nonce.is_none() && self.needs_voters() && owners > MIN_VOTERS {
            self.handover.nonce = Some(self.rng().random_range(1..MAX_COUNTER));
        }
    }

    /// Writes the stop to this peer's record
    pub(super) fn report_stop(&self, record: &mut Record) {
        if let Some(nonce) = self.handover.nonce {
            record.set_stopping();
            if self.membership.is_voter(self.me()) {
                record.nonce = nonce;
            }
        }
    }

    /// Answers the requests to stop once the other voters do not need this one
    pub(crate) fn answer_stop(&mut self) {
        if !self.handover.tickets.is_empty() && !self.is_needed() {
            for ticket in std::mem::take(&mut self.handover.tickets) {
                self.outbox.defer(Output::MayStop { ticket });
            }
        }
    }

    fn is_needed(&self) -> bool {
        let (Some(nonce), Some(configuration)) = (self.handover.nonce, self.configuration()) else {
            return false;
        };
        if !configuration.voters.contains(&self.me()) {
            return false;
        }
        let mut staying = self.staying(configuration);
        if !is_quorum(&configuration.voters, &staying) {
            return !self.outgoing_voters().is_empty();
        }
        let has_echoed = |record: &Record| record.echoes.contains(&(self.me(), nonce));
        staying.retain(|voter| self.records().get(*voter).is_some_and(has_echoed));
        !is_quorum(&configuration.voters, &staying)
    }

    /// Returns true if the owner is about to stop, or has stopped: the mesh may reach it for minutes after that
    pub(crate) fn is_stopping(&self, owner: Owner) -> bool {
        self.records().get(owner).is_some_and(Record::is_stopping)
    }

    /// Returns the voters that have stopped, stop or are unreachable, if the others are no quorum and can become one
    pub(crate) fn outgoing_voters(&self) -> Vec<Owner> {
        let Some(configuration) = self.configuration() else {
            return vec![];
        };
        let voters = &configuration.voters;
        if !voters.iter().any(|voter| self.is_stopping(*voter)) {
            return vec![];
        }
        let staying = self.staying(configuration);
        if is_quorum(voters, &staying) || !self.can_decide() {
            return vec![];
        }
        let may_shrink = voters.len() > MIN_VOTERS && staying.len() > MIN_VOTERS / 2;
        let mut holders = self.space().holdings().keys();
        let may_vote = |owner: &Owner| self.records().get(*owner).is_some_and(Record::is_permanent);
        if !may_shrink
            && !holders.any(|owner| !voters.contains(owner) && self.stays(*owner) && may_vote(owner))
        {
            return vec![];
        }
        let outgoing = voters.difference(&staying).copied();
        outgoing.filter(|voter| !self.is_dead(*voter)).collect()
    }

    /// Returns true if the voter has reported an absent one in this configuration, as those do that wait to stop
    pub(crate) fn takes_part_in_handover(&self, voter: Owner) -> bool {
        let slot = self.configuration().map(|configuration| configuration.slot);
        let record = self.records().get(voter);
        record.is_some_and(|record| Some(record.expired.0) == slot && !record.absent.is_empty())
    }

    fn staying(&self, configuration: &Configuration) -> BTreeSet<Owner> {
        let voters = configuration.voters.iter().copied();
        voters.filter(|voter| self.stays(*voter)).collect()
    }

    fn stays(&self, owner: Owner) -> bool {
        (owner == self.me() || self.reaches(owner)) && !self.is_stopping(owner) && !self.is_dead(owner)
    }
}
