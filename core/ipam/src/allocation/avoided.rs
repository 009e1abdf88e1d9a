//! Ranges from which users choose addresses, and which automatic allocation therefore uses last.

use std::time::Instant;

use ipnetwork::Ipv4Network;
use model::later;

use super::request::Request;
use super::{Allocation, Wanted};
use crate::blocks::{Free, next_address};
use crate::cluster::Cluster;
use crate::range::Span;
use crate::record::Need;
use crate::subnets::outside_narrower;

/// The best way to an automatic address
pub(super) enum Choice {
    Own(u32),
    /// Another owner has to donate first
    Ask(Wanted),
}

impl Allocation {
    /// Chooses an address for a container among the host addresses of a subnet
    pub(super) fn choose(
        &mut self,
        cluster: &mut Cluster,
        request: &mut Request,
        subnet: Ipv4Network,
        hosts: Span,
        now: Instant,
    ) -> Choice {
        let whole = Span::of(subnet);
        let free = self.free_in(cluster, cluster.me(), whole);
        // A range that covers the whole subnet leaves nothing to prefer, and is ignored.
        let gaps = outside_narrower(hosts, whole, &self.avoided);
        if let Some(address) = next_address(&within(&free, &gaps)) {
            return Choice::Own(address);
        }
        if gaps != [hosts] {
            if let Some(kept) = gaps.iter().find_map(|gap| self.yield_one(cluster, *gap)) {
                return Choice::Own(kept.first);
            }
            // Other owners may have nothing to spare, so a container waits for them only briefly.
            if !request.has_stopped_avoiding
                && let Some(gap) = largest_of_others(cluster, &gaps)
            {
                let deadline = later(now, cluster.config().timers.settle);
                request.avoids_until.get_or_insert(deadline);
                // A donor takes the ends of a span for the network and broadcast addresses, and keeps them.
                let span = Span {
                    first: gap.first.saturating_sub(1),
                    last: gap.last.saturating_add(1),
                };
                return Choice::Ask(Wanted {
                    is_optional: true,
                    ..Wanted::some(Need::Container, span)
                });
            }
        }
        match next_address(&within(&free, &[hosts])) {
            Some(address) => Choice::Own(address),
            None => Choice::Ask(Wanted::some(Need::Container, whole)),
        }
    }
}

/// Returns the parts of the free addresses that lie in these spans; both lists ascend
fn within(free: &[Free], spans: &[Span]) -> Vec<Free> {
    let mut parts = Vec::new();
    for free in free {
        let first = spans.partition_point(|span| span.last < free.span.first);
        let met = spans.iter().skip(first).map_while(|span| span.meet(free.span));
        parts.extend(met.map(|span| Free { span, ..*free }));
    }
    parts
}

/// Returns the span in which other reachable owners have the most addresses, if they have any
fn largest_of_others(cluster: &Cluster, spans: &[Span]) -> Option<Span> {
    let count = |span: &Span| -> u64 {
        let of_others = cluster.space().within(*span).filter(|piece| {
            let owner = piece.register.owner;
            owner != cluster.me() && cluster.reaches(owner)
        });
        of_others.map(|piece| piece.span.len()).sum()
    };
    spans
        .iter()
        .copied()
        .max_by_key(count)
        .filter(|span| count(span) > 0)
}
