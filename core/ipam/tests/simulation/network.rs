//! Wires between hosts, and connections over them: in order and without loss while they live.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sim::link;

/// A wire between two hosts, and the connection over it
#[derive(Debug, Default)]
pub struct Wire {
    /// It carries
    pub whole: bool,
    /// Number of the connection; messages of earlier connections are lost
    pub connection: u64,
    /// Number of the latest connection that one end considers alive
    pub made: u64,
    /// Arrival of the last message that was sent over a connection whose sender crashed
    pub drained_at: Duration,
    /// True for each end that considers the connection alive
    pub up: [bool; 2],
    /// Arrival of the last message to each end
    pub last: [Duration; 2],
}

/// All wires
#[derive(Debug, Default)]
pub struct Network(pub BTreeMap<(usize, usize), Wire>);

impl Network {
    pub fn wire(&mut self, a: usize, b: usize) -> &mut Wire {
        self.0.entry(link(a, b)).or_default()
    }

    pub fn get(&self, a: usize, b: usize) -> Option<&Wire> {
        self.0.get(&link(a, b))
    }

    /// Returns true if `a` considers the connection to `b` alive
    pub fn believes(&self, a: usize, b: usize) -> bool {
        self.get(a, b).is_some_and(|wire| wire.up[end(a, b)])
    }

    /// Returns the hosts that can reach `of` through intact wires between running hosts
    pub fn component(&self, of: usize, runs: &[bool]) -> BTreeSet<usize> {
        let edge = |(a, b): (usize, usize)| self.0[&(a, b)].whole && runs[a] && runs[b];
        self.search(of, edge)
    }

    /// Returns the hosts that a host considers reachable. It knows both ends of a connection only if one of them is
    /// reachable; of other connections it knows the last reported state.
    pub fn view(&self, of: usize, runs: &[bool]) -> BTreeSet<usize> {
        let near = self.component(of, runs);
        let up = |at: usize, to: usize| !near.contains(&at) || self.believes(at, to);
        let live =
            |(a, b): (usize, usize)| up(a, b) && up(b, a) && (self.believes(a, b) || self.believes(b, a));
        let mut seen = self.search(of, live);
        seen.remove(&of);
        seen
    }

    fn search(&self, of: usize, edge: impl Fn((usize, usize)) -> bool) -> BTreeSet<usize> {
        let mut neighbors: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (a, b) in self.0.keys().copied().filter(|key| edge(*key)) {
            neighbors.entry(a).or_default().push(b);
            neighbors.entry(b).or_default().push(a);
        }
        let mut seen = BTreeSet::from([of]);
        let mut todo = vec![of];
        while let Some(at) = todo.pop() {
            for other in neighbors.get(&at).into_iter().flatten() {
                if seen.insert(*other) {
                    todo.push(*other);
                }
            }
        }
        seen
    }
}

/// Returns the index of `a` among the ends of its wire to `b`
pub fn end(a: usize, b: usize) -> usize {
    usize::from(a > b)
}
