//! Traffic and round trips of the last 15 minutes.

use std::collections::{BTreeMap, VecDeque};

use model::PeerName;
use serde::Serialize;

/// Interval of the samples, in seconds
pub(crate) const STEP_S: u64 = 15;

/// Number of samples
const SAMPLES: usize = 60;

/// Samples of all paths
#[derive(Debug, Default)]
pub(crate) struct History {
    /// By both hosts, the lower name first
    series: BTreeMap<(PeerName, PeerName), VecDeque<Sample>>,
}

/// State of a path; in a series, the highest values that either host reported during one interval
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Sample {
    /// Round-trip time of the path, in microseconds; absent while no path is up
    pub(crate) rtt_us: Option<u32>,
    /// Sent and received bytes per second; absent without a measurement
    pub(crate) bytes_per_s: Option<u64>,
}

/// Samples of one path, the oldest first; the last interval has not ended yet
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Series {
    step_s: u64,
    samples: Vec<Sample>,
}

impl History {
    /// Raises the values of the current interval to these, by the reporting host and its neighbor
    pub(crate) fn add(&mut self, samples: &BTreeMap<(PeerName, PeerName), Sample>) {
        for ((host, neighbor), sample) in samples {
            let series = self.series.entry(ends(*host, *neighbor)).or_default();
            let peak = series.pop_back().unwrap_or_default();
            series.push_back(Sample {
                rtt_us: peak.rtt_us.max(sample.rtt_us),
                bytes_per_s: peak.bytes_per_s.max(sample.bytes_per_s),
            });
        }
    }

    /// Begins a later interval, and removes the paths without a report in any interval
    pub(crate) fn advance(&mut self, intervals: usize) {
        self.series.retain(|_ends, series| {
            series.resize(series.len() + intervals.min(SAMPLES), Sample::default());
            series.drain(..series.len().saturating_sub(SAMPLES));
            series.iter().any(|sample| *sample != Sample::default())
        });
    }

    /// Returns the samples of the path between two hosts
    pub(crate) fn of(&self, host: PeerName, neighbor: PeerName) -> Series {
        let samples = self.series.get(&ends(host, neighbor));
        Series {
            step_s: STEP_S,
            samples: samples.into_iter().flatten().copied().collect(),
        }
    }
}

fn ends(one: PeerName, other: PeerName) -> (PeerName, PeerName) {
    (one.min(other), one.max(other))
}

#[cfg(test)]
mod tests {
    use model::Mac;

    use super::*;

    fn hosts() -> (PeerName, PeerName) {
        (
            PeerName::from(Mac::from_bits(1)),
            PeerName::from(Mac::from_bits(2)),
        )
    }

    fn sample(rtt_us: u32, bytes_per_s: u64) -> Sample {
        Sample {
            rtt_us: Some(rtt_us),
            bytes_per_s: Some(bytes_per_s),
        }
    }

    #[test]
    fn keeps_the_last_quarter_of_an_hour() {
        let (one, other) = hosts();
        let mut history = History::default();
        for step in 0..100 {
            history.advance(1);
            history.add(&BTreeMap::from([((one, other), sample(1, step))]));
        }
        let expected: Vec<_> = (40..100).map(|step| sample(1, step)).collect();
        assert_eq!(history.of(one, other).samples, expected);
        history.advance(SAMPLES - 1);
        assert_eq!(
            history.of(one, other).samples[..2],
            [sample(1, 99), Sample::default()]
        );
        history.advance(1);
        assert_eq!(history.of(one, other).samples, []);
    }

    #[test]
    fn an_interval_has_the_peaks_of_both_hosts() {
        let (one, other) = hosts();
        let mut history = History::default();
        history.add(&BTreeMap::from([
            ((one, other), sample(2770, 9)),
            ((other, one), sample(6030, 5)),
        ]));
        history.add(&BTreeMap::from([((one, other), sample(100, 0))]));
        assert_eq!(history.of(one, other).samples, [sample(6030, 9)]);
        assert_eq!(history.of(other, one), history.of(one, other));
    }
}
