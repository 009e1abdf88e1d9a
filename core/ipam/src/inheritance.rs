//! Inheritance of the addresses of a removed owner by its heir.
//!
//! The removed owner may have donated some of its addresses to a peer without the heir receiving that. So the heir's
//! record names the owners that it inherits from, and the heir waits until every other owner's record
//! acknowledges the removal, or the owner has been unreachable for a lease. A peer that acknowledges first
//! announces all donations of the removed owner that it knows of, and accepts no later ones: it passes them on
//! to the heir. Then the heir writes itself into the registers, which also overrides donations that no
//! peer announced.
//!
//! The heir does not wait for an owner that was gone before the removed one: the two have not met since, unless both
//! went on in a partition. Of a [contested](crate::cluster::Cluster::is_contested) owner, it takes only single blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::later;

use crate::allocation::Allocation;
use crate::blocks::{Tier, usable, usable_in};
use crate::cluster::Cluster;
use crate::output::Why;
use crate::owner::Owner;
use crate::range::Span;
use crate::record::{MAX_ACKS, MAX_LISTED_OWNERS, Record};
use crate::register::Piece;

/// Maximum time an heir waits for an owner that has neither addresses nor a vote. A reachable one acknowledges
/// within seconds; an unreachable one may lose a donation that no other peer received, which the addresses in use
/// by its containers show once it is back.
const ACK_TIMEOUT: Duration = Duration::from_secs(600);

/// The number of [`Timers::settle`](crate::Timers::settle) by which two hosts may notice the same failure apart
const NOTICE_TIME: u32 = 3;
/// The part of the free addresses of a contested owner that its heir takes at once
const LAST_RESORT_PART: u64 = 8;
/// The most addresses that it takes at once
const MAX_LAST_RESORT: u64 = 256;
/// The number of contested owners of one heir; it takes over the oldest, so that its record has room for others
const MAX_CONTESTED: usize = MAX_LISTED_OWNERS / 2;

/// This peer as an heir, and as a peer that acknowledges removals to other heirs
#[derive(Debug, Default)]
pub(crate) struct Inheritance {
    /// Removed owners that still have addresses and that this peer is the heir of
    owners: Vec<Owner>,
    /// Removed owners that other heirs, or this peer, inherit from
    acks: Vec<Owner>,
    /// Time at which this peer began to wait for acknowledgements, by removed owner
    waiting_since: BTreeMap<Owner, Instant>,
    /// Time at which the addresses can be taken over, by removed owner that all other owners acknowledged
    take_over_at: BTreeMap<Owner, Instant>,
    /// Owners for which that time is over, and whose addresses are contested
    contested: BTreeSet<Owner>,
    /// Time at which this peer stops waiting for the next owner that does not acknowledge
    ack_timeout: Option<Instant>,
}

impl Inheritance {
    /// Continues with the acknowledgements of the stored record
    pub(crate) fn restored(record: &Record) -> Self {
        Self {
            owners: record.inherits.clone(),
            acks: record.acks.clone(),
            ..Self::default()
        }
    }

    /// Writes the removed owners to this peer's record
    pub(crate) fn report(&self, record: &mut Record) {
        record.inherits.clone_from(&self.owners);
        record.acks.clone_from(&self.acks);
    }

    /// Returns the removed owners that this peer inherits from
    pub(crate) fn owners(&self) -> &[Owner] {
        &self.owners
    }

    /// Forgets all reports: this peer became another owner
    pub(crate) fn handle_renewal(&mut self) {
        self.owners.clear();
        self.acks.clear();
        self.take_over_at.clear();
        self.contested.clear();
    }

    /// Returns when to call [`Inheritance::step`] although nothing changed
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let take_over = self.take_over_at.values().copied();
        take_over.chain(self.ack_timeout).min()
    }

    /// Acknowledges removals, and takes over the addresses of removed owners when all others acknowledged
    pub(crate) fn step(&mut self, cluster: &mut Cluster, now: Instant) {
        self.acknowledge(cluster);
        self.owners = inherited_owners(cluster);
        self.take_over_at.retain(|owner, _| self.owners.contains(owner));
        self.waiting_since.retain(|owner, _| self.owners.contains(owner));
        self.ack_timeout = None;
        // When a contest ends, the owner may have returned with donations that are still on their way.
        self.contested
            .retain(|owner| self.owners.contains(owner) && cluster.is_contested(*owner));
        if !cluster.may_write(now) {
            self.take_over_at.clear();
            self.contested.clear();
        }
        for owner in self.owners.clone() {
            if cluster.may_write(now) && !self.contested.contains(&owner) {
                self.inherit(cluster, owner, now);
            }
        }
        if self.contested.len() > MAX_CONTESTED {
            let absence = |owner: &Owner| cluster.detector().unreachable_for(*owner, now);
            if let Some(oldest) = self.contested.iter().copied().max_by_key(absence) {
                take_over(cluster, oldest, now);
            }
        }
        cluster.set_last_resort(self.contested.iter().copied().collect());
    }

    fn acknowledge(&mut self, cluster: &mut Cluster) {
        let inherited = cluster.records().notable().flat_map(|record| &record.inherits);
        let removed = inherited.filter(|owner| cluster.removed().contains(**owner));
        let removed: BTreeSet<Owner> = removed.copied().collect();
        let acks: Vec<Owner> = removed.into_iter().take(MAX_ACKS).collect();
        let before = std::mem::replace(&mut self.acks, acks);
        let new: BTreeSet<Owner> = self
            .acks
            .iter()
            .filter(|owner| !before.contains(owner))
            .copied()
            .collect();
        // The peer that this peer received a donation from assumes that the removed owner announced it itself.
        for span in donated_by(cluster, &new) {
            cluster.outbox().announce_space(span);
        }
    }

    /// Takes over the addresses of a removed owner, or waits
    fn inherit(&mut self, cluster: &mut Cluster, owner: Owner, now: Instant) {
        let since = *self.waiting_since.entry(owner).or_insert(now);
        let missing = self.missing_acks(cluster, owner, now);
        if !missing.is_empty() {
            self.take_over_at.remove(&owner);
            let timeout = missing
                .iter()
                .filter_map(|other| ack_timeout(cluster, *other))
                .min();
            let until = timeout.map(|timeout| later(since, timeout));
            self.ack_timeout = self.ack_timeout.into_iter().chain(until).min();
            return;
        }
        let settle = cluster.config().timers.settle;
        let take_over_at = self
            .take_over_at
            .entry(owner)
            .or_insert_with(|| later(now, settle));
        if *take_over_at <= now {
            self.take_over_at.remove(&owner);
            match cluster.is_contested(owner) {
                true => _ = self.contested.insert(owner),
                false => take_over(cluster, owner, now),
            }
        }
    }

    /// Returns the owners that may have a donation of the removed one that this peer has not received
    pub(crate) fn missing_acks(&self, cluster: &Cluster, removed: Owner, now: Instant) -> BTreeSet<Owner> {
        let since = self.waiting_since.get(&removed).copied().unwrap_or(now);
        let waited = now.saturating_duration_since(since);
        let has_acknowledged = |owner: Owner| {
            let record = cluster.records().get(owner);
            record.is_some_and(|record| record.acks.contains(&removed))
        };
        let notice_time = cluster.config().timers.settle.saturating_mul(NOTICE_TIME);
        let is_unrelated = |owner: Owner| {
            !cluster.local().is_strict() && cluster.detector().outlasted(removed, owner, notice_time)
        };
        let is_missing = |owner: &Owner| {
            *owner != cluster.me()
                && !is_unrelated(*owner)
                && ack_timeout(cluster, *owner).is_none_or(|timeout| waited < timeout)
                && !cluster.is_dead(*owner)
                && !has_acknowledged(*owner)
                && cluster
                    .config()
                    .lease
                    .is_none_or(|lease| cluster.detector().unreachable_for(*owner, now) < lease)
        };
        cluster.known().iter().copied().filter(is_missing).collect()
    }
}

fn donated_by(cluster: &Cluster, removed: &BTreeSet<Owner>) -> Vec<Span> {
    let is_donated =
        |piece: &Piece| removed.contains(&piece.register.writer) && !removed.contains(&piece.register.owner);
    let donated = cluster.space().pieces().filter(is_donated);
    donated.map(|piece| piece.span).collect()
}

fn inherited_owners(cluster: &Cluster) -> Vec<Owner> {
    if cluster.has_left() {
        return vec![];
    }
    let is_heir = |owner: &Owner| cluster.removed().resolve(*owner) == cluster.me();
    let estates = cluster.estates().iter().copied();
    estates.filter(is_heir).take(MAX_LISTED_OWNERS).collect()
}

/// Returns how long an heir waits for the owner's acknowledgement, if not forever
fn ack_timeout(cluster: &Cluster, owner: Owner) -> Option<Duration> {
    let timeout = (!cluster.has_stake(owner)).then_some(ACK_TIMEOUT);
    timeout.into_iter().chain(cluster.config().lease).min()
}

/// Takes over a small block in a subnet from the contested owner with most free addresses, at the far end of its space
pub(crate) fn take_last_resort(cluster: &mut Cluster, allocation: &Allocation, subnet: Span) -> Option<Span> {
    let estates = cluster.last_resort().iter();
    let estates = estates.map(|owner| allocation.free_in(cluster, *owner, subnet));
    let free = estates.max_by_key(|free| usable(free, subnet))?;
    let wanted = (usable(&free, subnet) / LAST_RESORT_PART).clamp(1, MAX_LAST_RESORT);
    let block = Tier::ALL.into_iter().rev().find_map(|tier| {
        let end = tier.far_end();
        let mut spans = tier.spans(&free, end).into_iter();
        let farthest = spans.find(|span| usable_in(*span, subnet) > 0)?;
        let ends = [wanted, wanted.saturating_add(1)].map(|len| end.of(farthest, len));
        ends.into_iter().find(|block| usable_in(*block, subnet) > 0)
    })?;
    let pieces: Vec<Piece> = cluster.space().within(block).collect();
    for Piece { span, register, .. } in pieces {
        cluster.write(span, register.taken_over_by(cluster.me()), Why::Inherited, true);
    }
    Some(block)
}

fn take_over(cluster: &mut Cluster, removed: Owner, now: Instant) {
    cluster.note_takeover(now);
    let pieces: Vec<Piece> = cluster.space().of_owner(removed, cluster.range()).collect();
    for Piece { span, register, .. } in pieces {
        cluster.write(span, register.taken_over_by(cluster.me()), Why::Inherited, true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::{LEASE, TestCluster, owner};

    /// Three owners, of which number 2 is dead and removed by this peer's operator
    fn removed() -> TestCluster {
        let mut test = TestCluster::seeded(0..3);
        test.reach(0..2);
        test.advance(Duration::from_secs(10));
        test.cluster.remove_without_quorum(&BTreeSet::from([owner(2)]));
        test
    }

    fn step(inheritance: &mut Inheritance, test: &mut TestCluster) -> u64 {
        inheritance.step(&mut test.cluster, test.now);
        test.cluster.space().addresses_of(owner(2))
    }

    #[test]
    fn heir_waits_for_acknowledgement() {
        let mut test = removed();
        let mut inheritance = Inheritance::default();
        assert!(step(&mut inheritance, &mut test) > 0);
        assert_eq!(inheritance.owners(), [owner(2)]);
        test.advance(Duration::from_secs(60));
        assert!(step(&mut inheritance, &mut test) > 0);

        test.receive(1, |record| record.acks = vec![owner(2)]);
        assert!(
            step(&mut inheritance, &mut test) > 0,
            "late donations may be on their way"
        );
        let due = inheritance.poll_timeout().unwrap();
        test.advance(due - test.now);
        assert_eq!(step(&mut inheritance, &mut test), 0);
    }

    #[test]
    fn heir_waits_for_reachable_owner_no_longer_than_lease() {
        let mut test = removed();
        let mut inheritance = Inheritance::default();
        step(&mut inheritance, &mut test);
        assert_eq!(inheritance.poll_timeout(), Some(test.now + LEASE));
    }

    #[test]
    fn acknowledgement_comes_with_donations_of_removed_owner() {
        let mut test = removed();
        let mut pieces = test.cluster.space().pieces();
        let piece = pieces.find(|piece| piece.register.owner == owner(2)).unwrap();
        drop(pieces);
        let address = Span::one(piece.span.first);
        let donated = piece.register.donated_to(owner(1));
        test.cluster.write(address, donated, Why::Given, false);
        test.cluster.outbox().take_spans();

        test.receive(1, |record| record.inherits = vec![owner(2)]);
        let mut inheritance = Inheritance::default();
        step(&mut inheritance, &mut test);
        assert!(test.cluster.outbox().take_spans().contains(&address));
    }
}
