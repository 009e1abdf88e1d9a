//! Resources of an idle weaved: memory, CPU, and startup time.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use lab::judge::cpu;
use lab::topology::Lab;
use lab::weave::{Launch, MEETING};
use model::PathKind;
use serde::{Deserialize, Serialize};

use crate::machine::field;
use crate::path::PASSWORD;
use crate::series::Series;
use crate::table::Table;

/// Results
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Idle {
    /// Resident memory with no, one, two and three peers, in MB
    pub resident_mb: [f64; 4],
    /// Anonymous part of the last value, in MB; the rest are pages of files, which the kernel can drop
    #[serde(default)]
    pub anonymous_mb: f64,
    /// CPU time with three peers, in percent of one CPU
    pub cpu_percent: f64,
    /// Durations of `weavectl launch`, in ms; the first start creates keys and state
    pub start_ms: Series,
    /// The same in a network with a password
    #[serde(default)]
    pub with_password: Option<Box<Self>>,
}

/// Durations of the measurement
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Durations {
    /// Number of starts
    pub starts: u16,
    /// Time from a new peer until memory is measured
    pub settle: Duration,
    /// Time from the last peer until CPU time is measured, until gossip about it has ended
    pub calm: Duration,
    /// Duration of the measurement of CPU time
    pub watch: Duration,
}

impl Durations {
    /// For precise results
    pub const FULL: Self = Self {
        starts: 5,
        settle: Duration::from_secs(1),
        calm: Duration::from_secs(10),
        watch: Duration::from_secs(15),
    };
    /// For a short run
    pub const QUICK: Self = Self {
        starts: 2,
        settle: Duration::from_millis(500),
        calm: Duration::from_millis(1500),
        watch: Duration::from_secs(2),
    };

    /// Returns the expected total duration
    pub fn expected(&self) -> Duration {
        Duration::from_millis(800) * u32::from(self.starts + 4) + self.settle * 3 + self.calm + self.watch
    }
}

/// Measures a weaved with three peers in two networks side by side: without and with a password
pub fn measure(lab: &mut Lab, durations: &Durations) -> Result<Idle> {
    let plain = start(lab, "r", &Launch::plain(), PathKind::Fastdp, durations)?;
    let encrypted = Launch::plain().password(PASSWORD);
    let encrypted = start(lab, "p", &encrypted, PathKind::Sleeve, durations)?;
    std::thread::sleep(durations.calm);
    let mut both = [plain, encrypted];
    let (begun, before) = (Instant::now(), [run_time(both[0].0)?, run_time(both[1].0)?]);
    std::thread::sleep(durations.watch);
    for ((pid, idle), before) in both.iter_mut().zip(before) {
        let ran = run_time(*pid)?.saturating_sub(before);
        idle.cpu_percent = 100.0 * ran.as_secs_f64() / begun.elapsed().as_secs_f64();
        idle.resident_mb[3] = resident_memory(*pid)?;
        idle.anonymous_mb = anonymous_memory(*pid)?;
    }
    let [(_, plain), (_, encrypted)] = both;
    Ok(Idle {
        with_password: Some(Box::new(encrypted)),
        ..plain
    })
}

/// Starts a weaved several times, then three peers; returns its process id, and the results so far
fn start(
    lab: &mut Lab,
    tag: &str,
    launch: &Launch,
    by: PathKind,
    durations: &Durations,
) -> Result<(i32, Idle)> {
    let names = [1, 2, 3, 4].map(|number| format!("{tag}{number}"));
    let hosts = lab.hosts_on_segment(names.each_ref().map(String::as_str))?;
    let [own, peers @ ..] = &hosts;
    let mut idle = Idle::default();
    for start in 0..durations.starts {
        if start > 0 {
            own.stop()?;
        }
        let begun = Instant::now();
        own.launch(launch)?;
        idle.start_ms.push(begun.elapsed().as_secs_f64() * 1e3);
    }
    let pid = own.weaved_pid()?;
    for (peer, resident) in peers.iter().zip(&mut idle.resident_mb) {
        std::thread::sleep(durations.settle);
        *resident = resident_memory(pid)?;
        peer.launch(&launch.clone().peer(own.address()?))?;
        own.wait_path(peer, by, MEETING)?;
    }
    Ok((pid, idle))
}

impl Idle {
    /// Returns the resident memory that a password adds with three peers, in MB
    pub(crate) fn added_by_password_mb(&self) -> Option<f64> {
        Some(self.with_password.as_ref()?.resident_mb[3] - self.resident_mb[3])
    }

    /// Returns the results as a table
    pub(crate) fn table(&self) -> Table {
        let mut table = Table::new(["idle weaved", "without a password", "with a password"]);
        let mut row = |label: &str, value: &dyn Fn(&Self) -> String| {
            let with_password = self.with_password.as_deref().map(value);
            table.row([label.to_owned(), value(self), with_password.unwrap_or_default()]);
        };
        for (count, peers) in ["no peer", "one peer", "two peers", "three peers"]
            .iter()
            .enumerate()
        {
            let label = format!("resident memory, {peers}, MB");
            row(&label, &|it| format!("{:.1}", it.resident_mb[count]));
        }
        row("of that anonymous, MB", &|it| format!("{:.1}", it.anonymous_mb));
        row("CPU, three peers, % of a core", &|it| {
            format!("{:.2}", it.cpu_percent)
        });
        let label = format!(
            "`weavectl launch` until ready, {} starts, ms",
            self.start_ms.count()
        );
        row(&label, &|it| it.start_ms.to_string());
        table
    }
}

/// Returns `VmRSS` of a process, in MB
pub(crate) fn resident_memory(pid: i32) -> Result<f64> {
    memory(pid, "VmRSS")
}

/// Returns the part of the resident memory that the kernel cannot drop, in MB
pub(crate) fn anonymous_memory(pid: i32) -> Result<f64> {
    memory(pid, "RssAnon")
}

fn memory(pid: i32, name: &str) -> Result<f64> {
    let path = format!("/proc/{pid}/status");
    let status = fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let kilobytes: f64 = field(&status, name)
        .and_then(|value| value.strip_suffix("kB"))
        .with_context(|| format!("no {name}"))?
        .trim()
        .parse()?;
    Ok(kilobytes * 1024.0 / 1e6)
}

/// Returns the CPU time of a process, in nanoseconds if the kernel reports them for each thread
pub(crate) fn run_time(pid: i32) -> Result<Duration> {
    let mut nanoseconds = 0;
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let Ok(schedstat) = fs::read_to_string(thread?.path().join("schedstat")) else {
            return cpu::time_of(pid);
        };
        let first = schedstat.split_whitespace().next().unwrap_or_default();
        nanoseconds += first.parse::<u64>().context("unexpected format of schedstat")?;
    }
    Ok(Duration::from_nanos(nanoseconds))
}
