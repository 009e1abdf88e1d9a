//! Rate limits of misses.

use std::collections::BTreeMap;
use std::time::Instant;

use model::{Bucket, Rate};
use openvswitch_sys::PortNo;

use super::macs::Place;

/// Account of a rate limit
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// Frames from a container or a peer
    At(Place),
    /// Frames without a valid origin
    Invalid(PortNo),
    /// Frames from or to unknown stations
    UnknownMacs(Place),
    /// Frames to multicast groups without a flow
    Groups(Place),
    /// Reports of packets that policies forbid
    Denials(Place),
    /// Frames too long for their path
    Oversize(Place),
    /// All flows installed before their first frame
    Preinstalled,
    /// All flows updated for moved stations
    MovedFlow,
}

/// Token buckets of all accounts
#[derive(Debug)]
pub(super) struct Limits {
    misses: Rate,
    unknown_macs: Rate,
    preinstalls: Rate,
    moved_flows: Rate,
    buckets: BTreeMap<Source, Bucket>,
}

pub(super) fn rate(per_second: u32, burst: u32) -> Rate {
    Rate {
        per_second: f64::from(per_second),
        burst: f64::from(burst),
    }
}

impl Limits {
    pub(super) const fn new(misses: Rate, unknown_macs: Rate, preinstalls: Rate, moved_flows: Rate) -> Self {
        Self {
            misses,
            unknown_macs,
            preinstalls,
            moved_flows,
            buckets: BTreeMap::new(),
        }
    }

    const fn of(&self, source: Source) -> Rate {
        match source {
            Source::UnknownMacs(_) | Source::Groups(_) | Source::Denials(_) => self.unknown_macs,
            Source::Preinstalled => self.preinstalls,
            Source::MovedFlow => self.moved_flows,
            Source::At(_) | Source::Invalid(_) | Source::Oversize(_) => self.misses,
        }
    }

    /// Takes a token; returns false if the limit is exceeded
    pub(super) fn take(&mut self, source: Source, now: Instant) -> bool {
        let limit = self.of(source);
        let bucket = self.buckets.entry(source);
        bucket
            .or_insert_with(|| Bucket::full(limit, now))
            .take(limit, now)
    }

    /// Returns true if a token is available
    pub(super) fn allows(&self, source: Source, now: Instant) -> bool {
        let bucket = self.buckets.get(&source);
        bucket.is_none_or(|bucket| !bucket.is_empty(self.of(source), now))
    }

    /// Drops full buckets, which are equivalent to missing ones
    pub(super) fn sweep(&mut self, now: Instant) {
        let mut buckets = std::mem::take(&mut self.buckets);
        buckets.retain(|source, bucket| !bucket.is_full(self.of(*source), now));
        self.buckets = buckets;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn limits(misses: Rate) -> Limits {
        let one = rate(1, 1);
        Limits::new(misses, one, one, one)
    }

    #[test]
    fn limits_each_source_separately() {
        let mut limits = limits(rate(100, 10));
        let start = Instant::now();
        let [noisy, quiet] = [1, 2].map(|n| Source::At(Place::Port(PortNo(n))));
        let taken = (0..1000).filter(|_| limits.take(noisy, start)).count();
        assert_eq!(taken, 10);
        assert!(limits.take(quiet, start));
        let later = start + Duration::from_millis(50);
        assert_eq!((0..1000).filter(|_| limits.take(noisy, later)).count(), 5);
        limits.sweep(later);
        assert_eq!(
            limits.buckets.len(),
            1,
            "the bucket of the quiet port is full again"
        );
        limits.sweep(later + Duration::from_secs(1));
        assert!(limits.buckets.is_empty());
    }

    #[test]
    fn stopped_clock_adds_no_tokens() {
        let mut limits = limits(rate(100, 1));
        let now = Instant::now();
        let source = Source::Invalid(PortNo(1));
        assert!(limits.take(source, now + Duration::from_secs(1)));
        assert!(!limits.take(source, now));
        assert!(!limits.take(source, now + Duration::from_secs(1)));
    }
}
