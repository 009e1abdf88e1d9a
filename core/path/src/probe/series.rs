//! Pings that an operator asked for, which do not affect the status of the path.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The latest pings of all series
#[derive(Debug, Default)]
pub(super) struct Series(VecDeque<Ping>);

#[derive(Debug)]
struct Ping {
    series: u32,
    sequence: u32,
    at: Instant,
    rtt: Option<Duration>,
}

impl Series {
    /// Records a ping; returns false if it must not be sent, because the neighbor limits the rate of all heartbeats
    pub(super) fn admit(&mut self, series: u32, sequence: u32, now: Instant) -> bool {
        let recent = self.0.iter().rev();
        let recent =
            recent.take_while(|ping| now.saturating_duration_since(ping.at) < Duration::from_secs(1));
        if recent.count() >= PER_SECOND {
            return false;
        }
        if self.0.len() == KEPT {
            self.0.pop_front();
        }
        self.0.push_back(Ping {
            series,
            sequence,
            at: now,
            rtt: None,
        });
        true
    }

    /// Records a reply; returns false if it belongs to no series
    pub(super) fn answered(&mut self, sequence: u32, now: Instant) -> bool {
        let Some(ping) = self.0.iter_mut().find(|ping| ping.sequence == sequence) else {
            return false;
        };
        ping.rtt
            .get_or_insert_with(|| now.saturating_duration_since(ping.at));
        true
    }

    pub(super) fn round_trips(&self, series: u32) -> Vec<Option<Duration>> {
        let pings = self.0.iter().filter(|ping| ping.series == series);
        pings.map(|ping| ping.rtt).collect()
    }
}

/// Maximum number of pings per second, of all series together
const PER_SECOND: usize = 30;
/// Number of pings that are kept: all that can be sent during the longest series
const KEPT: usize = 512;
