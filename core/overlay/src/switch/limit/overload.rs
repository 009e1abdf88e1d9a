//! Tells stations from invented addresses, while an account gets more unknown addresses than its rate allows.
//!
//! An admitted address costs flows on all hosts. A real station tries again, and an invented address appears once. So
//! a flood gets no tokens, and the stations beside it get all of them.

use std::time::{Duration, Instant};

use model::{Bucket, Mac, Rate, later};

/// Time for which an account counts as overloaded after it has exceeded its rate
const LASTS: Duration = Duration::from_secs(1);
/// Bits of the number of a slot; of 4,096 slots, most outlast a second beside 2,000 invented addresses a second
const SLOT_BITS: u32 = 12;
/// 2^64 divided by the golden ratio, which spreads consecutive addresses
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// The unknown addresses that one account has been offered
#[derive(Debug)]
pub(super) struct Overload {
    /// Takes a token for each offer, whether that is admitted or not
    offers: Bucket,
    until: Instant,
    /// The last refused address of each slot; empty before the first overload
    refused: Vec<Mac>,
}

impl Overload {
    pub(super) const fn new(limit: Rate, now: Instant) -> Self {
        Self {
            offers: Bucket::full(limit, now),
            until: now,
            refused: Vec::new(),
        }
    }

    /// Returns false for the first frame of an address during an overload
    pub(super) fn admits(&mut self, mac: Mac, limit: Rate, now: Instant) -> bool {
        if !self.offers.take(limit, now) {
            self.until = later(now, LASTS);
        }
        if now >= self.until {
            return true;
        }
        self.refused.resize(1 << SLOT_BITS, Mac::ZERO);
        let slot = mac.to_bits().wrapping_mul(SPREAD) >> (u64::BITS - SLOT_BITS);
        std::mem::replace(&mut self.refused[slot as usize], mac) == mac
    }

    /// Returns true if a new value would behave like this one
    pub(super) fn is_over(&self, limit: Rate, now: Instant) -> bool {
        now >= self.until && self.offers.is_full(limit, now)
    }
}
