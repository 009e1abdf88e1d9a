//! Neighbors whose statements this peer goes on rejecting: their view of the addresses is another one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::{PeerName, later};

use super::Cluster;
use crate::output::Output;
use crate::rejection::Rejection;

/// Interval of the comparisons that show whether a rejection repeats
const RECHECK: Duration = Duration::from_secs(3);
/// Time without a rejection after which the views count as equal
const ENDS_AFTER: Duration = Duration::from_secs(10);
/// Time after which a rejection is for good; views that can be merged are merged sooner
const LASTING: Duration = Duration::from_secs(20);

/// The neighbors with recent rejections
#[derive(Debug, Default)]
pub(super) struct Disagreements {
    by_neighbor: BTreeMap<PeerName, Disagreement>,
    /// The last rejection since [`Cluster::blame`]
    latest: Option<Rejection>,
    recheck_at: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
struct Disagreement {
    since: Instant,
    last_at: Instant,
    why: Rejection,
}

impl Disagreements {
    pub(super) const fn poll_timeout(&self) -> Option<Instant> {
        self.recheck_at
    }

    pub(super) const fn note(&mut self, why: Rejection) {
        self.latest = Some(why);
    }
}

impl Cluster {
    /// Notes the neighbor whose part was merged last, if anything of it was rejected
    pub(crate) fn blame(&mut self, neighbor: PeerName, now: Instant) {
        let disagreements = &mut self.disagreements;
        let Some(why) = disagreements.latest.take() else {
            return;
        };
        let known = disagreements.by_neighbor.get(&neighbor);
        let disagreement = Disagreement {
            since: known.map_or(now, |known| known.since),
            last_at: now,
            why,
        };
        disagreements.by_neighbor.insert(neighbor, disagreement);
        disagreements
            .recheck_at
            .get_or_insert_with(|| later(now, RECHECK));
    }

    /// Requests another comparison while any neighbor disagrees
    pub(crate) fn review_disagreements(&mut self, now: Instant) {
        let disagreements = &mut self.disagreements;
        disagreements.latest = None;
        if disagreements.recheck_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        let by_neighbor = &mut disagreements.by_neighbor;
        by_neighbor.retain(|_neighbor, known| now < later(known.last_at, ENDS_AFTER));
        if !by_neighbor.is_empty() {
            disagreements.recheck_at = Some(later(now, RECHECK));
            self.outbox.push(Output::Compare);
        }
    }

    /// Returns the neighbors whose statements are rejected for good, each with the last reason
    pub(crate) fn lasting_disagreements(&self) -> impl Iterator<Item = (PeerName, Rejection)> {
        let all = self.disagreements.by_neighbor.iter();
        let lasting = all.filter(|(_neighbor, known)| later(known.since, LASTING) <= known.last_at);
        lasting.map(|(neighbor, known)| (*neighbor, known.why))
    }
}
