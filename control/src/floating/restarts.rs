//! Routers that have announced a restart, during which they forward nothing.
//!
//! A takeover would end the connections that a single router keeps, so the standbys wait for such a router.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::PeerName;

/// For each router, the last number of its restarts, and the end of the wait for it
#[derive(Debug, Default)]
pub(super) struct Restarts(BTreeMap<PeerName, (u64, Option<Instant>)>);

impl Restarts {
    /// Takes the present numbers; a router is awaited for some time after its number has grown
    pub(super) fn follow(&mut self, numbers: BTreeMap<PeerName, u64>, wait: Duration, now: Instant) {
        let entry = |(router, number)| {
            let end = match self.0.get(&router) {
                Some((last, _end)) if *last < number => Some(now + wait),
                Some((_last, end)) => end.filter(|end| now < *end),
                None => None,
            };
            (router, (number, end))
        };
        self.0 = numbers.into_iter().map(entry).collect();
    }

    pub(super) fn awaits(&self, router: PeerName) -> bool {
        self.0.get(&router).is_some_and(|(_number, end)| end.is_some())
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.values().filter_map(|(_number, end)| *end).min()
    }
}
