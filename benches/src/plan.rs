//! Selection of measurements, and their expected duration.

use std::path::PathBuf;
use std::time::Duration;

use crate::figure::Measure;
use crate::idle::Durations;
use crate::measure::Lengths;
use crate::names;
use crate::path::Way;

/// Selection and thoroughness of the measurements
#[derive(Debug, Clone)]
pub struct Plan {
    pub(crate) rounds: u16,
    /// Number of measurements of flow setups
    pub(crate) setups: u16,
    pub(crate) ways: Vec<Way>,
    pub(crate) measures: Vec<Measure>,
    pub(crate) lengths: Lengths,
    pub(crate) idle: Durations,
    /// Duration of the sequential, and of the parallel DNS queries
    pub(crate) names: Duration,
    pub(crate) boringtun: Option<PathBuf>,
}

impl Plan {
    /// All measurements, for precise results
    pub fn full() -> Self {
        Self {
            rounds: 7,
            setups: 5,
            ways: Way::ALL
                .into_iter()
                .filter(|way| *way != Way::Boringtun)
                .collect(),
            measures: Measure::ALL.to_vec(),
            lengths: Lengths::FULL,
            idle: Durations::FULL,
            names: Duration::from_secs(2),
            boringtun: None,
        }
    }

    /// All measurements, for a short run
    pub fn quick() -> Self {
        Self {
            rounds: 2,
            setups: 1,
            measures: Measure::ALL
                .into_iter()
                .filter(|measure| {
                    !matches!(
                        measure,
                        Measure::Streams
                            | Measure::Containers
                            | Measure::Growth
                            | Measure::Pods
                            | Measure::Policies
                            | Measure::Domains
                            | Measure::Ipv6
                            | Measure::Failover
                            | Measure::Moves
                            | Measure::Stress
                    )
                })
                .collect(),
            lengths: Lengths::QUICK,
            idle: Durations::QUICK,
            names: Duration::from_millis(500),
            ..Self::full()
        }
    }

    /// Replaces the number of rounds, if given
    #[must_use]
    pub fn rounds(self, rounds: Option<u16>) -> Self {
        Self {
            rounds: rounds.unwrap_or(self.rounds),
            setups: rounds.unwrap_or(self.setups),
            ..self
        }
    }

    /// Adds boringtun, if its program is given
    #[must_use]
    pub fn boringtun(mut self, program: Option<PathBuf>) -> Self {
        if program.is_some() {
            self.ways.push(Way::Boringtun);
        }
        self.boringtun = program;
        self
    }

    /// Restricts the paths to these and the reference, if any are given
    #[must_use]
    pub fn only(mut self, ways: &[Way]) -> Self {
        if !ways.is_empty() {
            self.ways
                .retain(|way| matches!(way, Way::KernelVxlan | Way::Control) || ways.contains(way));
        }
        self
    }

    /// Restricts the measurements to these, if any are given
    #[must_use]
    pub fn measuring(mut self, measures: &[Measure]) -> Self {
        if !measures.is_empty() {
            self.measures = measures.to_vec();
            self.measures.sort_unstable();
        }
        self
    }

    /// Returns the number of attached pairs of containers
    pub(crate) fn newcomers(&self) -> u8 {
        u8::try_from(self.setups * 2).unwrap_or(u8::MAX)
    }

    pub(crate) fn wants(&self, measure: Measure) -> bool {
        self.measures.contains(&measure)
    }

    /// Returns the expected duration of one round of one path
    pub(crate) fn round(&self) -> Duration {
        let measures = self.measures.iter().map(|measure| self.lengths.of(*measure));
        measures.sum()
    }

    /// Returns the expected duration of the measurements after those of the paths
    pub(crate) fn tail(&self, has_open_vswitch: bool) -> Duration {
        let if_wanted = |measure, is_possible, takes| match self.wants(measure) && is_possible {
            true => takes,
            false => Duration::ZERO,
        };
        let setups = u32::from(self.setups);
        [
            if_wanted(Measure::Newcomers, true, NEWCOMERS * u32::from(self.newcomers())),
            if_wanted(Measure::Flood, true, FLOOD * setups),
            if_wanted(Measure::Setups, has_open_vswitch, SETUPS * setups),
            if_wanted(Measure::Growth, true, GROWTH),
            if_wanted(Measure::Pods, true, PODS),
            if_wanted(Measure::Ipv6, true, IPV6 * setups),
            if_wanted(Measure::Failover, true, FAILOVER * setups),
            if_wanted(Measure::Moves, true, MOVES * setups),
            if_wanted(Measure::Stress, true, STRESS * setups),
            if_wanted(
                Measure::Policies,
                true,
                if has_open_vswitch { PODS } else { 2 * PODS },
            ),
            if_wanted(Measure::Rest, true, self.idle.expected()),
            if_wanted(Measure::Names, true, names::expected(self.setups, self.names)),
            if_wanted(
                Measure::Containers,
                !has_open_vswitch,
                STARTS * u32::from(self.rounds),
            ),
        ]
        .into_iter()
        .sum()
    }
}

/// Expected duration of one start of each kind with each version of Docker, including setup and cleanup
const STARTS: Duration = Duration::from_secs(5);

/// Expected duration for one pair of containers
const NEWCOMERS: Duration = Duration::from_secs(1);

/// Expected duration of one round with a flood
const FLOOD: Duration = Duration::from_secs(6);

/// Expected duration of one measurement of flow setups
const SETUPS: Duration = Duration::from_secs(7);

/// Expected duration of the measurements with many routes and containers
const GROWTH: Duration = Duration::from_secs(100);

/// Expected duration of one round of IPv6
const IPV6: Duration = Duration::from_secs(40);

/// Expected duration of the measurements for Kubernetes
const PODS: Duration = Duration::from_secs(150);

/// Expected duration of one round with the loss of a host
const FAILOVER: Duration = Duration::from_secs(45);

/// Expected duration of one round with moves of addresses and routers
const MOVES: Duration = Duration::from_secs(90);

/// Expected duration of one round with restarts and overload
const STRESS: Duration = Duration::from_secs(110);
