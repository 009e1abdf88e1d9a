//! Performance of a DNS server with 10,000 names: response time, and rate on one core.

mod adding;
mod asking;
mod cores;
pub mod forwarding;
mod question;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use lab::topology::Lab;
use lab::weave::Launch;
use serde::{Deserialize, Serialize};

use self::asking::Asker;
use self::cores::Cores;
use self::question::NAMES;
use crate::idle::{resident_memory, run_time};
use crate::table::{Line, Table};

/// Results of one round
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Names {
    /// Median response time of sequential queries, in ms
    pub median_ms: f64,
    /// 95th percentile, in ms
    pub p95_ms: f64,
    /// 99th percentile, in ms
    pub p99_ms: f64,
    /// Number of correct responses to parallel queries
    pub answers: u64,
    /// Duration of the parallel queries in seconds
    pub seconds: f64,
    /// CPU time of weaved during this time in seconds
    pub cpu_seconds: f64,
    /// Queries without a response
    pub lost: u64,
    /// Resident memory of weaved with these names, in MB
    pub resident_mb: f64,
}

impl Names {
    /// Returns the number of responses per second
    pub fn per_second(&self) -> f64 {
        self.answers as f64 / self.seconds
    }

    /// Returns the number of responses per second of weaved's CPU time
    pub fn per_cpu_second(&self) -> f64 {
        self.answers as f64 / self.cpu_seconds
    }

    /// Returns the utilization of weaved's core, in percent
    pub fn busy_percent(&self) -> f64 {
        100.0 * self.cpu_seconds / self.seconds
    }
}

/// Returns the expected duration of the rounds; each has two parts of this length
pub fn expected(rounds: u16, lasts: Duration) -> Duration {
    SET_UP + lasts * (2 * u32::from(rounds) + 4 * FORWARDING)
}

/// Registers the names at one weaved, then sends sequential and parallel queries for this duration in each round;
/// reports progress to `log`
pub fn measure(
    lab: &mut Lab,
    rounds: u16,
    lasts: Duration,
    log: &mut impl FnMut(&str),
) -> Result<Vec<Names>> {
    let [host] = lab.hosts(["d1"])?;
    host.launch(&Launch::plain())?;
    log(&format!("{NAMES} names"));
    let begun = Instant::now();
    adding::add(&host.socket())?;
    log(&format!("  added in {:.1} s", begun.elapsed().as_secs_f64()));
    let status = host.status()?.dns.context("weaved has no DNS server")?;
    let server = status
        .listening
        .first()
        .context("the DNS server has no address")?;
    let server = server.parse().context("invalid address of the DNS server")?;
    let pid = host.weaved_pid()?;
    let cores = Cores::here()?;
    let mut asker = host.namespace().enter(|| Asker::connect(server))?;
    (1..=rounds)
        .map(|round| {
            log(&format!("round {round} of {rounds}, names"));
            let times = asker.one_by_one(lasts)?;
            let percentile =
                |percent| Ok::<_, anyhow::Error>(times.percentile(percent).context("none")? / 1e3);
            let before = run_time(pid)?;
            let answered = cores.apart(pid, || asker.always_another(lasts))?;
            let ran = run_time(pid)?.saturating_sub(before);
            let sample = Names {
                median_ms: percentile(50)?,
                p95_ms: percentile(95)?,
                p99_ms: percentile(99)?,
                answers: answered.answers,
                seconds: answered.took.as_secs_f64(),
                cpu_seconds: ran.as_secs_f64(),
                lost: answered.lost,
                resident_mb: resident_memory(pid)?,
            };
            log(&format!(
                "  p95 {:.3} ms; {:.0} answers a second, {:.0} a CPU second",
                sample.p95_ms,
                sample.per_second(),
                sample.per_cpu_second()
            ));
            Ok(sample)
        })
        .collect()
}

/// Returns the results as a table
pub(crate) fn table(rounds: &[Names]) -> Option<Table> {
    let lines: &[Line<Names>] = &[
        ("sequential queries, p50, ms", |it| it.median_ms),
        ("p95, ms", |it| it.p95_ms),
        ("p99, ms", |it| it.p99_ms),
        ("parallel queries, responses per second", Names::per_second),
        ("responses per second of weaved's CPU time", Names::per_cpu_second),
        ("utilization of weaved's core, %", Names::busy_percent),
        ("queries without a response", |it| it.lost as f64),
        ("resident memory, MB", |it| it.resident_mb),
    ];
    Table::of_rounds("10,000 names", rounds, lines)
}

/// Duration of each load with external names, as a multiple of that of a part of a round
pub(crate) const FORWARDING: u32 = 5;

/// Expected time to register the names
const SET_UP: Duration = Duration::from_secs(4);

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a round with 50 % utilization of weaved's core
    pub(crate) fn sample(p95_ms: f64, answers: u64) -> Names {
        Names {
            median_ms: 0.05,
            p95_ms,
            p99_ms: 2.0 * p95_ms,
            answers,
            seconds: 2.0,
            cpu_seconds: 1.0,
            lost: 0,
            resident_mb: 20.0,
        }
    }

    #[test]
    fn table_has_rates_per_time_and_cpu_time() {
        let text = table(&[sample(0.1, 50_000), sample(0.3, 70_000)])
            .unwrap()
            .to_string();
        let has = |label: &str, value: &str| {
            let line = text.lines().find(|line| line.contains(label)).unwrap();
            assert!(line.contains(value), "{line}");
        };
        has("p95", "0.200 (0.100–0.300)");
        has("parallel queries", "30000 (25000–35000)");
        has("weaved's CPU time", "60000 (50000–70000)");
        has("core, %", "50.0");
    }
}
