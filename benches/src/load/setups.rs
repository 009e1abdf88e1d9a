//! Flow setups: the first frames between known stations, which should need neither a flow nor weaved.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use lab::judge::ovs;
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::weave::{Launch, launch_mesh};
use model::PathKind;
use serde::{Deserialize, Serialize};

use super::batch::{BATCH, Batch};
use super::station::{EVERYBODY, Frame, Mac, PacketSocket, fresh};
use crate::idle::resident_memory;
use crate::table::{Line, Table};

/// Number of sending containers: each port has its own limits
const PORTS: usize = 4;
/// Invented stations on each of them
const STATIONS: usize = 30;
/// Invented stations on the container of the other host
const FAR_STATIONS: usize = 100;
/// Number of pairs of a local and a remote station
const PAIRS: usize = 10_000;

/// Frames in flight: more would only overflow the kernel's queues, one of which holds 1,000
const WINDOW: usize = 768;

/// Time before the measurement, until the effects of the stations' announcements have ended
const SETTLED: Duration = Duration::from_millis(500);

/// Results of the flow setups
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Setups {
    /// Pairs of stations, with one frame each
    pub pairs: usize,
    /// Time from the first frame to the arrival of the last pair's, in seconds
    pub seconds: f64,
    /// Retransmitted frames
    pub again: usize,
    /// Installed flows on the sending and the receiving host
    pub flows: [u64; 2],
    /// Upcalls of both kernels
    pub misses: [u64; 2],
    /// Lost upcalls of both kernels
    pub lost: [u64; 2],
    /// Resident memory of the sending host's weaved with these flows, in MB
    pub resident_mb: f64,
}

impl Setups {
    /// Returns the number of pairs per second
    pub fn per_second(&self) -> f64 {
        self.pairs as f64 / self.seconds
    }
}

/// Returns the results as a table
pub(crate) fn table(rounds: &[Setups]) -> Option<Table> {
    let lines: &[Line<Setups>] = &[
        ("pairs of stations", |it| it.pairs as f64),
        ("until a packet of every pair arrived, s", |it| it.seconds),
        ("pairs per second", Setups::per_second),
        ("installed flows, sending host", |it| it.flows[0] as f64),
        ("installed flows, receiving host", |it| it.flows[1] as f64),
        ("misses, both hosts", |it| it.misses.iter().sum::<u64>() as f64),
        ("misses lost by the kernels", |it| {
            it.lost.iter().sum::<u64>() as f64
        }),
        ("retransmitted frames", |it| it.again as f64),
        ("resident memory, MB", |it| it.resident_mb),
    ];
    Table::of_rounds("flow setups", rounds, lines)
}

/// Starts two hosts, and sends a frame for each of 10,000 pairs of stations on different hosts
pub fn measure(lab: &mut Lab) -> Result<Setups> {
    let [near, far] = lab.hosts(["m1", "m2"])?;
    lab.link(&near, &far, ETHERNET)?;
    launch_mesh(&[&near, &far], &Launch::plain(), PathKind::Fastdp)?;
    let mut ends = Vec::new();
    for port in 0..=PORTS {
        let container = lab.container(&format!("mc{port}"))?;
        let host = if port < PORTS { &near } else { &far };
        host.attach(&container, &[&format!("10.32.0.{}/24", port + 1)])?;
        ends.push(PacketSocket::open(container.namespace(), Container::INTERFACE)?);
    }
    let far_end = ends.pop().context("no container at the other host")?;
    let sources: Vec<Vec<Mac>> = ends.iter().map(|_end| stations(STATIONS)).collect();
    let destinations = stations(FAR_STATIONS);
    let greeting = |station: &Mac| (EVERYBODY, *station);
    for (end, stations) in ends.iter().zip(&sources) {
        let greetings = stations.iter().map(greeting).collect();
        deliver(&[end], vec![greetings], &far_end)?;
    }
    let greetings = destinations.iter().map(greeting).collect();
    deliver(&[&far_end], vec![greetings], ends.first().context("no end")?)?;
    std::thread::sleep(SETTLED);

    let pairs: Vec<Vec<(Mac, Mac)>> = sources
        .iter()
        .map(|own| {
            let pairs = destinations
                .iter()
                .flat_map(|to| own.iter().map(move |from| (*to, *from)));
            pairs.take(PAIRS / PORTS).collect()
        })
        .collect();
    let count = pairs.iter().map(Vec::len).sum();
    let before = counters(&near, &far)?;
    let delivered = deliver(&ends.iter().collect::<Vec<_>>(), pairs, &far_end)?;
    std::thread::sleep(SETTLED);
    let after = counters(&near, &far)?;
    let risen = |count: fn(&ovs::Shown) -> u64| {
        [0, 1].map(|host: usize| count(&after[host]).saturating_sub(count(&before[host])))
    };
    Ok(Setups {
        pairs: count,
        seconds: delivered.took.as_secs_f64(),
        again: delivered.again,
        flows: risen(|shown| shown.flows),
        misses: risen(|shown| shown.missed),
        lost: risen(|shown| shown.lost),
        resident_mb: resident_memory(near.weaved_pid()?)?,
    })
}

fn counters(near: &Host, far: &Host) -> Result<[ovs::Shown; 2]> {
    let shown = |host: &Host| ovs::show(host.namespace())?.context("no datapath");
    Ok([shown(near)?, shown(far)?])
}

fn stations(count: usize) -> Vec<Mac> {
    (0..count).map(|_station| fresh()).collect()
}

struct Delivered {
    took: Duration,
    again: usize,
}

/// Sends a frame for each `(to, from)`, alternating between the ends, until all have arrived; retransmits lost ones
fn deliver(ends: &[&PacketSocket], lists: Vec<Vec<(Mac, Mac)>>, at: &PacketSocket) -> Result<Delivered> {
    // A frame's number is its index in `arrived`.
    let mut frames: Vec<(usize, Vec<u8>)> = Vec::new();
    for (end, list) in lists.into_iter().enumerate() {
        for (to, from) in list {
            let number = u32::try_from(frames.len())?;
            frames.push((end, Frame { to, from, number }.bytes()));
        }
    }
    let mut waiting = interleaved(&frames, ends.len());
    let mut arrived = vec![false; frames.len()];
    let (mut left, mut sent, mut again) = (frames.len(), 0, 0);
    let mut batch = Batch::new();
    let begun = Instant::now();
    let mut last = begun;
    while left > 0 {
        let under_way = sent - (frames.len() - left).min(sent);
        if under_way < WINDOW
            && let Some((end, mut numbers)) = waiting.pop_front()
        {
            let socket = ends.get(end).context("no such end")?;
            let bytes = numbers.iter().filter_map(|number| frames.get(*number));
            let count = batch.send(*socket, bytes.map(|(_end, bytes)| bytes.as_slice()))?;
            sent += count;
            if count == numbers.len() {
                continue;
            }
            // The kernel's queue is full: the remaining frames follow after some have arrived.
            waiting.push_front((end, numbers.split_off(count)));
        }
        let count = batch.receive(at, |bytes| {
            let number = Frame::read(bytes).and_then(|frame| usize::try_from(frame.number).ok());
            if let Some(arrived) = number.and_then(|number| arrived.get_mut(number))
                && !*arrived
            {
                *arrived = true;
                left -= 1;
            }
        })?;
        if count > 0 {
            last = Instant::now();
        } else if begun.elapsed() > GIVEN_UP {
            bail!("{left} of {} frames have not arrived", frames.len());
        } else {
            let missing: Vec<usize> = (0..frames.len()).filter(|number| !arrived[*number]).collect();
            again += missing.len();
            sent = frames.len() - left;
            waiting = batches(&frames, &missing, ends.len());
        }
    }
    Ok(Delivered {
        took: last.duration_since(begun),
        again,
    })
}

/// Returns all frames in batches, alternating between the ends
fn interleaved(frames: &[(usize, Vec<u8>)], ends: usize) -> VecDeque<(usize, Vec<usize>)> {
    batches(frames, &(0..frames.len()).collect::<Vec<_>>(), ends)
}

/// Returns these frames in batches of one end each, alternating
fn batches(frames: &[(usize, Vec<u8>)], numbers: &[usize], ends: usize) -> VecDeque<(usize, Vec<usize>)> {
    let of_end = |end| {
        let own = numbers.iter().copied();
        own.filter(|number| frames.get(*number).is_some_and(|frame| frame.0 == end))
            .collect::<Vec<_>>()
    };
    let lists: Vec<Vec<usize>> = (0..ends).map(of_end).collect();
    let rounds = lists
        .iter()
        .map(|list| list.len().div_ceil(BATCH))
        .max()
        .unwrap_or(0);
    let mut batches = VecDeque::new();
    for round in 0..rounds {
        for (end, list) in lists.iter().enumerate() {
            if let Some(batch) = list.chunks(BATCH).nth(round) {
                batches.push_back((end, batch.to_vec()));
            }
        }
    }
    batches
}

const GIVEN_UP: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alternates_batches_of_both_ends() {
        let frames: Vec<(usize, Vec<u8>)> = (0..100).map(|n| (usize::from(n >= 70), vec![])).collect();
        let turns: Vec<(usize, usize)> = interleaved(&frames, 2)
            .iter()
            .map(|(end, numbers)| (*end, numbers.len()))
            .collect();
        assert_eq!(turns, [(0, 64), (1, 30), (0, 6)]);
    }
}
