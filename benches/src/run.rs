//! One run: creates all paths, and measures each once per round.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::Result;
use lab::docker::Release;
use lab::topology::Lab;

use crate::figure::{Figure, Measure};
use crate::growth;
use crate::idle;
use crate::load::setups;
use crate::load::{flood, newcomers};
use crate::measure::{Lengths, measure_paths};
use crate::names;
use crate::path::{Path, Tally, Way};
use crate::plan::Plan;
use crate::pods;
use crate::report::{Report, Row};
use crate::{containers, failover, moves};

/// Executes a plan; reports progress to `log`
pub fn run(plan: &Plan, mut log: impl FnMut(&str)) -> Result<Report> {
    let mut report = Report::here(plan.rounds);
    if plan.measures.iter().any(|measure| measure.is_of_ways()) {
        report.ways = ways(plan, plan.tail(report.has_open_vswitch), &mut log)?;
    }
    if plan.wants(Measure::Newcomers) {
        log(Measure::Newcomers.label());
        report.newcomers = newcomers::measure(&mut Lab::new()?, plan.newcomers())?;
    }
    if plan.wants(Measure::Flood) {
        log(Measure::Flood.label());
        report.floods = flood::measure(&mut Lab::new()?, plan.setups)?;
    }
    if plan.wants(Measure::Setups) && report.has_open_vswitch {
        for round in 1..=plan.setups {
            log(&format!("round {round} of {}, flow setups", plan.setups));
            // A failure here must not discard the earlier results.
            match setups::measure(&mut Lab::new()?) {
                Ok(sample) => {
                    log(&format!("  {:.0} pairs a second", sample.per_second()));
                    report.setups.push(sample);
                }
                Err(error) => log(&format!("  failed: {error:#}")),
            }
        }
    }
    if plan.wants(Measure::Rest) {
        log(Measure::Rest.label());
        report.rest = Some(idle::measure(&mut Lab::new()?, &plan.idle)?);
    }
    if plan.wants(Measure::Names) {
        log(Measure::Names.label());
        match names::measure(&mut Lab::new()?, plan.setups, plan.names, &mut log) {
            Ok(samples) => report.names = samples,
            Err(error) => log(&format!("  failed: {error:#}")),
        }
        match names::forwarding::measure(&mut Lab::new()?, plan.names * names::FORWARDING) {
            Ok(forwarders) => report.forwarding = forwarders,
            Err(error) => log(&format!("  external names failed: {error:#}")),
        }
    }
    // In the guest, the time of Docker's own programs hides that of the network.
    if plan.wants(Measure::Containers) && !report.has_open_vswitch {
        log(Measure::Containers.label());
        for docker in Release::ALL {
            match containers::measure(docker, plan.rounds, &mut log) {
                Ok(samples) => report.containers.extend(samples),
                Err(error) => log(&format!("  {docker}: failed: {error:#}")),
            }
        }
    }
    if plan.wants(Measure::Growth) {
        log(Measure::Growth.label());
        match growth::measure(&mut log) {
            Ok(growth) => report.growth = Some(growth),
            Err(error) => log(&format!("  failed: {error:#}")),
        }
    }
    if plan.wants(Measure::Pods) && !report.machine.is_guest {
        log(Measure::Pods.label());
        match pods::measure(plan.rounds, &mut log) {
            Ok(pods) => report.pods = Some(pods),
            Err(error) => log(&format!("  failed: {error:#}")),
        }
    }
    if plan.wants(Measure::Policies) {
        log(Measure::Policies.label());
        match pods::policy_costs::measure(&mut log) {
            Ok(costs) => report.policy_costs = Some(costs),
            Err(error) => log(&format!("  failed: {error:#}")),
        }
        if !report.has_open_vswitch {
            match pods::policies::measure(&mut Lab::new()?) {
                Ok(policies) => report.policies = Some(policies),
                Err(error) => log(&format!("  failed: {error:#}")),
            }
        }
        match pods::policy_attaches::measure(&mut Lab::new()?) {
            Ok(attaches) => report.policy_attaches = Some(attaches),
            Err(error) => log(&format!("  failed: {error:#}")),
        }
    }
    if plan.wants(Measure::Domains) && !report.machine.is_guest {
        log(Measure::Domains.label());
        match pods::domains::measure(&mut Lab::new()?) {
            Ok(lookups) => report.domain_lookups = Some(lookups),
            Err(error) => log(&format!("  failed: {error:#}")),
        }
    }
    report.ipv6 = rounds(plan, Measure::Ipv6, &mut log, || {
        pods::ipv6::measure(&mut Lab::new()?)
    });
    report.moves = rounds(plan, Measure::Moves, &mut log, moves::measure);
    if !report.machine.is_guest {
        report.failovers = rounds(plan, Measure::Failover, &mut log, failover::measure);
        report.stress = rounds(plan, Measure::Stress, &mut log, crate::stress::measure);
    }
    Ok(report)
}

/// Returns a sample of each round that succeeds; none unless the plan has the measurement
fn rounds<T>(plan: &Plan, measure: Measure, log: &mut impl FnMut(&str), sample: fn() -> Result<T>) -> Vec<T> {
    let wanted = (1..=plan.setups).filter(|_round| plan.wants(measure));
    let samples = wanted.filter_map(|round| {
        log(&format!("round {round} of {}, {}", plan.setups, measure.label()));
        sample()
            .inspect_err(|error| log(&format!("  failed: {error:#}")))
            .ok()
    });
    samples.collect()
}

/// A path, and its failed measurements
struct Open {
    row: Row,
    path: Option<Rc<Path>>,
    failed: BTreeSet<Measure>,
}

fn ways(plan: &Plan, tail: Duration, log: &mut impl FnMut(&str)) -> Result<Vec<Row>> {
    let mut lab = Lab::new()?;
    let mut ways: Vec<Open> = Vec::new();
    for way in &plan.ways {
        log(&format!("{}: setting up", way.label()));
        let same = ways
            .iter()
            .find(|open| *way == Way::Control && open.row.way == Way::KernelVxlan);
        let path = same.and_then(|open| open.path.clone());
        ways.push(open(*way, path, &mut lab, plan.boringtun.as_ref(), log));
    }
    let measures: Vec<Measure> = plan
        .measures
        .iter()
        .copied()
        .filter(|measure| measure.is_of_ways())
        .collect();
    let mut progress = Progress::new(plan, &ways, tail);
    for round in 1..=plan.rounds {
        // Compared values are measured right after each other, and in reverse order every other time.
        for measure in &measures {
            log(&format!(
                "round {round} of {}, {} (about {} left)",
                plan.rounds,
                measure.label(),
                progress.left()
            ));
            let mut turn: Vec<&mut Open> = ways.iter_mut().collect();
            if round % 2 == 0 {
                turn.reverse();
            }
            measure_ways(turn, *measure, round, &plan.lengths, log);
            progress.done += plan.lengths.of(*measure);
        }
    }
    Ok(ways.into_iter().map(|way| way.row).collect())
}

/// Runs one measurement of all paths that have it, and keeps the figures of those whose counters agree
fn measure_ways(
    ways: Vec<&mut Open>,
    measure: Measure,
    round: u16,
    lengths: &Lengths,
    log: &mut impl FnMut(&str),
) {
    let ways = ways
        .into_iter()
        .filter_map(|way| Some((way.path_for(measure)?, way)));
    let (paths, ways): (Vec<Rc<Path>>, Vec<&mut Open>) = ways.unzip();
    let paths: Vec<&Path> = paths.iter().map(Rc::as_ref).collect();
    let tallies = paths
        .iter()
        .zip(&ways)
        .map(|(path, way)| match measure == Measure::First {
            // First packets are few, and those of ARP may take another way.
            true => Ok(None),
            false => Tally::start(path, way.row.way),
        });
    let tallies: Vec<_> = tallies.collect();
    let results = measure_paths(measure, &paths, lengths);
    for ((way, tally), result) in ways.into_iter().zip(tallies).zip(results) {
        let verified = result.and_then(|figures| tally?.map_or(Ok(()), Tally::verify).map(|()| figures));
        way.record(measure, round, verified, log);
    }
}

impl Open {
    fn path_for(&self, measure: Measure) -> Option<Rc<Path>> {
        self.path.clone().filter(|_path| !self.failed.contains(&measure))
    }

    fn record(
        &mut self,
        measure: Measure,
        round: u16,
        result: Result<Vec<(Figure, f64)>>,
        log: &mut impl FnMut(&str),
    ) {
        let label = self.row.way.label();
        match result {
            Ok(figures) => {
                let said = |(figure, value): &(Figure, f64)| format!("{} {value:.3}", figure.label());
                let line: Vec<String> = figures.iter().map(said).collect();
                log(&format!("  {label:<32} {}", line.join("; ")));
                for (figure, value) in figures {
                    self.row.figures.entry(figure).or_default().push(value);
                }
            }
            Err(error) => {
                let why = format!("{} failed in round {round}: {error:#}", measure.label());
                log(&format!("  {label:<32} {why}"));
                self.failed.insert(measure);
                self.row.missing.get_or_insert(why);
            }
        }
    }
}

/// Creates a path unless it is given; a row with the reason for its absence if it cannot
fn open(
    way: Way,
    path: Option<Rc<Path>>,
    lab: &mut Lab,
    boringtun: Option<&PathBuf>,
    log: &mut impl FnMut(&str),
) -> Open {
    let (path, missing) = match path.map_or_else(|| way.open(lab, boringtun).map(Rc::new), Ok) {
        Ok(path) => (Some(path), None),
        Err(error) => {
            let why = format!("not measured: {error:#}");
            log(&format!("  {why}"));
            (None, Some(why))
        }
    };
    Open {
        row: Row {
            way,
            figures: BTreeMap::new(),
            conditions: path.as_ref().and_then(|path| path.conditions()),
            missing,
        },
        path,
        failed: BTreeSet::new(),
    }
}

/// Progress of the rounds
struct Progress {
    begun: Instant,
    /// Expected duration of the completed measurements, per path
    done: Duration,
    all: Duration,
    /// Number of paths
    ways: u32,
    /// Expected duration of the measurements after the rounds
    tail: Duration,
}

impl Progress {
    fn new(plan: &Plan, ways: &[Open], tail: Duration) -> Self {
        let up = ways.iter().filter(|way| way.path.is_some()).count();
        Self {
            begun: Instant::now(),
            done: Duration::ZERO,
            all: plan.round() * u32::from(plan.rounds),
            ways: u32::try_from(up).unwrap_or(u32::MAX),
            tail,
        }
    }

    /// Estimates the remaining time; scales expected durations by the ratio measured so far
    fn left(&self) -> String {
        let left = self.all.saturating_sub(self.done).as_secs_f64();
        let pace = match self.done {
            Duration::ZERO => f64::from(self.ways),
            done => self.begun.elapsed().as_secs_f64() / done.as_secs_f64(),
        };
        let seconds = (left * pace + self.tail.as_secs_f64()).round();
        if seconds < 90.0 {
            format!("{seconds:.0} s")
        } else {
            format!("{:.0} min", (seconds / 60.0).ceil())
        }
    }
}
