//! Detects whether the kernel of a neighbor forwards frames, with or without its weaved.
//!
//! A flow of the neighbor returns echoes ([`overlay::ECHO`]). Echoes are rare while the neighbor responds, which
//! keeps this flow installed, and follow the heartbeat interval while the neighbor itself is silent.

use std::sync::Arc;
use std::time::{Duration, Instant};

use model::PathKind;
use path::heartbeat::{Heartbeat, HeartbeatFields, HeartbeatSealer};
use rand::CryptoRng;
use zeroize::Zeroizing;

use super::heartbeat_filter::HeartbeatFilter;

/// Echoes to one neighbor
pub(super) struct Echoes {
    /// Its key is known only to this host, so that only echoes from here count
    sealer: HeartbeatSealer,
    filter: Arc<HeartbeatFilter>,
    interval: Duration,
    /// Minimum interval on a host that lacks CPU time
    pub(super) pace: Duration,
    is_silent: bool,
    next: Instant,
    returned: Option<Instant>,
}

impl Echoes {
    pub(super) fn new(interval: Duration, rng: &mut dyn CryptoRng, now: Instant) -> Self {
        let mut key = Zeroizing::new([0; 32]);
        rng.fill_bytes(&mut *key);
        let filter = HeartbeatFilter::new(PathKind::Fastdp);
        filter.set_key(key.clone());
        Self {
            sealer: HeartbeatSealer::new(key, PathKind::Fastdp),
            filter: Arc::new(filter),
            interval,
            pace: Duration::ZERO,
            is_silent: false,
            next: now + interval,
            returned: None,
        }
    }

    /// Returns the filter for returned echoes
    pub(super) const fn filter(&self) -> &Arc<HeartbeatFilter> {
        &self.filter
    }

    /// Changes the interval for a silent neighbor, or for one that responds
    pub(super) fn set_silent(&mut self, is_silent: bool, now: Instant) {
        if is_silent && !self.is_silent {
            self.next = now;
            // An echo from before the silence proves nothing.
            self.returned = None;
        }
        self.is_silent = is_silent;
    }

    /// Returns the interval for a silent neighbor
    pub(super) fn interval(&self) -> Duration {
        self.interval.max(self.pace)
    }

    /// Handles a returned echo
    pub(super) const fn handle_echo(&mut self, now: Instant) {
        self.returned = Some(now);
    }

    /// Returns true if the neighbor's kernel forwarded frames recently
    pub(super) fn are_returned(&self, now: Instant) -> bool {
        let recently = |at| now.saturating_duration_since(at) < self.interval() * MISSED;
        self.returned.is_some_and(recently)
    }

    pub(super) const fn timeout(&self) -> Instant {
        self.next
    }

    /// Returns the body of an echo to send, if one is due
    pub(super) fn poll(&mut self, now: Instant) -> Option<[u8; Heartbeat::LEN]> {
        if now < self.next {
            return None;
        }
        self.next = now
            + if self.is_silent {
                self.interval()
            } else {
                KEEPALIVE
            };
        let unused = HeartbeatFields {
            id: 0,
            sequence: 0,
            size: 0,
        };
        self.sealer.seal(Heartbeat::Ping(unused))
    }
}

/// Interval of echoes to a neighbor that responds; the neighbor deletes flows that are idle for 5 min
pub(super) const KEEPALIVE: Duration = Duration::from_secs(60);
/// Number of intervals without an echo after which the neighbor's kernel counts as stopped
const MISSED: u32 = 4;
