//! A flood of frames between unknown stations, beside a TCP stream on the same host.
//!
//! On a machine with one CPU the sender itself takes a share from the stream. The same number of frames that the
//! kernel drops by a flow, without an upcall, shows the size of this share.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use lab::judge::iperf::{self, Rate};
use lab::topology::{Container, ETHERNET, Lab};
use lab::weave::{Launch, launch_mesh};
use model::PathKind;
use serde::{Deserialize, Serialize};

use super::batch::{BATCH, Batch};
use super::station::{Frame, Mac, PacketSocket, fresh};
use crate::control;
use crate::series::Series;
use crate::table::{Line, Table};

/// Frames per second: ten times weaved's limit for unknown stations of one container
const RATE: u32 = 2000;
/// Duration of each kind of traffic
const WINDOW: Duration = Duration::from_secs(2);
/// Excluded time at the start of each
const EDGE: f64 = 0.4;

/// Throughput of the stream, in Gbit/s
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Flood {
    /// Without other traffic
    pub alone: f64,
    /// Beside frames that the kernel drops by a flow
    pub dropped: f64,
    /// Beside as many frames between unknown stations
    pub strangers: f64,
}

impl Flood {
    /// Returns the throughput relative to the stream alone
    pub fn kept(&self) -> f64 {
        self.strangers / self.alone
    }

    /// Returns the throughput relative to the stream beside dropped frames
    pub fn kept_of_sending(&self) -> f64 {
        self.strangers / self.dropped
    }
}

/// Returns the results as a table
pub(crate) fn table(rounds: &[Flood]) -> Option<Table> {
    let mut lines: Vec<Line<Flood>> = vec![
        ("alone, Gbit/s", |it| it.alone),
        ("beside frames that the kernel drops, Gbit/s", |it| it.dropped),
        ("beside frames of unknown stations, Gbit/s", |it| it.strangers),
    ];
    // The control is the stream alone, in the next round.
    let repeats: Series = rounds
        .windows(2)
        .map(|pair| pair[1].alone / pair[0].alone)
        .collect();
    if control::is_steady(&repeats) {
        lines.push(("relative to the stream alone", Flood::kept));
        lines.push(("relative to that beside dropped frames", Flood::kept_of_sending));
    }
    Table::of_rounds("a stream beside 2,000 frames per second", rounds, &lines)
}

/// Runs a stream between two hosts, and beside it, on the sending host, each kind of traffic in each round
pub fn measure(lab: &mut Lab, rounds: u16) -> Result<Vec<Flood>> {
    let [near, far] = lab.hosts(["x1", "x2"])?;
    lab.link(&near, &far, ETHERNET)?;
    launch_mesh(&[&near, &far], &Launch::plain(), PathKind::Fastdp)?;
    let [own, other, noisy] = ["xc1", "xc2", "xc3"].map(|name| lab.container(name));
    let (own, other, noisy) = (own?, other?, noisy?);
    near.attach(&own, &["10.32.0.1/24"])?;
    far.attach(&other, &["10.32.0.2/24"])?;
    near.attach(&noisy, &["10.32.0.3/24"])?;
    let socket = PacketSocket::open(noisy.namespace(), Container::INTERFACE)?;
    let hairpin = {
        // A station that sends to itself: the kernel drops its frames by a flow.
        let station = fresh();
        move || (station, station)
    };

    let turns = u32::from(rounds) * 3;
    let lasts = WINDOW * (turns + 2);
    let stream = iperf::start(own.namespace(), other.namespace(), [10, 32, 0, 2].into(), lasts)?;
    let begun = Instant::now();
    for turn in 1..=turns {
        let starts = begun + WINDOW * turn;
        std::thread::sleep(starts.saturating_duration_since(Instant::now()));
        let until = starts + WINDOW;
        match turn % 3 {
            2 => send(&socket, until, hairpin)?,
            0 => send(&socket, until, || (fresh(), fresh()))?,
            _ => {}
        }
    }
    let rate = stream.finish()?;
    (0..rounds)
        .map(|round| {
            let first = u32::from(round) * 3 + 1;
            Ok(Flood {
                alone: mean(&rate, first)?,
                dropped: mean(&rate, first + 1)?,
                strangers: mean(&rate, first + 2)?,
            })
        })
        .collect()
}

/// Sends frames at [`RATE`] until a given time
fn send(socket: &PacketSocket, until: Instant, next: impl Fn() -> (Mac, Mac)) -> Result<()> {
    let mut batch = Batch::new();
    let each = Duration::from_secs(1) * u32::try_from(BATCH)? / RATE;
    let mut due = Instant::now();
    while due < until {
        let frames: Vec<Vec<u8>> = (0..BATCH)
            .map(|_frame| {
                let (from, to) = next();
                Frame { to, from, number: 0 }.bytes()
            })
            .collect();
        batch.send(socket, frames.iter().map(Vec::as_slice))?;
        due += each;
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    Ok(())
}

fn mean(rate: &Rate, turn: u32) -> Result<f64> {
    let start = (WINDOW * turn).as_secs_f64();
    let within = rate.mean_between(start + EDGE, start + WINDOW.as_secs_f64());
    Ok(within.context("iperf3 reported no rate")? / 1e9)
}
