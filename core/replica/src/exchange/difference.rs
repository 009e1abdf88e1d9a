//! Tells a difference between two copies that lasts from one that changes are about to close.
//!
//! On a busy network most comparisons find a difference, but each finds another one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::encoding::short_hash;

/// Time for which the same difference has to return: that of three regular comparisons
const LASTING: Duration = Duration::from_secs(55);

/// Number of missing parts that are followed
const FOLLOWED: usize = 16;

/// The comparisons with one neighbor since the last one without a difference
#[derive(Debug, Default)]
pub(super) struct Difference {
    hashes: Repeats,
    missing: Repeats,
}

/// The findings of the last comparison, each with the time since which all have had it
#[derive(Debug, Default)]
struct Repeats {
    since: BTreeMap<u64, Instant>,
    is_lasting: bool,
}

impl Difference {
    pub(super) fn note_hashes(&mut self, both: [[u8; 32]; 2], now: Instant) {
        self.hashes.note(vec![short_hash(both.as_flattened())], now);
    }

    /// Notes the parts that the neighbor lacks
    pub(super) fn note_missing(&mut self, parts: &[Vec<u8>], now: Instant) {
        self.missing
            .note(parts.iter().map(|part| short_hash(part)).collect(), now);
    }

    pub(super) const fn is_lasting(&self) -> bool {
        self.hashes.is_lasting || self.missing.is_lasting
    }
}

impl Repeats {
    fn note(&mut self, findings: Vec<u64>, now: Instant) {
        self.since.retain(|finding, _since| findings.contains(finding));
        for finding in findings {
            if self.since.len() < FOLLOWED {
                self.since.entry(finding).or_insert(now);
            }
        }
        self.is_lasting = self
            .since
            .values()
            .any(|since| now.saturating_duration_since(*since) >= LASTING);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_part_that_stays_missing_counts_among_changes() {
        for is_stuck in [false, true] {
            let mut difference = Difference::default();
            let start = Instant::now();
            for round in 0..5 {
                let now = start + crate::COMPARE * u32::from(round);
                let parts = [vec![round], vec![9, if is_stuck { 9 } else { round }]];
                difference.note_hashes([[round; 32], [9; 32]], now);
                difference.note_missing(&parts, now);
                assert_eq!(difference.is_lasting(), is_stuck && round >= 2);
            }
        }
    }
}
