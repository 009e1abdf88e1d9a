//! The status for operators.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use ipnetwork::Ipv4Network;
use model::PeerName;

use super::Ipam;
use crate::MAX_OWNERS;
use crate::config::Init;
use crate::electorate::Electorate;
use crate::owner::Owner;
use crate::ownership::{MAX_PIECES, MAX_SUPERSEDED, MAX_UNPROVEN};
use crate::peers::MAX_RECORD_BYTES;
use crate::range::Span;
use crate::rejection::Rejection;
use crate::status::{
    Budget, Conflict, Contest, Entry, Inheriting, OwnerStatus, Pending, Phase, Status, Supply, Waits,
};
use crate::wire::{MAX_DECISIONS, MAX_REMOVED};

impl Ipam {
    /// Returns the number of rejected statements of peers by reason
    pub fn rejections(&self) -> impl Iterator<Item = (Rejection, u64)> {
        self.cluster
            .rejections()
            .iter()
            .map(|(reason, count)| (*reason, *count))
    }

    /// Returns the number that identifies this allocation on all its hosts; none before it has begun
    pub fn lineage(&self) -> Option<u64> {
        self.cluster
            .configuration()
            .map(|configuration| configuration.slot.lineage.0)
    }

    /// Returns the status for operators
    pub fn status(&self, now: Instant) -> Status {
        let pending = self.allocation.pending();
        Status {
            range: self.cluster.config().range,
            owner: self.cluster.me(),
            phase: self.phase(&pending, now),
            owners: self.owners(),
            active: self.allocation.active_within(self.cluster.range()),
            pending,
            lineage: self.lineage(),
            index: self
                .cluster
                .configuration()
                .map_or(0, |configuration| configuration.slot.index),
            voters: self
                .cluster
                .configuration()
                .iter()
                .flat_map(|configuration| configuration.voters.iter().copied())
                .collect(),
            inheriting: self.inheriting(now),
            entries: self.entries(),
            conflicts: self.allocation.conflicts(),
            budgets: self.budgets(),
            other_ranges: self.other_ranges().collect(),
        }
    }

    /// Returns the unreachable peers that vote, if the others are too few to keep the leases of all owners
    pub fn missing_voters(&self) -> Vec<PeerName> {
        if !self.cluster.needs_voters() || self.cluster.can_decide() {
            return vec![];
        }
        let unreachable = self.cluster.unreachable_voters().into_iter();
        unreachable
            .map(|owner| owner.name)
            .filter(|peer| !self.has_other_range(*peer))
            .collect()
    }

    /// Returns true for a reachable peer whose record is missing only because of its range
    fn has_other_range(&self, peer: PeerName) -> bool {
        self.other_ranges.contains_key(&peer) && self.cluster.detector().reaches(peer)
    }

    /// Returns the supply of addresses in the default subnet; none before the first configuration
    pub fn supply(&self) -> Option<Supply> {
        self.supply_in(self.cluster.local().default_subnet().network()?)
    }

    /// Returns the supply of addresses in a subnet; none before the first configuration, and outside the range
    pub fn supply_in(&self, subnet: Ipv4Network) -> Option<Supply> {
        let subnet = Span::of(subnet);
        let allocates = self.cluster.configuration().is_some() && !self.cluster.has_left();
        (allocates && self.cluster.range().covers(subnet))
            .then(|| self.allocation.supply(&self.cluster, subnet))
    }

    /// Returns the subnets of this host's networks and containers that are narrower than the range
    pub fn own_subnets(&self) -> BTreeSet<Ipv4Network> {
        let all = self
            .allocation
            .networks
            .iter()
            .flatten()
            .chain(self.allocation.subnets.own());
        all.copied().filter(|subnet| subnet.prefix() <= 30).collect()
    }

    /// Returns true if the mesh reaches a peer, but it has left a request unanswered for seconds
    pub fn is_silent(&self, peer: PeerName) -> bool {
        self.allocation.silent_owners().any(|owner| owner.name == peer)
    }

    /// Returns the conflicts in which the other host is reachable and owns the address
    pub fn lost_addresses(&self) -> impl Iterator<Item = Conflict> {
        self.conflicts().into_iter().filter(|conflict| {
            let register = self.cluster.space().get(conflict.address.into());
            register.is_some_and(|register| {
                register.owner.name == conflict.peer && self.cluster.reaches(register.owner)
            })
        })
    }

    /// Returns the reason for which an address that a user has chosen is refused although no container is known there
    pub fn contest(&self, address: Ipv4Addr, now: Instant) -> Option<Contest> {
        self.cluster.contest(address.into(), now)
    }

    /// Returns the peers that were removed by their lease and may still run, each with its number of addresses
    pub fn contested(&self) -> Vec<(PeerName, u64)> {
        let estates = self.cluster.estates().iter();
        let contested = estates.filter(|owner| self.cluster.is_contested(**owner));
        let addresses = |owner: &Owner| (owner.name, self.cluster.space().addresses_of(*owner));
        contested.map(addresses).collect()
    }

    /// Returns the reachable peers that run with another lease, each with that lease
    pub fn other_leases(&self) -> Vec<(PeerName, Option<Duration>)> {
        let milliseconds = |lease: Option<Duration>| lease.map(|lease| lease.as_millis());
        let own = milliseconds(self.cluster.config().lease);
        let records = self.cluster.records().iter();
        let reachable = records.filter(|record| self.cluster.reaches(record.owner));
        let leases = reachable.filter_map(|record| Some((record.owner.name, record.notes()?.lease)));
        leases
            .filter(|(_peer, lease)| milliseconds(*lease) != own)
            .collect()
    }

    /// Returns the neighbors whose statements this peer has rejected again and again, each with the last reason
    pub fn disagreements(&self) -> impl Iterator<Item = (PeerName, Rejection)> {
        self.cluster.lasting_disagreements()
    }

    /// Returns the addresses that containers of this host and of another one have
    pub fn conflicts(&self) -> Vec<Conflict> {
        self.allocation.conflicts()
    }

    /// Returns the range that addresses are allocated from
    pub const fn range(&self) -> Ipv4Network {
        self.cluster.config().range
    }

    /// Returns the reachable peers that allocate from another range
    pub fn other_ranges(&self) -> impl Iterator<Item = (PeerName, Ipv4Network)> {
        let others = self.other_ranges.iter().map(|(peer, range)| (*peer, *range));
        others.filter(|(peer, _)| self.cluster.detector().reaches(*peer))
    }

    fn budgets(&self) -> Vec<Budget> {
        let (membership, ownership) = (self.cluster.membership(), self.cluster.ownership());
        let budget = |name, used, most| Budget { name, used, most };
        vec![
            budget("records", self.cluster.records().len(), MAX_OWNERS),
            budget("record_bytes", self.cluster.records().bytes(), MAX_RECORD_BYTES),
            budget("pieces", self.cluster.space().len(), MAX_PIECES),
            budget("links", ownership.superseded().len(), MAX_SUPERSEDED),
            budget("gone", self.cluster.removed().len(), MAX_REMOVED),
            budget("decisions", membership.decisions().len(), MAX_DECISIONS),
            budget("words", membership.forced_removals().count(), MAX_DECISIONS),
            budget("untitled", ownership.unproven().len(), MAX_UNPROVEN),
        ]
    }

    fn phase(&self, pending: &[Pending], now: Instant) -> Phase {
        if self.cluster.has_left() {
            return Phase::Left;
        }
        if self.cluster.configuration().is_none() {
            return self.phase_before_first();
        }
        if let Some(since) = self
            .lease
            .fenced_for(now)
            .filter(|_| self.cluster.is_suspended(now))
        {
            return Phase::Fenced { since };
        }
        if pending
            .iter()
            .any(|pending| matches!(pending.waits, Waits::Unreachable(_)))
        {
            Phase::AllUnreachable
        } else if pending.is_empty() {
            Phase::Ready
        } else {
            Phase::Waiting
        }
    }

    fn phase_before_first(&self) -> Phase {
        let called = self.cluster.records().iter().any(|record| record.requests_start);
        match self.cluster.electorate() {
            Electorate::First { electors, quorum } if called => {
                let abstains = self.cluster.local().is_elector() && self.abstention().is_some();
                let known = electors.len().saturating_add(abstains.into());
                if abstains || known < quorum || !matches!(self.cluster.config().init, Init::Consensus { .. })
                {
                    Phase::AwaitingConsensus { quorum, known }
                } else {
                    Phase::Priming
                }
            }
            Electorate::First { .. } | Electorate::Next { .. } => Phase::Idle,
        }
    }

    fn owners(&self) -> Vec<OwnerStatus> {
        let status = |(owner, addresses): (&Owner, &u64)| OwnerStatus {
            owner: *owner,
            addresses: *addresses,
            reachable: *owner == self.cluster.me()
                || self.cluster.reaches(*owner)
                || self.has_other_range(owner.name),
        };
        let mut holdings: BTreeMap<Owner, u64> = BTreeMap::new();
        for (owner, addresses) in self.cluster.space().holdings() {
            let holder = match self.cluster.is_contested(*owner) {
                true => self.cluster.removed().resolve(*owner),
                false => *owner,
            };
            let sum = holdings.entry(holder).or_default();
            *sum = sum.saturating_add(*addresses);
        }
        let mut owners: Vec<OwnerStatus> = holdings.iter().map(status).collect();
        owners.sort_by_key(|status| (status.owner != self.cluster.me(), status.owner));
        owners
    }

    fn inheriting(&self, now: Instant) -> Vec<Inheriting> {
        let inheriting = self.cluster.estates().iter().map(|owner| {
            let owner = *owner;
            let heir = self.cluster.removed().resolve(owner);
            let unheard = if heir == self.cluster.me() && !self.cluster.last_resort().contains(&owner) {
                self.inheritance.missing_acks(&self.cluster, owner, now)
            } else {
                BTreeSet::new()
            };
            Inheriting {
                owner,
                heir,
                unheard: unheard.into_iter().map(|owner| owner.name).collect(),
            }
        });
        inheriting.collect()
    }

    fn entries(&self) -> Vec<Entry> {
        let entries = self.cluster.space().pieces().map(|piece| Entry {
            first: Ipv4Addr::from(piece.span.first),
            last: Ipv4Addr::from(piece.span.last),
            owner: self.cluster.removed().resolve(piece.register.owner),
            epoch: piece.register.epoch,
            version: piece.register.version,
        });
        entries.collect()
    }
}
