//! The admitted flows, their counters, and what conntrack has to know about them. All methods block.

use std::collections::BTreeMap;
use std::io;

use link::{Accelerator, Conntrack, Counter, FlowKey, FlowRoute, FlowState, RemoteEnd};

use crate::backend::Bypassed;

/// Bytes after which conntrack's sequence numbers of a connection are discarded: half of what makes them wrong
const OUTDATED: u64 = 1 << 30;

/// The kernel's table, and its keys
#[derive(Debug)]
pub(super) struct Flows {
    pub(super) kernel: Accelerator,
    /// True if the switch is a bridge, whose frames br_netfilter may track
    is_bridged: bool,
    admitted: BTreeMap<FlowKey, Readings>,
    growth: Growth,
}

/// Earlier values of the counters of a flow
#[derive(Debug, Default)]
struct Readings {
    /// Bytes that had skipped the switch at the last sweep; none before the first
    swept: Option<u64>,
    by_tunnel: Counter,
    direct: Counter,
}

/// Frames that have skipped the switch, and that nobody has been told of
#[derive(Debug, Default)]
pub(super) struct Growth {
    /// By the other end of their tunnel, and by whether they were received
    by_neighbor: BTreeMap<(RemoteEnd, bool), Bypassed>,
    /// Numbers of those that have skipped a tunnel too, by its index
    pub(super) by_tunnel: BTreeMap<u32, u64>,
}

impl Flows {
    pub(super) fn new(kernel: Accelerator, is_bridged: bool) -> Self {
        Self {
            kernel,
            is_bridged,
            admitted: BTreeMap::new(),
            growth: Growth::default(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.admitted.len()
    }

    pub(super) fn list(&self) -> impl Iterator<Item = (FlowKey, FlowState)> {
        let keys = self.admitted.keys();
        keys.filter_map(|key| Some((*key, self.kernel.flow(key)?)))
    }

    /// Admits flows, unless conntrack has to see all their packets; returns the routes of those that it refuses
    pub(super) fn admit(&mut self, flows: &[(FlowKey, FlowRoute)]) -> io::Result<Vec<(FlowKey, FlowRoute)>> {
        let conntrack = Conntrack::open()?;
        let mut refused = Vec::new();
        for (key, route) in flows {
            if self.len() >= Accelerator::FLOWS as usize && !self.admitted.contains_key(key) {
                continue;
            }
            if !conntrack.allow_gaps_between(&key.connection, &route.connection, self.is_bridged)? {
                refused.push((*key, *route));
                continue;
            }
            let readings = self.admitted.entry(*key).or_default();
            match self.kernel.flow(key) {
                // Its frames so far belong to the neighbor of its old route.
                Some(state) => self.growth.add(&state, readings),
                None => *readings = Readings::default(),
            }
            readings.swept = None;
            self.kernel.admit(key, route.port)?;
        }
        Ok(refused)
    }

    /// Removes the flows whose frames have all been judged since the last call; with `all`, the others too
    pub(super) fn sweep(&mut self, all: bool) -> io::Result<()> {
        let conntrack = Conntrack::open()?;
        let mut outcome = Ok(());
        self.admitted.retain(|key, readings| {
            let Some(state) = self.kernel.flow(key) else {
                self.kernel.remove(key);
                return false;
            };
            self.growth.add(&state, readings);
            let bytes = state.by_tunnel.bytes + state.direct.bytes;
            let before = readings.swept.replace(bytes);
            let ends = all || before == Some(bytes);
            if ends {
                self.kernel.remove(key);
            }
            let told = if ends && state.is_reset {
                conntrack.forget_after_reset(&key.connection)
            } else if ends || before.unwrap_or_default() / OUTDATED != bytes / OUTDATED {
                let translated = &state.route.connection;
                let allowed = conntrack.allow_gaps_between(&key.connection, translated, self.is_bridged);
                allowed.map(drop)
            } else {
                Ok(())
            };
            if let Err(error) = told {
                outcome = Err(error);
            }
            !ends
        });
        outcome
    }

    /// Reads the counters of all flows
    pub(super) fn read_counters(&mut self) {
        for (key, readings) in &mut self.admitted {
            if let Some(state) = self.kernel.flow(key) {
                self.growth.add(&state, readings);
            }
        }
    }

    /// Returns the frames that the counters have shown since the last call
    pub(super) fn take_growth(&mut self) -> Growth {
        std::mem::take(&mut self.growth)
    }
}

impl Growth {
    pub(super) fn by_neighbor(&self) -> Vec<Bypassed> {
        self.by_neighbor.values().copied().collect()
    }

    fn add(&mut self, state: &FlowState, readings: &mut Readings) {
        let by_tunnel = advance(&mut readings.by_tunnel, state.by_tunnel);
        let direct = advance(&mut readings.direct, state.direct);
        if let Some(tunnel) = state.tunnel {
            *self.by_tunnel.entry(tunnel).or_default() += direct.packets;
        }
        let Some(remote) = state.remote else {
            return;
        };
        let is_received = state.route.is_from_card;
        let sum = self
            .by_neighbor
            .entry((remote, is_received))
            .or_insert_with(|| Bypassed {
                remote,
                is_received,
                switch: Counter::default(),
                tunnel: Counter::default(),
            });
        for (sum, more) in [(&mut sum.tunnel, direct), (&mut sum.switch, direct)] {
            sum.packets += more.packets;
            sum.bytes += more.bytes;
        }
        sum.switch.packets += by_tunnel.packets;
        sum.switch.bytes += by_tunnel.bytes;
    }
}

/// Replaces a reading, and returns the growth
fn advance(reading: &mut Counter, now: Counter) -> Counter {
    let before = std::mem::replace(reading, now);
    Counter {
        packets: now.packets.saturating_sub(before.packets),
        bytes: now.bytes.saturating_sub(before.bytes),
    }
}
