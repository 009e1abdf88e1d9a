//! The connections that policies have forbidden, for events and metrics.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use api::{Attempt, Denial, PolicyMode, PortProtocol};
use model::{Bucket, Rate};
use policy::World;

use super::{Policies, lock};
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
    latest: VecDeque<Denial>,
    bucket: Option<Bucket>,
    /// By protocol and port; no port stands for all further ones
    counts: BTreeMap<(PortProtocol, Option<u16>), u64>,
}

impl Policies {
    /// Returns the latest events, the oldest first
    pub(crate) fn denials(&self) -> Vec<Denial> {
        lock(&self.0.denials).latest.iter().cloned().collect()
    }

    /// Returns the number of reported packets by protocol and port
    pub(crate) fn blocked(&self) -> BTreeMap<(PortProtocol, Option<u16>), u64> {
        lock(&self.0.denials).counts.clone()
    }

    pub(super) fn record_denial(&self, attempt: Attempt) {
        self.record_denial_in(attempt, &self.in_force().world);
    }

    pub(super) fn record_denial_in(&self, attempt: Attempt, world: &World) {
        let (mut denials, now, unix_ms) = (lock(&self.0.denials), Instant::now(), unix_ms());
        if let Some(protocol) = PortProtocol::of(attempt.protocol) {
            let has_room =
                denials.counts.len() < PORTS || denials.counts.contains_key(&(protocol, Some(attempt.port)));
            *denials
                .counts
                .entry((protocol, has_room.then_some(attempt.port)))
                .or_default() += 1;
        }
        let mut recent = denials
            .latest
            .iter()
            .rev()
            .take_while(|it| it.unix_ms.abs_diff(unix_ms) < QUIET);
        if recent.any(|it| it.verdict.attempt == attempt)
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
                .map_or(unix_ms, |last| unix_ms.max(last.unix_ms + 1)),
            dropped: self.0.parts.mode == PolicyMode::Enforce,
            verdict: world.judge(attempt),
        };
        if denials.latest.len() == KEPT {
            denials.latest.pop_front();
        }
        denials.latest.push_back(denial);
    }
}
