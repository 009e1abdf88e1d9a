//! `iperf3`: throughput of TCP streams, in total and over time.

use std::fs;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;

use crate::command::{Background, Finished};
use crate::namespace::Namespace;
use crate::wait::{PATIENCE, wait_until};

static PORTS: AtomicU16 = AtomicU16::new(5201);

/// Longer than any scenario
const ENDLESS: Duration = Duration::from_secs(24 * 60 * 60);

/// A running stream
#[derive(Debug)]
pub struct Stream {
    client: Background,
    server: Background,
    began: Instant,
    lasts: Duration,
}

/// Starts one TCP stream that runs until it is stopped
pub fn start_endless(from: &Namespace, to: &Namespace, address: Ipv4Addr) -> Result<Stream> {
    start(from, to, address, ENDLESS)
}

/// Starts one TCP stream with this duration, towards `address` in the namespace `to`
pub fn start(from: &Namespace, to: &Namespace, address: Ipv4Addr, lasts: Duration) -> Result<Stream> {
    start_many(from, to, address, 1, lasts)
}

/// Starts several TCP streams at once; the result is their sum
pub fn start_many(
    from: &Namespace,
    to: &Namespace,
    address: Ipv4Addr,
    streams: u8,
    lasts: Duration,
) -> Result<Stream> {
    start_with(from, to, address, lasts, &["-P", &streams.to_string()])
}

/// Starts one TCP stream that sends at most this many Gbit/s
pub fn start_paced(
    from: &Namespace,
    to: &Namespace,
    address: Ipv4Addr,
    gigabits: u8,
    lasts: Duration,
) -> Result<Stream> {
    start_with(from, to, address, lasts, &["-b", &format!("{gigabits}G")])
}

/// Starts one TCP stream that sends at most this many Mbit/s until it is stopped
pub fn start_slow(from: &Namespace, to: &Namespace, address: Ipv4Addr, megabits: u32) -> Result<Stream> {
    // Paced by the kernel: iperf3's own pacing makes up for a pause at full speed.
    start_with(
        from,
        to,
        address,
        ENDLESS,
        &["--fq-rate", &format!("{megabits}M")],
    )
}

fn start_with(
    from: &Namespace,
    to: &Namespace,
    address: Ipv4Addr,
    lasts: Duration,
    options: &[&str],
) -> Result<Stream> {
    start_towards(from, to, [address; 2], lasts, options)
}

/// Starts an endless stream to a Service, whose backend has this address
pub fn start_to_service(
    from: &Namespace,
    to: &Namespace,
    service: Ipv4Addr,
    address: Ipv4Addr,
) -> Result<Stream> {
    start_towards(from, to, [service, address], ENDLESS, &[])
}

fn start_towards(
    from: &Namespace,
    to: &Namespace,
    ends: [Ipv4Addr; 2],
    lasts: Duration,
    options: &[&str],
) -> Result<Stream> {
    let port = PORTS.fetch_add(1, Ordering::Relaxed).to_string();
    let [target, address] = ends.map(|address| address.to_string());
    let server = to.start(&["iperf3", "-s", "-1", "-B", &address, "-p", &port])?;
    wait_until("iperf3 listens", PATIENCE, || listens(to, &port))?;
    let seconds = lasts.as_secs().max(1);
    // A client with a refused or silent connection must end, too.
    let seconds = seconds.to_string();
    let mut client = vec!["iperf3", "-J", "-c", &target, "-p", &port, "-t", &seconds];
    client.extend(["-i", "0.2", "--connect-timeout", "30000"]);
    client.extend(options);
    let client = from.start(&client)?;
    Ok(Stream {
        client,
        server,
        began: Instant::now(),
        lasts,
    })
}

/// Runs one TCP stream to completion
pub fn measure(from: &Namespace, to: &Namespace, address: Ipv4Addr, lasts: Duration) -> Result<Rate> {
    start(from, to, address, lasts)?.finish()
}

impl Stream {
    /// Stops the stream once it has lasted this long; an error if it has ended before
    pub fn stop_after(mut self, least: Duration) -> Result<Rate> {
        std::thread::sleep(least.saturating_sub(self.began.elapsed()));
        ensure!(
            self.client.is_running()?,
            "iperf3 has ended: {}",
            self.client.printed()
        );
        // A signal to the client can crash it: its handler leaves malloc by a jump, and allocates again.
        drop(self.server);
        let finished = self.client.wait(PATIENCE)?;
        Rate::sent(&Answer::of(&finished)?.intervals)
    }

    /// Waits for the end of the stream
    pub fn finish(self) -> Result<Rate> {
        let finished = self.client.wait(self.lasts + PATIENCE)?;
        drop(self.server);
        let answer = Answer::of(&finished)?;
        if let Some(error) = answer.error {
            anyhow::bail!("iperf3: {error}");
        }
        Rate::received(&answer.intervals, answer.end)
    }
}

/// Throughput of a stream
#[derive(Debug, Clone, PartialEq)]
pub struct Rate {
    /// Bits per second over the whole time, as received, or as sent if the stream was stopped
    pub bits_per_second: f64,
    /// Seconds since the start, and bits per second as sent in the 0.2 s from there on
    pub moments: Vec<(f64, f64)>,
    /// CPU seconds of both ends per GB, with the kernel's work for their packets; unknown if the stream was stopped
    pub cpu_per_gigabyte: Option<f64>,
}

impl Rate {
    /// Returns the result of a stream that ended as planned
    fn received(intervals: &[Interval], end: Option<End>) -> Result<Self> {
        let end = end.context("iperf3 has no sum")?;
        let sum = end.sum_received.context("iperf3 has no sum of the server")?;
        let cpu = end.cpu_utilization_percent;
        let cpu_seconds = (cpu.host_total + cpu.remote_total) / 100.0;
        let gigabytes_per_second = sum.bits_per_second / 8e9;
        Self::new(
            sum.bits_per_second,
            intervals,
            Some(cpu_seconds / gigabytes_per_second),
        )
    }

    /// Returns the result of a stream that was stopped: the client reports its intervals only
    fn sent(intervals: &[Interval]) -> Result<Self> {
        let seconds: f64 = intervals.iter().map(|each| each.sum.seconds).sum();
        let bits: f64 = intervals
            .iter()
            .map(|each| each.sum.bits_per_second * each.sum.seconds)
            .sum();
        ensure!(seconds > 0.0, "iperf3 was stopped before its first report");
        Self::new(bits / seconds, intervals, None)
    }

    fn new(bits_per_second: f64, intervals: &[Interval], cpu_per_gigabyte: Option<f64>) -> Result<Self> {
        ensure!(bits_per_second > 0.0, "iperf3 carried nothing");
        Ok(Self {
            bits_per_second,
            moments: intervals
                .iter()
                .map(|each| (each.sum.start, each.sum.bits_per_second))
                .collect(),
            cpu_per_gigabyte,
        })
    }

    /// Returns the throughput in Gbit/s
    pub fn gigabits(&self) -> f64 {
        self.bits_per_second / 1e9
    }

    /// Returns the mean of the intervals that began in this range of seconds
    pub fn mean_between(&self, from: f64, to: f64) -> Option<f64> {
        let within = self
            .moments
            .iter()
            .filter(|(start, _rate)| (from..to).contains(start));
        let rates: Vec<f64> = within.map(|(_start, rate)| *rate).collect();
        let count = u32::try_from(rates.len()).ok().filter(|count| *count > 0)?;
        Some(rates.iter().sum::<f64>() / f64::from(count))
    }
}

#[derive(Debug, Deserialize)]
struct Answer {
    error: Option<String>,
    #[serde(default)]
    intervals: Vec<Interval>,
    end: Option<End>,
}

impl Answer {
    fn of(finished: &Finished) -> Result<Self> {
        serde_json::from_str(&finished.stdout).with_context(|| format!("not what iperf3 prints: {finished}"))
    }
}

#[derive(Debug, Deserialize)]
struct Interval {
    sum: Sum,
}

#[derive(Debug, Deserialize)]
struct End {
    sum_received: Option<Sum>,
    #[serde(default)]
    cpu_utilization_percent: Utilization,
}

/// CPU time of each end, in percent of the duration
#[derive(Debug, Clone, Default, Deserialize)]
struct Utilization {
    host_total: f64,
    remote_total: f64,
}

#[derive(Debug, Deserialize)]
struct Sum {
    start: f64,
    seconds: f64,
    bits_per_second: f64,
}

/// Returns true if a TCP socket listens on this port
fn listens(namespace: &Namespace, port: &str) -> Result<bool> {
    let port: u16 = port.parse()?;
    namespace.enter(|| {
        // The path of the thread, not of the process: only the thread is in the namespace.
        let tables = ["/proc/thread-self/net/tcp", "/proc/thread-self/net/tcp6"];
        let text: String = tables
            .iter()
            .filter_map(|table| fs::read_to_string(table).ok())
            .collect();
        let listening = format!(":{port:04X}");
        Ok(text.lines().any(|line| {
            let mut words = line.split_whitespace();
            words.nth(1).is_some_and(|local| local.ends_with(&listening)) && words.nth(1) == Some("0A")
        }))
    })
}
