//! Share of lost pings on a path that is up.
//!
//! A ping counts as lost only after a later one of at least its size got a reply, and only until its own reply arrives.
//! So neither a stalled host, nor an outage, nor a smaller MTU counts as loss.

use std::collections::VecDeque;

/// Pings that were lost on the way there or back
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loss {
    /// Number of the latest pings whose result is known
    pub sent: u32,
    /// Number of lost ones among them
    pub lost: u32,
    /// Many were lost, and the loss continues
    pub is_high: bool,
}

/// Results of the latest pings
#[derive(Debug, Default)]
pub(super) struct LossMeter(VecDeque<Sample>);

#[derive(Debug)]
struct Sample {
    sequence: u32,
    size: u16,
    /// None while the result is unknown
    is_lost: Option<bool>,
}

impl LossMeter {
    /// Records the first ping of a round; repeated pings would give bad times more weight
    pub(super) fn sent(&mut self, sequence: u32, size: u16) {
        if self.0.len() == WINDOW {
            self.0.pop_front();
        }
        self.0.push_back(Sample {
            sequence,
            size,
            is_lost: None,
        });
    }

    /// Records the reply to any ping
    pub(super) fn answered(&mut self, sequence: u32, size: u16) {
        for sample in &mut self.0 {
            let distance = sequence.wrapping_sub(sample.sequence).cast_signed();
            if distance == 0 {
                sample.is_lost = Some(false);
            } else if distance > 0 && size >= sample.size {
                sample.is_lost.get_or_insert(true);
            }
        }
    }

    /// Discards the pings without a result, because an outage or a smaller MTU explains them
    pub(super) fn excuse(&mut self) {
        self.0.retain(|sample| sample.is_lost.is_some());
    }

    /// Returns the loss; none while there are too few results for a share
    pub(super) fn loss(&self) -> Option<Loss> {
        let results = self.0.iter().rev().filter_map(|sample| sample.is_lost);
        let sent = results.clone().count();
        let lost = results.clone().filter(|is_lost| *is_lost).count();
        (sent >= MIN_SAMPLES).then(|| Loss {
            sent: sent as u32,
            lost: lost as u32,
            is_high: lost >= HIGH && results.take(RECENT).any(|is_lost| is_lost),
        })
    }
}

/// Number of pings that are kept
const WINDOW: usize = 100;
/// Smallest number of results that is reported
const MIN_SAMPLES: usize = 10;
/// Number of lost pings that make a high loss
const HIGH: usize = 5;
/// Number of consecutive replies that end a high loss
const RECENT: usize = 30;
