//! Rate limits of misses.

mod overload;

use std::collections::BTreeMap;
use std::time::Instant;

use model::{Bucket, Mac, Rate};
use openvswitch_sys::PortNo;

use self::overload::Overload;
use super::macs::Place;

/// Budget of a peer, relative to that of a port; what its host lets one container send must not exhaust it
const PORTS_OF_PEER: f64 = 10.0;

/// Account of a rate limit
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// Frames from a container or a peer
    At(Place),
    /// Frames without a valid origin
    Invalid(PortNo),
    /// Frames from stations that are unknown at their input
    UnknownSources(Place),
    /// Frames to unknown stations
    UnknownDestinations(Place),
    /// Frames to multicast groups without a flow
    Groups(Place),
    /// Reports of packets that policies forbid
    Denials(Place),
    /// Frames too long for their path
    Oversize(Place),
}

/// Token buckets of all accounts
#[derive(Debug)]
pub(super) struct Limits {
    misses: Rate,
    unknown_macs: Rate,
    buckets: BTreeMap<Source, Bucket>,
    overloads: BTreeMap<Source, Overload>,
}

pub(super) fn rate(per_second: u32, burst: u32) -> Rate {
    Rate {
        per_second: f64::from(per_second),
        burst: f64::from(burst),
    }
}

impl Limits {
    pub(super) const fn new(misses: Rate, unknown_macs: Rate) -> Self {
        Self {
            misses,
            unknown_macs,
            buckets: BTreeMap::new(),
            overloads: BTreeMap::new(),
        }
    }

    const fn of(&self, source: Source) -> Rate {
        match source {
            Source::At(_) | Source::Invalid(_) | Source::Oversize(_) => self.misses,
            Source::UnknownSources(Place::Peer(_))
            | Source::UnknownDestinations(Place::Peer(_))
            | Source::Groups(Place::Peer(_)) => Rate {
                per_second: self.unknown_macs.per_second * PORTS_OF_PEER,
                burst: self.unknown_macs.burst * PORTS_OF_PEER,
            },
            Source::UnknownSources(Place::Port(_))
            | Source::UnknownDestinations(Place::Port(_))
            | Source::Groups(Place::Port(_))
            | Source::Denials(_) => self.unknown_macs,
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

    /// Takes a token for an unknown address; above the rate, only an address that has appeared before gets one
    pub(super) fn take_for(&mut self, source: Source, mac: Mac, now: Instant) -> bool {
        let limit = self.of(source);
        let overload = self.overloads.entry(source);
        let overload = overload.or_insert_with(|| Overload::new(limit, now));
        overload.admits(mac, limit, now) && self.take(source, now)
    }

    /// Drops full buckets, which are equivalent to missing ones
    pub(super) fn sweep(&mut self, now: Instant) {
        let mut buckets = std::mem::take(&mut self.buckets);
        buckets.retain(|source, bucket| !bucket.is_full(self.of(*source), now));
        self.buckets = buckets;
        let mut overloads = std::mem::take(&mut self.overloads);
        overloads.retain(|source, overload| !overload.is_over(self.of(*source), now));
        self.overloads = overloads;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn limits(misses: Rate) -> Limits {
        Limits::new(misses, rate(1, 1))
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
