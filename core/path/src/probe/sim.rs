//! Simulation of two probes on a virtual clock, connected by a link with delay, loss, outages and an MTU.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::headers::Version;
use crate::mtu::sleeve_packet_size;

/// One direction of a link
#[derive(Debug, Clone)]
pub(super) struct Link {
    pub(super) delay: Duration,
    /// Maximum random addition to the delay of each packet
    pub(super) jitter: Duration,
    /// Probability that a packet is lost
    pub(super) loss: f64,
    pub(super) mtu: u16,
    pub(super) cut: bool,
}

impl Link {
    pub(super) fn lan() -> Self {
        Self {
            delay: Duration::from_micros(150),
            jitter: Duration::from_micros(100),
            loss: 0.0,
            mtu: 1500,
            cut: false,
        }
    }
}

pub(super) struct World {
    pub(super) start: Instant,
    pub(super) now: Instant,
    pub(super) probes: [PathProbe; 2],
    /// Link from probe 0 to probe 1, and the reverse
    pub(super) links: [Link; 2],
    /// End of the time during which a probe's process does not run
    pub(super) asleep: [Option<Instant>; 2],
    /// Status changes of all probes
    pub(super) changes: Vec<(Instant, usize, ProbeStatus)>,
    pub(super) packets: u64,
    in_flight: BTreeMap<(Instant, u64), (usize, Heartbeat, u16)>,
    rng: StdRng,
}

impl World {
    pub(super) fn new(config: &ProbeConfig, link: &Link, seed: u64) -> Self {
        let start = Instant::now();
        let probe = |id| PathProbe::new(config.clone(), id, start);
        let mut world = Self {
            start,
            now: start,
            probes: [probe(1), probe(2)],
            links: [link.clone(), link.clone()],
            asleep: [None, None],
            changes: Vec::new(),
            packets: 0,
            in_flight: BTreeMap::new(),
            rng: StdRng::seed_from_u64(seed),
        };
        world.process_outputs();
        world
    }

    pub(super) fn set_use(&mut self, path_use: PathUse) {
        for probe in &mut self.probes {
            probe.set_use(path_use, self.now);
        }
        // The daemon calls this after each change.
        self.step();
    }

    pub(super) fn cut(&mut self) {
        self.links.iter_mut().for_each(|link| link.cut = true);
    }

    pub(super) fn run(&mut self, time: Duration) {
        self.run_until(self.now + time, |_| false);
    }

    /// Runs until `done` and returns the elapsed time; `None` after `time`
    pub(super) fn run_for(&mut self, time: Duration, done: impl Fn(&Self) -> bool) -> Option<Duration> {
        let start = self.now;
        self.run_until(start + time, &done);
        done(self).then(|| self.now - start)
    }

    pub(super) fn both(&self, condition: impl Fn(&ProbeStatus) -> bool) -> bool {
        self.probes.iter().all(|probe| condition(&probe.status()))
    }

    /// Returns the number of times that a probe reported its path down
    pub(super) fn downs(&self) -> usize {
        let mut was_up = [false; 2];
        let fell = |(_, probe, status): &&(Instant, usize, ProbeStatus)| {
            std::mem::replace(&mut was_up[*probe], status.up) && !status.up
        };
        self.changes.iter().filter(fell).count()
    }

    fn run_until(&mut self, end: Instant, done: impl Fn(&Self) -> bool) {
        while !done(self) {
            let Some(next) = self.next().filter(|next| *next <= end) else {
                self.now = end;
                return;
            };
            self.now = self.now.max(next);
            self.step();
        }
    }

    /// Returns the time of the next event
    fn next(&self) -> Option<Instant> {
        let arrivals = self.in_flight.keys().map(|(at, _)| *at).next();
        let timers = self.probes.iter().zip(self.asleep).filter_map(|(probe, asleep)| {
            let (due, _) = probe.poll_timeout()?;
            Some(asleep.map_or(due, |wake_up| due.max(wake_up)))
        });
        arrivals.into_iter().chain(timers).min()
    }

    fn step(&mut self) {
        for asleep in &mut self.asleep {
            asleep.take_if(|wake_up| *wake_up <= self.now);
        }
        while let Some(arrival) = self.in_flight.first_entry() {
            if arrival.key().0 > self.now {
                break;
            }
            let (key, (to, heartbeat, size)) = arrival.remove_entry();
            match self.asleep[to] {
                // The packet waits in the socket buffer.
                Some(wake_up) => {
                    self.in_flight.insert((wake_up, key.1), (to, heartbeat, size));
                }
                None => {
                    let pong = self.probes[to].handle_heartbeat(heartbeat, size, self.now);
                    if let Ok(Some(heartbeat)) = pong {
                        self.send(to, Transmit { heartbeat, pad_to: 0 });
                    }
                }
            }
        }
        for (probe, asleep) in self.probes.iter_mut().zip(self.asleep) {
            let due = probe.poll_timeout().is_some_and(|(at, _)| at <= self.now);
            if due && asleep.is_none() {
                probe.handle_timeout(self.now);
                let next = probe.poll_timeout().unwrap();
                assert!(next.0 > self.now, "still due after the timeout: {}", next.1);
            }
        }
        self.process_outputs();
    }

    /// Processes the outputs of the probes
    pub(super) fn process_outputs(&mut self) {
        for from in 0..2 {
            while let Some(output) = self.probes[from].poll_output() {
                match output {
                    Output::Transmit(transmit) => self.send(from, transmit),
                    Output::Changed(status) => self.changes.push((self.now, from, status)),
                }
            }
        }
    }

    fn send(&mut self, from: usize, transmit: Transmit) {
        let link = &self.links[from];
        let size = transmit
            .pad_to
            .max(sleeve_packet_size(20 + Heartbeat::LEN, Version::V4));
        self.packets += 1;
        if link.cut || size > link.mtu || self.rng.random_bool(link.loss) {
            return;
        }
        let jitter = link.jitter.mul_f64(self.rng.random());
        let key = (self.now + link.delay + jitter, self.packets);
        self.in_flight.insert(key, (1 - from, transmit.heartbeat, size));
    }
}
