//! Rate limits with a token bucket for each neighbor.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::{Bucket, Rate};

/// Rate limiter with one bucket per neighbor or key `K`, which persists across connections
///
/// A reply is sent in full if the bucket is not empty: its size is known only afterwards. The excess is a
/// debt, which delays the next replies.
#[derive(Debug)]
pub struct RateLimiter<K> {
    rate: Rate,
    /// Maximum time to pay off a debt
    longest: Duration,
    /// Buckets that are not full: a missing one is the same as a full one
    buckets: BTreeMap<K, Bucket>,
}

impl<K: Ord + Copy> RateLimiter<K> {
    /// Creates a limiter whose debts are paid off within `longest`
    pub const fn new(rate: Rate, longest: Duration) -> Self {
        Self {
            rate,
            longest,
            buckets: BTreeMap::new(),
        }
    }

    /// Returns true if the neighbor may get a reply
    pub fn allows(&self, neighbor: K, now: Instant) -> bool {
        let bucket = self.buckets.get(&neighbor);
        bucket.is_none_or(|bucket| !bucket.is_empty(self.rate, now))
    }

    /// Takes `bytes` if the bucket has as many; never succeeds for more than the burst
    pub fn take(&mut self, neighbor: K, bytes: usize, now: Instant) -> bool {
        let bucket = self.buckets.get(&neighbor);
        let level = bucket.map_or(self.rate.burst, |bucket| bucket.level(self.rate, now));
        let may = level >= bytes as f64;
        if may {
            self.charge(neighbor, bytes, now);
        }
        may
    }

    /// Charges a reply of this size
    pub fn charge(&mut self, neighbor: K, bytes: usize, now: Instant) {
        if self.buckets.len() >= MAX_BUCKETS && !self.buckets.contains_key(&neighbor) {
            self.make_room(now);
        }
        let rate = self.rate;
        let bucket = self.buckets.entry(neighbor);
        let bucket = bucket.or_insert_with(|| Bucket::full(rate, now));
        bucket.charge(bytes as f64, rate, self.longest, now);
    }

    /// Returns the time at which the bucket will have so many bytes
    pub fn ready_at(&self, neighbor: K, bytes: usize, now: Instant) -> Instant {
        let bucket = self.buckets.get(&neighbor);
        bucket.map_or(now, |bucket| bucket.ready_at(bytes as f64, self.rate))
    }

    /// Removes full buckets, or else the fullest one
    fn make_room(&mut self, now: Instant) {
        let rate = self.rate;
        self.buckets.retain(|_, bucket| !bucket.is_full(rate, now));
        if self.buckets.len() >= MAX_BUCKETS {
            let levels = self
                .buckets
                .iter()
                .map(|(key, bucket)| (bucket.level(rate, now), *key));
            let fullest = levels.max_by(|(one, _), (other, _)| one.total_cmp(other));
            if let Some((_, key)) = fullest {
                self.buckets.remove(&key);
            }
        }
    }

    /// Returns the number of buckets that are not full
    pub fn bucket_count(&self) -> usize {
        self.buckets.len()
    }
}

/// Maximum wait of a neighbor for its next reply: one may be a whole table or state, of up to 20 MB
pub const MAX_REPLY_DELAY: Duration = Duration::from_secs(10);

/// Maximum number of buckets, as many as a network has peers
pub const MAX_BUCKETS: usize = 4096;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_large_reply_delays_the_next_ones() {
        let (rate, start) = (
            Rate {
                per_second: 1e6,
                burst: 4e6,
            },
            Instant::now(),
        );
        let mut allowances = RateLimiter::new(rate, MAX_REPLY_DELAY);
        assert!(allowances.allows(1, start));
        allowances.charge(1, 1 << 30, start);
        assert!(!allowances.allows(1, start) && allowances.allows(2, start));
        assert!(!allowances.allows(1, start + MAX_REPLY_DELAY));
        let ready = allowances.ready_at(1, 1, start);
        assert!(ready < start + MAX_REPLY_DELAY + Duration::from_millis(10));
        assert!(allowances.allows(1, ready));
    }

    #[test]
    fn keeps_buckets_in_debt_when_full() {
        let (rate, start) = (
            Rate {
                per_second: 1.0,
                burst: 1e6,
            },
            Instant::now(),
        );
        let mut allowances = RateLimiter::new(rate, MAX_REPLY_DELAY);
        allowances.charge(0, 2_000_000, start);
        for key in 1..MAX_BUCKETS + 100 {
            allowances.charge(key, 9, start);
        }
        assert_eq!(allowances.bucket_count(), MAX_BUCKETS);
        assert!(!allowances.allows(0, start));
    }
}
