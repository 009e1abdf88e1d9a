//! The connections that policies have forbidden, for events and metrics.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use api::{Denial, DualStackDenial, PolicyMode, PortProtocol};
use model::{Bucket, Rate};
use policy::Opening;

use super::{InForce, Policies, lock};
use crate::driver::control_task::unix_ms;

/// Rate of new events
pub(super) const EVENTS: Rate = Rate {
    per_second: 10.0,
    burst: 50.0,
};
/// Number of events that are kept
pub(super) const KEPT: usize = 256;
/// Time in which a connection gets no second event, in milliseconds
const QUIET: u64 = 10_000;
/// Number of ports with a counter of their own
const PORTS: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Denials {
    latest: VecDeque<(Opening, Denial)>,
    bucket: Option<Bucket>,
    /// By protocol and port; no port stands for all further ones
    counts: BTreeMap<(PortProtocol, Option<u16>), u64>,
}

impl Policies {
    /// Returns the latest events, the oldest first
    pub(crate) fn denials(&self) -> Vec<DualStackDenial> {
        let with_ends =
            |(opening, denial): &(Opening, Denial)| DualStackDenial::new(denial.clone(), opening.ipv6_ends());
        lock(&self.0.denials).latest.iter().map(with_ends).collect()
    }

    /// Returns the number of reported packets by protocol and port
    pub(crate) fn blocked(&self) -> BTreeMap<(PortProtocol, Option<u16>), u64> {
        lock(&self.0.denials).counts.clone()
    }

    pub(super) fn record_denial(&self, opening: Opening) {
        self.record_denial_in(opening, &self.in_force());
    }

    pub(super) fn record_denial_in(&self, opening: Opening, in_force: &InForce) {
        let (protocol, port) = opening.service();
        let (mut denials, now, unix_ms) = (lock(&self.0.denials), Instant::now(), unix_ms());
        if let Some(protocol) = PortProtocol::of(protocol) {
            let has_room =
                denials.counts.len() < PORTS || denials.counts.contains_key(&(protocol, Some(port)));
            *denials
                .counts
                .entry((protocol, has_room.then_some(port)))
                .or_default() += 1;
        }
        let mut recent = denials
            .latest
            .iter()
            .rev()
            .take_while(|(_opening, denial)| denial.unix_ms.abs_diff(unix_ms) < QUIET);
        if recent.any(|(known, _denial)| *known == opening)
            || !denials
                .bucket
                .get_or_insert_with(|| Bucket::full(EVENTS, now))
                .take(EVENTS, now)
        {
            return;
        }
        let denial = Denial {
            unix_ms: denials
                .latest
                .back()
                .map_or(unix_ms, |(_opening, last)| unix_ms.max(last.unix_ms + 1)),
            dropped: self.0.parts.mode == PolicyMode::Enforce,
            verdict: in_force.judge(opening),
        };
        if denials.latest.len() == KEPT {
            denials.latest.pop_front();
        }
        denials.latest.push_back((opening, denial));
    }
}
