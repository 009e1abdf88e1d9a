//! `ping`: lost replies, and the longest time without a reply.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;

use crate::command::{Background, Finished};
use crate::namespace::Namespace;
use crate::wait::{PATIENCE, scaled, wait_until};

/// Time limit for a reply after the reply to a later request
const LINGER: Duration = Duration::from_millis(500);
const POLL: Duration = Duration::from_millis(5);

/// Options of a ping
#[derive(Debug, Clone)]
pub struct Ping {
    to: IpAddr,
    count: u32,
    interval: Duration,
    size: u32,
    patience: Duration,
    dont_fragment: bool,
    device: Option<String>,
}

impl Ping {
    /// Three echo requests to this address, 100 ms apart
    pub fn to(address: impl Into<IpAddr>) -> Self {
        Self {
            to: address.into(),
            count: 3,
            interval: Duration::from_millis(100),
            size: 56,
            patience: Duration::from_secs(3),
            dont_fragment: false,
            device: None,
        }
    }

    /// Sets the number of requests
    #[must_use]
    pub fn count(self, count: u32) -> Self {
        Self { count, ..self }
    }

    /// Sets the interval
    #[must_use]
    pub fn every(self, interval: Duration) -> Self {
        Self { interval, ..self }
    }

    /// Sets the time limit for each reply
    #[must_use]
    pub fn patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// Sets the size of the IP packets, and the "don't fragment" bit
    #[must_use]
    pub fn whole_packets_of(self, size: u32) -> Self {
        let headers = if self.to.is_ipv6() { 48 } else { 28 };
        Self {
            size: size.saturating_sub(headers),
            dont_fragment: true,
            ..self
        }
    }

    /// Sets the size of the payload, fragmented if necessary
    #[must_use]
    pub fn payload(self, size: u32) -> Self {
        Self {
            size,
            dont_fragment: false,
            ..self
        }
    }

    /// Sets the output device, required for link-local addresses
    #[must_use]
    pub fn out_of(self, device: &str) -> Self {
        Self {
            device: Some(device.to_owned()),
            ..self
        }
    }

    /// Runs the ping in a namespace and waits for its end
    ///
    /// After any reply, `ping -c` waits only one interval for the reply to the last request, which is too short on a
    /// busy machine. So this runs an endless ping, stops it, and counts only the first requests.
    pub fn run(&self, from: &Namespace) -> Result<Pings> {
        let mut ping = self.start(from)?.0;
        // The patience is counted in further requests, so that a late start or a pause of ping takes nothing from it.
        let further = self.patience.div_duration_f64(self.interval).ceil() as u32;
        let end = Instant::now() + self.interval * self.count + self.patience + scaled(PATIENCE);
        let mut overtaken = None;
        while ping.is_running()? {
            let printed = ping.printed();
            let seen = Seen::of(&printed, &ping.complained(), self.count);
            let is_overdue = latest_request(&printed) >= self.count + further || Instant::now() >= end;
            if seen.answered + seen.refused >= self.count || is_overdue {
                break;
            }
            // Earlier requests are lost, or took a slower path.
            if seen.is_passed
                && overtaken.get_or_insert_with(Instant::now).elapsed() >= LINGER.min(self.patience)
            {
                break;
            }
            std::thread::sleep(POLL);
        }
        let finished = match ping.is_running()? {
            true => ping.stop(Signal::SIGINT)?,
            false => ping.wait(Duration::ZERO)?,
        };
        Pings::of_first(self.count, &finished)
    }

    /// Starts an endless ping in the background
    pub fn start(&self, from: &Namespace) -> Result<Pinging> {
        let mut words = vec![
            "-n".to_owned(),
            "-D".to_owned(),
            // Reports each request that has no reply when the next one is due.
            "-O".to_owned(),
            format!("-i{:.3}", self.interval.as_secs_f64()),
            format!("-s{}", self.size),
        ];
        let fragments = if self.dont_fragment { "do" } else { "dont" };
        words.push(format!("-M{fragments}"));
        words.extend(self.device.as_ref().map(|device| format!("-I{device}")));
        words.push(self.to.to_string());
        let mut command = from.tied_command("ping");
        command.args(&words);
        Ok(Pinging(Background::start(command)?))
    }
}

/// Output of a running ping about its first requests
#[derive(Debug, PartialEq, Eq)]
struct Seen {
    answered: u32,
    /// Requests with an ICMP error
    refused: u32,
    /// The last of them, or a later one, was answered
    is_passed: bool,
}

impl Seen {
    fn of(printed: &str, complained: &str, count: u32) -> Self {
        let all: BTreeSet<u32> = answers(printed).map(|answer| answer.request).collect();
        let lines = printed.lines().chain(complained.lines());
        let refused = lines.filter(|line| is_refusal(line)).count();
        Self {
            answered: number(all.range(..=count).count()),
            refused: number(refused),
            is_passed: all.range(count..).next().is_some(),
        }
    }
}

/// A reply to an echo request
#[derive(Debug, Clone, Copy, PartialEq)]
struct Answer {
    /// Number of the request, from 1
    request: u32,
    /// Time of arrival in seconds
    came: f64,
    is_duplicate: bool,
}

fn answers(printed: &str) -> impl Iterator<Item = Answer> {
    printed.lines().filter(|line| is_answer(line)).filter_map(|line| {
        let (_before, after) = line.split_once("icmp_seq=")?;
        Some(Answer {
            request: after.split(' ').next()?.parse().ok()?,
            came: stamp(line)?,
            is_duplicate: line.ends_with("(DUP!)"),
        })
    })
}

/// Returns the highest number of a request that the output names
fn latest_request(printed: &str) -> u32 {
    let after_labels = printed.split("icmp_seq=").skip(1);
    let numbers = after_labels.filter_map(|after| after.split_whitespace().next()?.parse().ok());
    numbers.max().unwrap_or_default()
}

fn is_answer(line: &str) -> bool {
    line.contains(" bytes from ")
}

fn is_refusal(line: &str) -> bool {
    let told = line.contains("icmp_seq=") && !is_answer(line) && !line.contains("no answer yet");
    // The output also has warnings.
    told || line.starts_with("ping: local error") || line.starts_with("ping: sendmsg")
}

fn number(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// A running ping
#[derive(Debug)]
pub struct Pinging(Background);

impl Pinging {
    /// Returns the number of replies so far
    pub fn answers(&self) -> usize {
        answers(&self.0.printed()).count()
    }

    /// Waits for this many more replies
    pub fn wait_answers(&self, more: usize, deadline: Duration) -> Result<()> {
        let so_far = self.answers();
        wait_until("the ping goes on", deadline, || {
            Ok(self.answers() >= so_far + more)
        })
        .map(drop)
    }

    /// Stops the ping after some more replies, and returns the result of the earlier requests: later ones may still
    /// be in flight
    ///
    /// Fails without further replies.
    pub fn finish(self) -> Result<Pings> {
        self.wait_answers(3, PATIENCE)?;
        let answered: BTreeSet<u32> = answers(&self.0.printed()).map(|answer| answer.request).collect();
        let last = answered.last().copied().unwrap_or_default();
        if number(answered.len()) < last {
            // Earlier requests may be on a slower path.
            std::thread::sleep(LINGER);
        }
        Pings::of_first(last, &self.0.stop(Signal::SIGINT)?)
    }

    /// Stops the ping and returns the result
    ///
    /// Echo requests in flight count as lost, so the scenario should wait for the last replies first.
    pub fn stop(self) -> Result<Pings> {
        Pings::parse(&self.0.stop(Signal::SIGINT)?)
    }
}

/// Result of a ping
#[derive(Debug, Clone, PartialEq)]
pub struct Pings {
    /// Number of echo requests
    pub sent: u32,
    /// Number of replies
    pub received: u32,
    /// Number of duplicate replies
    pub duplicates: u32,
    /// Mean round-trip time
    pub round_trip: Option<Duration>,
    /// Longest time between two replies
    pub longest_silence: Duration,
    /// Unix time of the reply before the first lost one, by which the logs show the cause
    pub first_loss_at: Option<f64>,
    /// Messages about packets that were too large
    pub too_big: Vec<String>,
    /// MTUs in these messages
    pub told_mtus: BTreeSet<u32>,
}

impl Pings {
    /// Returns the number of unanswered requests
    pub fn lost(&self) -> u32 {
        self.sent.saturating_sub(self.received)
    }

    /// Fails unless every request was answered exactly once
    pub fn all_answered(self) -> Result<Self> {
        ensure!(
            self.sent > 0 && self.lost() == 0 && self.duplicates == 0,
            "{self:?}"
        );
        Ok(self)
    }

    /// Parses the complete output
    fn parse(finished: &Finished) -> Result<Self> {
        Self::of_first(u32::MAX, finished)
    }

    /// Parses the output about the first requests
    fn of_first(count: u32, finished: &Finished) -> Result<Self> {
        let text = &finished.stdout;
        // "3 packets transmitted, 3 received, +1 duplicates, 0% packet loss, time 202ms"
        let summary = text
            .lines()
            .find_map(|line| line.split_once(" packets transmitted"));
        let (sent, _rest) = summary.with_context(|| format!("no summary: {finished}"))?;
        let sent: u32 = sent.parse().context("no count of requests")?;
        let answers = answers(text).filter(|answer| answer.request <= count);
        let (again, first): (Vec<_>, Vec<_>) = answers.partition(|answer| answer.is_duplicate);
        let silence = first
            .windows(2)
            .filter_map(|pair| Some(pair.get(1)?.came - pair.first()?.came))
            .fold(0.0, f64::max);
        let answered = BTreeSet::from_iter(first.iter().map(|answer| answer.request));
        let precedes_loss =
            |answer: &&Answer| answer.request < sent.min(count) && !answered.contains(&(answer.request + 1));
        // "rtt min/avg/max/mdev = 0.031/0.040/0.050/0.007 ms"
        let mean = text
            .split_once("mdev = ")
            .and_then(|(_, tail)| tail.split('/').nth(1)?.parse::<f64>().ok());
        let too_big = text.lines().chain(finished.stderr.lines());
        let too_big = too_big.filter(|line| {
            let line = line.to_lowercase();
            ["frag needed", "message too long", "packet too big", "too large"]
                .iter()
                .any(|word| line.contains(word))
        });
        let too_big: Vec<String> = too_big.map(str::to_owned).collect();
        Ok(Self {
            sent: sent.min(count),
            received: number(first.len()),
            duplicates: number(again.len()),
            round_trip: mean.map(|ms| Duration::from_secs_f64(ms / 1000.0)),
            longest_silence: Duration::from_secs_f64(silence),
            first_loss_at: first.iter().find(precedes_loss).map(|answer| answer.came),
            told_mtus: too_big.iter().filter_map(|line| mtu(line)).collect(),
            too_big,
        })
    }
}

/// Parses the time in "[1795239154.646856] 64 bytes from …"
fn stamp(line: &str) -> Option<f64> {
    line.strip_prefix('[')?.split_once(']')?.0.parse().ok()
}

/// Parses the number in "… (mtu = 1400)" and "… message too long, mtu: 1400"
fn mtu(line: &str) -> Option<u32> {
    let (_before, tail) = line.split_once("mtu")?;
    let digits = tail.trim_start_matches(|c: char| !c.is_ascii_digit());
    digits.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::ExitStatus;

    use super::*;

    fn printed(stdout: &str) -> Finished {
        Finished {
            line: "ping".to_owned(),
            status: ExitStatus::from_raw(0),
            stdout: stdout.to_owned(),
            stderr: String::new(),
        }
    }

    #[test]
    fn parses_replies_gaps_and_round_trip() {
        let pings = Pings::parse(&printed(
            "PING 10.0.1.2 (10.0.1.2) 56(84) bytes of data.\n\
             [1795239154.100000] 64 bytes from 10.0.1.2: icmp_seq=1 ttl=64 time=0.1 ms\n\
             [1795239154.200000] 64 bytes from 10.0.1.2: icmp_seq=2 ttl=64 time=0.1 ms\n\
             [1795239155.000000] 64 bytes from 10.0.1.2: icmp_seq=5 ttl=64 time=0.1 ms\n\n\
             --- 10.0.1.2 ping statistics ---\n\
             5 packets transmitted, 3 received, 40% packet loss, time 900ms\n\
             rtt min/avg/max/mdev = 0.031/0.250/0.050/0.007 ms\n",
        ))
        .unwrap();
        assert_eq!(
            (pings.sent, pings.received, pings.lost(), pings.duplicates),
            (5, 3, 2, 0)
        );
        assert_eq!(pings.round_trip, Some(Duration::from_micros(250)));
        assert!((pings.longest_silence.as_secs_f64() - 0.8).abs() < 1e-3);
        assert_eq!(pings.first_loss_at, Some(1_795_239_154.2));
        assert!(pings.all_answered().is_err());
    }

    #[test]
    fn ignores_requests_after_the_first_ones() {
        let text = "PING 10.0.1.2 (10.0.1.2) 56(84) bytes of data.\n\
             [1795239154.100000] 64 bytes from 10.0.1.2: icmp_seq=1 ttl=64 time=0.1 ms\n\
             [1795239155.300000] 64 bytes from 10.0.1.2: icmp_seq=4 ttl=64 time=0.1 ms\n\
             [1795239154.200000] 64 bytes from 10.0.1.2: icmp_seq=2 ttl=64 time=0.1 ms\n\
             [1795239155.400000] 64 bytes from 10.0.1.2: icmp_seq=2 ttl=64 time=0.1 ms (DUP!)\n";
        let of = |count| {
            let complained = "ping: Warning: source address might be selected on device other than: eth0.\n\
                 ping: local error: message too long, mtu: 1350\n";
            let seen = Seen::of(text, complained, count);
            (seen.answered, seen.refused, seen.is_passed)
        };
        assert_eq!(
            [2, 3, 4, 5].map(of),
            [(2, 1, true), (2, 1, true), (3, 1, true), (3, 1, false)]
        );
        let summary = "\n--- 10.0.1.2 ping statistics ---\n\
             4 packets transmitted, 3 received, +1 duplicates, 25% packet loss, time 300ms\n";
        let finished = printed(&format!("{text}{summary}"));
        let of = |count| {
            let pings = Pings::of_first(count, &finished).unwrap();
            (pings.sent, pings.received, pings.duplicates)
        };
        assert_eq!([1, 2, 3, 9].map(of), [(1, 1, 0), (2, 2, 1), (3, 2, 1), (4, 3, 1)]);
    }

    #[test]
    fn parses_icmp_errors() {
        let text = "From 10.0.1.1 icmp_seq=1 Frag needed and DF set (mtu = 1400)\n\
             ping: local error: message too long, mtu: 1350\n\
             1 packets transmitted, 0 received, +1 errors, 100% packet loss, time 0ms\n";
        assert_eq!(Seen::of(text, "", 2).refused, 2);
        let pings = Pings::parse(&printed(text)).unwrap();
        assert_eq!(pings.too_big.len(), 2);
        assert_eq!(pings.told_mtus, BTreeSet::from([1350, 1400]));
    }
}
