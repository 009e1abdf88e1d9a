//! Requests to other owners for addresses that this peer lacks: one owner at a time, until one donates.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use model::{PeerName, later};
use rand::RngExt;

use super::{Allocation, Wanted};
use crate::cluster::Cluster;
use crate::owner::Owner;
use crate::range::Span;
use crate::record::{MAX_TRANSFER_REQUESTS, TransferRefusal, TransferRequest};
use crate::register::Piece;
use crate::status::Waits;

/// The number of times that the wait between two rounds doubles
const MAX_DOUBLINGS: u32 = 4;

/// The search for a donor
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The owner that received the request, and the number of the request
    requested: Option<(Owner, u64)>,
    /// Requests that were refused: they stand, so that the owner donates as soon as it can
    refused: Vec<(Owner, u64)>,
    /// Time to send the request to another owner, or to all again
    retry_at: Option<Instant>,
    /// The number of times that all owners received the request
    rounds: u32,
    /// The peer with a container that has the address
    used_by: Option<PeerName>,
}

impl Search {
    pub(super) fn requested_from(&self) -> Option<Owner> {
        self.requested.map(|(owner, _)| owner)
    }

    pub(super) const fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    pub(super) const fn used_by(&self) -> Option<PeerName> {
        self.used_by
    }

    /// Returns true if no owner is left to ask
    pub(super) const fn is_in_vain(&self) -> bool {
        self.requested.is_none() && self.rounds > 0
    }

    fn has_refused(&self, owner: Owner) -> bool {
        self.refused.iter().any(|(refused, _)| *refused == owner)
    }

    /// Reads the refusal of the last request, if there is one
    fn read_answer(&mut self, cluster: &mut Cluster, exact: bool) {
        let Some((donor, number)) = self.requested else {
            return;
        };
        let is_answer =
            |refusal: &&TransferRefusal| refusal.requester == cluster.me() && refusal.number == number;
        let record = cluster.records().get(donor);
        let refused = record.and_then(|record| record.refusals.iter().find(is_answer));
        if let Some(refused) = refused {
            if refused.in_use && exact {
                self.used_by = Some(donor.name);
                cluster.outbox().mark_changed();
            }
            self.refused.push((donor, number));
        } else if cluster.reaches(donor) && !cluster.is_dead(donor) {
            return;
        }
        self.requested = None;
        self.retry_at = None;
    }

    /// Asks another owner, if there is one and it is time
    fn ask_next(&mut self, cluster: &mut Cluster, wanted: Wanted, last_number: &mut u64, now: Instant) {
        if self.retry_at.is_some_and(|at| at <= now) {
            if self.requested.take().is_none() {
                self.refused.clear();
            }
            self.retry_at = None;
        }
        if self.requested.is_some() {
            return;
        }
        let donor = self.choose_donor(cluster, wanted);
        if donor.is_none() && self.retry_at.is_some() {
            return;
        }
        let retry = cluster.config().timers.retry;
        let wait = if let Some(donor) = donor {
            *last_number = last_number.saturating_add(1);
            self.requested = Some((donor, *last_number));
            retry
        } else {
            self.rounds = self.rounds.saturating_add(1).min(MAX_DOUBLINGS);
            retry.saturating_mul(1 << self.rounds.saturating_sub(1))
        };
        self.retry_at = Some(later(now, wait));
    }

    /// Returns a random owner that may donate, weighted by the number of its addresses
    fn choose_donor(&self, cluster: &mut Cluster, Wanted { span, exact }: Wanted) -> Option<Owner> {
        let has_free = |owner| cluster.records().get(owner).is_some_and(|record| record.has_free);
        let may_donate = |owner: &Owner| {
            *owner != cluster.me()
                && !self.has_refused(*owner)
                && !cluster.is_dead(*owner)
                && cluster.reaches(*owner)
                && (exact || has_free(*owner))
        };
        let owners = owners_of(cluster, span).into_iter();
        let owners: Vec<(Owner, u64)> = owners.filter(|(owner, _)| may_donate(owner)).collect();
        let total: u64 = owners.iter().map(|(_, count)| count).sum();
        if total == 0 {
            return None;
        }
        let mut at = cluster.rng().random_range(0..total);
        for (owner, count) in owners {
            match at.checked_sub(count) {
                Some(rest) => at = rest,
                None => return Some(owner),
            }
        }
        None
    }
}

impl Allocation {
    /// Goes on with the searches for these addresses, and ends all others
    pub(super) fn search(&mut self, cluster: &mut Cluster, lacking: &BTreeSet<Wanted>, now: Instant) {
        self.searches.retain(|wanted, _| lacking.contains(wanted));
        for wanted in lacking {
            if self.searches.len() < MAX_TRANSFER_REQUESTS {
                self.searches.entry(*wanted).or_default();
            }
        }
        let each = MAX_TRANSFER_REQUESTS
            .checked_div(self.searches.len())
            .unwrap_or(MAX_TRANSFER_REQUESTS);
        self.transfers.clear();
        for (wanted, search) in &mut self.searches {
            search.read_answer(cluster, wanted.exact);
            search.ask_next(cluster, *wanted, &mut self.last_number, now);
            let requests = search.requested.iter().chain(search.refused.iter().rev());
            self.transfers
                .extend(requests.take(each).map(|(donor, number)| TransferRequest {
                    number: *number,
                    donor: *donor,
                    span: wanted.span,
                    exact: wanted.exact,
                }));
        }
        let in_vain = self
            .searches
            .iter()
            .filter(|(wanted, search)| !wanted.exact && search.is_in_vain());
        let spans: Vec<Span> = in_vain.map(|(wanted, _)| wanted.span).collect();
        for span in spans {
            if !self.dormant.is_empty() && waits_without_donor(cluster, span) == Waits::Full {
                self.yield_one(cluster, span);
            }
        }
    }
}

/// Returns the reason for which a request waits without a donor
pub(super) fn waits_without_donor(cluster: &Cluster, span: Span) -> Waits {
    let is_unreachable = |owner: &&Owner| **owner != cluster.me() && !cluster.reaches(**owner);
    let owners = owners_of(cluster, span);
    let unreachable: BTreeSet<PeerName> = owners
        .keys()
        .filter(is_unreachable)
        .map(|owner| owner.name)
        .collect();
    let is_inherited = |piece: &Piece| cluster.removed().contains(piece.register.owner);
    if !unreachable.is_empty() {
        Waits::Unreachable(unreachable.into_iter().collect())
    } else if cluster.space().within(span).any(|piece| is_inherited(&piece)) {
        Waits::Inheritance
    } else {
        Waits::Full
    }
}

/// Returns the number of addresses of each owner in a span, heirs in place of removed owners
fn owners_of(cluster: &Cluster, span: Span) -> BTreeMap<Owner, u64> {
    let mut owners = BTreeMap::new();
    for piece in cluster.space().within(span) {
        let owner = cluster.removed().resolve(piece.register.owner);
        let count: &mut u64 = owners.entry(owner).or_default();
        *count = count.saturating_add(piece.span.len());
    }
    owners
}
