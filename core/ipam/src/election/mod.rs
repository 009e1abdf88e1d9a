//! This peer's part in deciding who votes and who is removed: Paxos, where a vote is a field of the voter's
//! record, as in [`crate::decision`].
//!
//! The proposer is a voter too, so one machine promises, accepts and proposes. A decision is made once the
//! records of a quorum contain acceptances of the same value in the same ballot.

mod admissible;
mod proposal;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use model::later;
use rand::RngExt;

use crate::cluster::Cluster;
use crate::configuration::Slot;
use crate::decision::{Accepted, Ballot, Decision, Value, Vote};
use crate::electorate::Electorate;
use crate::owner::Owner;

/// Maximum distance of a ballot's round to the promised one
const MAX_ROUNDS_AHEAD: u64 = 1 << 16;
/// The number of ballots of one proposer that are promised for one decision, so that a proposer that outbids
/// all others forever is ignored
const MAX_PROMISES: u32 = 64;

/// This peer as a voter and as a proposer
#[derive(Debug, Default)]
pub(crate) struct Election {
    /// The promise and acceptance of this peer
    vote: Option<Vote>,
    /// The number of promises to each proposer since the last decision
    promises: BTreeMap<Owner, u32>,
    /// Time at which this peer proposes, unless others decide before
    propose_at: Option<Instant>,
}

impl Election {
    /// Continues with the stored vote
    pub(crate) fn restored(vote: Option<Vote>) -> Self {
        Self {
            vote,
            ..Self::default()
        }
    }

    /// Returns the promise and acceptance of this peer, for its record
    pub(crate) const fn vote(&self) -> Option<&Vote> {
        self.vote.as_ref()
    }

    /// Returns when to call [`Election::step`] although nothing changed
    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        self.propose_at
    }

    /// Begins the election after a decision
    pub(crate) fn handle_decision(&mut self) {
        self.propose_at = None;
        self.promises.clear();
    }

    /// Forgets the vote: this peer became another owner, or follows another chain of configurations
    pub(crate) fn forget_vote(&mut self) {
        self.vote = None;
        self.propose_at = None;
    }

    /// Reads the votes, and adopts a decision, votes, or proposes
    pub(crate) fn step(&mut self, cluster: &mut Cluster, now: Instant) {
        let slot = cluster.membership().next_slot();
        let electorate = cluster.electorate();
        if let Some(decision) = decided(cluster, slot, &electorate) {
            let announce = decision.ballot.proposer == cluster.me();
            cluster.adopt(decision, announce, now);
            // A removed voter begins anew without its vote, which the proposer may still lack.
            if cluster.removed().contains(cluster.me()) {
                cluster.outbox().announce_ledger();
            }
            return;
        }
        if !electorate.contains(cluster.me()) {
            self.propose_at = None;
            return;
        }
        self.follow(cluster, slot, &electorate, now);
        self.lead(cluster, slot, &electorate, now);
        self.propose(cluster, slot, &electorate, now);
    }

    /// Promises the greatest ballot, and accepts the value that was accepted last
    fn follow(&mut self, cluster: &mut Cluster, slot: Slot, electorate: &Electorate, now: Instant) {
        let Some(greatest) = self.greatest_ballot(cluster, slot, electorate) else {
            return;
        };
        if self.vote_at(slot).is_none_or(|own| own.promised < greatest) {
            self.promise(slot, greatest);
            if greatest.proposer != cluster.me() {
                let promises = self.promises.entry(greatest.proposer).or_default();
                *promises = promises.saturating_add(1);
            }
            self.wait(cluster, now);
        }
        if let Some((ballot, value)) = last_accepted(cluster, slot, electorate) {
            self.accept(cluster, slot, ballot, value);
        }
    }

    /// Accepts a value in this peer's own ballot once a quorum promised it, for the others to do the same
    fn lead(&mut self, cluster: &Cluster, slot: Slot, electorate: &Electorate, now: Instant) {
        let own = self.vote_at(slot);
        let Some(own) = own.filter(|own| own.promised.proposer == cluster.me()) else {
            return;
        };
        let ballot = own.promised;
        let accepted = own.accepted.as_ref();
        if accepted.is_some_and(|accepted| accepted.ballot == ballot) {
            return;
        }
        let promised = votes(cluster, slot, electorate).filter(|(_, vote)| vote.promised == ballot);
        if !electorate.is_quorum(&promised.map(|(owner, _)| owner).collect(), false) {
            return;
        }
        let before = last_accepted(cluster, slot, electorate).map(|(_, value)| value);
        if let Some(value) = before.or_else(|| proposal::next_value(cluster, electorate, now)) {
            self.accept(cluster, slot, ballot, value);
        }
    }

    /// Starts a ballot if a decision is needed, and it is this peer's turn
    fn propose(&mut self, cluster: &mut Cluster, slot: Slot, electorate: &Electorate, now: Instant) {
        let is_pending = last_accepted(cluster, slot, electorate).is_some();
        let is_needed = || proposal::next_value(cluster, electorate, now).is_some();
        let is_reachable = |owner: &&Owner| **owner == cluster.me() || cluster.reaches(**owner);
        let reachable =
            || -> BTreeSet<Owner> { electorate.live().iter().filter(is_reachable).copied().collect() };
        let reachable = (is_pending || is_needed()).then(reachable);
        let Some(reachable) = reachable.filter(|reachable| electorate.is_quorum(reachable, false)) else {
            self.propose_at = None;
            return;
        };
        let greatest = self.greatest_ballot(cluster, slot, electorate);
        // The mesh still reaches voters that have stopped, so these come last.
        let turn = |owner: &&Owner| {
            let is_stopping = cluster.is_stopping(**owner);
            (
                is_stopping,
                is_stopping && !cluster.takes_part_in_handover(**owner),
            )
        };
        let is_first = reachable.iter().min_by_key(turn) == Some(&cluster.me()) && greatest.is_none();
        match self.propose_at {
            _ if is_first => {}
            None => return self.wait(cluster, now),
            Some(at) if at > now => return,
            Some(_) => {}
        }
        let ballot = Ballot {
            round: greatest.map_or(0, |ballot| ballot.round).saturating_add(1),
            proposer: cluster.me(),
        };
        self.promise(slot, ballot);
        self.wait(cluster, now);
    }

    fn vote_at(&self, slot: Slot) -> Option<&Vote> {
        self.vote.as_ref().filter(|vote| vote.slot == slot)
    }

    /// Returns the greatest ballot that counts: of each proposer a limited number, and none far ahead
    fn greatest_ballot(&self, cluster: &Cluster, slot: Slot, electorate: &Electorate) -> Option<Ballot> {
        let own = self.vote_at(slot).map(|own| own.promised);
        let most = own.map_or(0, |own| own.round).saturating_add(MAX_ROUNDS_AHEAD);
        let counts = |ballot: &Ballot| {
            let promises = self.promises.get(&ballot.proposer).copied().unwrap_or(0);
            own == Some(*ballot) || (ballot.round <= most && promises < MAX_PROMISES)
        };
        let ballots = votes(cluster, slot, electorate).map(|(_, vote)| vote.promised);
        ballots.filter(counts).max()
    }

    fn promise(&mut self, slot: Slot, ballot: Ballot) {
        self.vote = Some(Vote {
            slot,
            promised: ballot,
            accepted: self.vote_at(slot).and_then(|own| own.accepted.clone()),
        });
    }

    fn accept(&mut self, cluster: &Cluster, slot: Slot, ballot: Ballot, value: Value) {
        let Some(own) = self.vote.as_mut().filter(|own| own.slot == slot) else {
            return;
        };
        let before = own.accepted.as_ref();
        if ballot >= own.promised && before.is_none_or(|before| before.ballot < ballot) {
            let identity = &cluster.config().identity;
            own.accepted = Some(Accepted::sign(cluster.me(), slot, ballot, value, identity));
        }
    }

    /// Gives other proposers a random time to get a decision
    fn wait(&mut self, cluster: &mut Cluster, now: Instant) {
        let factor = cluster.rng().random_range(1.0..2.0);
        self.propose_at = Some(later(now, cluster.config().timers.retry.mul_f64(factor)));
    }
}

/// Returns the votes that count for the slot
fn votes<'a>(
    cluster: &'a Cluster,
    slot: Slot,
    electorate: &'a Electorate,
) -> impl Iterator<Item = (Owner, &'a Vote)> {
    let records = cluster.records().iter();
    let votes = records.filter_map(move |record| Some((record.owner, record.vote_at(slot)?)));
    votes.filter(|(owner, _)| electorate.contains(*owner))
}

/// Returns the value that enough voters accepted in one ballot
///
/// Peers may expect different numbers of others at first, so that only the proposer knows when there are enough.
fn decided(cluster: &Cluster, slot: Slot, electorate: &Electorate) -> Option<Decision> {
    let counts = |vote: &&Accepted| cluster.configuration().is_some() || vote.ballot.proposer == cluster.me();
    let mut accepted: Vec<Decision> = Vec::new();
    for (owner, vote) in votes(cluster, slot, electorate) {
        let Some(vote) = vote.accepted.as_ref().filter(counts) else {
            continue;
        };
        let is_same = |of: &&mut Decision| of.ballot == vote.ballot && of.value == vote.value;
        match accepted.iter_mut().find(is_same) {
            Some(decision) => decision.signatures.push((owner, vote.signature)),
            None => accepted.push(Decision {
                slot,
                ballot: vote.ballot,
                value: vote.value.clone(),
                signatures: vec![(owner, vote.signature)],
            }),
        }
    }
    accepted.sort_by_key(|decision| decision.ballot);
    let is_decided =
        |decision: &Decision| electorate.is_quorum(&decision.signers(), decision.value.removes_expired());
    accepted.into_iter().find(is_decided)
}

/// Returns the value that was accepted in the greatest ballot, of those that this peer finds admissible
fn last_accepted(cluster: &Cluster, slot: Slot, electorate: &Electorate) -> Option<(Ballot, Value)> {
    let accepted =
        votes(cluster, slot, electorate).filter_map(|(owner, vote)| Some((owner, vote.accepted.as_ref()?)));
    let mut accepted: Vec<(Owner, &Accepted)> = accepted.collect();
    // Most voters have accepted the same value, and the test of a first configuration reads all its founders.
    accepted.sort_by_key(|(owner, accepted)| Reverse((accepted.ballot, *owner == cluster.me())));
    accepted
        .dedup_by(|(_, later), (_, earlier)| later.ballot == earlier.ballot && later.value == earlier.value);
    let (_owner, last) = accepted.into_iter().find(|(owner, accepted)| {
        *owner == cluster.me() || admissible::is_admissible(cluster, &accepted.value, electorate)
    })?;
    Some((last.ballot, last.value.clone()))
}

#[cfg(test)]
mod tests;
