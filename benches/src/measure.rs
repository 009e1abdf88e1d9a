//! Measurements of one path in one round.

use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::figure::{Figure, Measure};
use crate::load::{first, one_thread, packets, round_trips, streams};
use crate::path::Path;

/// Durations of the measurements
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lengths {
    /// A TCP stream, in whole seconds
    pub stream: Duration,
    /// Small datagrams
    pub packets: Duration,
    /// Round trips
    pub round_trips: Duration,
    /// Number of new pairs of stations
    pub pairs: u32,
    /// Number of new pairs of stations with ARP
    pub pings: u32,
}

impl Lengths {
    /// For precise results
    pub const FULL: Self = Self {
        stream: Duration::from_secs(1),
        packets: Duration::from_secs(1),
        round_trips: Duration::from_millis(700),
        pairs: 15,
        pings: 3,
    };
    /// For a short run
    pub const QUICK: Self = Self {
        stream: Duration::from_millis(800),
        packets: Duration::from_millis(250),
        round_trips: Duration::from_millis(250),
        pairs: 5,
        pings: 1,
    };

    /// Returns the expected duration of one measurement, including its start and end
    pub fn of(&self, measure: Measure) -> Duration {
        match measure {
            Measure::Stream | Measure::PacedStream | Measure::Streams => {
                self.stream + Duration::from_millis(600)
            }
            Measure::Packets => self.packets + Duration::from_millis(500),
            Measure::RoundTrips | Measure::OneThread => self.round_trips + Duration::from_millis(200),
            Measure::First => {
                Duration::from_millis(50) * self.pairs + Duration::from_millis(300) * self.pings
            }
            Measure::Newcomers
            | Measure::Flood
            | Measure::Setups
            | Measure::Rest
            | Measure::Names
            | Measure::Containers
            | Measure::Growth
            | Measure::Pods
            | Measure::Policies
            | Measure::Domains
            | Measure::Ipv6
            | Measure::Failover
            | Measure::Moves
            | Measure::Stress => Duration::ZERO,
        }
    }
}

/// Returns a rate that most paths reach, in Gbit/s
fn paced_gigabits() -> u8 {
    // A guest has one CPU, which runs both ends.
    match std::thread::available_parallelism() {
        Ok(cpus) if cpus.get() > 1 => 3,
        _ => 1,
    }
}

/// Runs one measurement of these paths; returns the figures of each
pub(crate) fn measure_paths(
    measure: Measure,
    paths: &[&Path],
    lengths: &Lengths,
) -> Vec<Result<Vec<(Figure, f64)>>> {
    if measure == Measure::OneThread {
        return one_thread::measure(paths, lengths.round_trips);
    }
    paths
        .iter()
        .map(|path| measure_path(measure, path, lengths))
        .collect()
}

/// Runs one measurement
pub fn measure_path(measure: Measure, path: &Path, lengths: &Lengths) -> Result<Vec<(Figure, f64)>> {
    let figures = match measure {
        Measure::Stream => {
            let one = streams::measure(path, 1, lengths.stream)?;
            let mut figures = vec![
                (Figure::OneStream, one.gigabits),
                (Figure::MachineCpu, one.machine),
            ];
            if !path.daemons.is_empty() {
                figures.push((Figure::DaemonCpu, one.daemons));
            }
            figures
        }
        Measure::PacedStream => vec![(
            Figure::PacedCpu,
            streams::paced_cpu(path, paced_gigabits(), lengths.stream)?,
        )],
        Measure::Streams => vec![(
            Figure::EightStreams,
            streams::measure(path, 8, lengths.stream)?.gigabits,
        )],
        Measure::Packets => vec![(
            Figure::SmallPackets,
            packets::per_second(path, lengths.packets)? / 1e3,
        )],
        Measure::RoundTrips => {
            let times = round_trips::measure(path, lengths.round_trips)?;
            let percentile = |percent| times.percentile(percent).context("no round trip was timed");
            vec![
                (Figure::RoundTrip, percentile(50)?),
                (Figure::SlowRoundTrip, percentile(99)?),
            ]
        }
        Measure::OneThread => one_thread::measure(&[path], lengths.round_trips).remove(0)?,
        Measure::First => {
            let mut figures = Vec::new();
            if path.is_ethernet {
                let packets = first::packets(path, lengths.pairs)?.median();
                figures.push((Figure::FirstPacket, packets.context("no pair")?));
            }
            let pings = first::pings(path, lengths.pings)?.median();
            figures.push((Figure::FirstPing, pings.context("no pair")?));
            figures
        }
        // These are not measured for each path.
        Measure::Newcomers
        | Measure::Flood
        | Measure::Setups
        | Measure::Rest
        | Measure::Names
        | Measure::Containers
        | Measure::Growth
        | Measure::Pods
        | Measure::Policies
        | Measure::Domains
        | Measure::Ipv6
        | Measure::Failover
        | Measure::Moves
        | Measure::Stress => Vec::new(),
    };
    Ok(figures)
}
