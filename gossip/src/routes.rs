//! Routes to all peers.
//!
//! Frames can pass between two peers if both records name the other, with a data path up on both sides. Each
//! peer runs a breadth-first search over these edges, in the order of names, so that all compute the same
//! trees from the same records: unicast frames take a shortest path, and flooded frames reach every peer
//! exactly once along the tree of their source.
//!
//! A peer whose weaved is stopped is a relay only if there is no other path: its kernel forwards existing
//! flows, and no new ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock};

use model::{PeerName, ShortId};
use replica::Delivery;

use crate::graph::Graph;
use crate::records::PeerRecord;

/// Reachable peers and the routes to them; immutable
pub struct Topology {
    name: PeerName,
    /// Peers in the order of names
    pub peers: BTreeMap<PeerName, Arc<PeerRecord>>,
    /// All peers with a record, also unreachable ones; the indices below refer to it
    graph: Arc<Graph>,
    us: usize,
    /// True for each peer whose weaved is stopped, according to a neighbor of it
    stopped: Vec<bool>,
    next_hops: Vec<Option<u16>>,
    /// Children in the broadcast tree of each source; computed on demand, because few sources are needed in a
    /// full mesh
    broadcasts: Vec<OnceLock<Box<[PeerName]>>>,
    /// For each source, the child of this peer through which its tree reaches each other peer
    branches: Vec<OnceLock<Vec<Option<u16>>>>,
    relayed_over: OnceLock<BTreeMap<PeerName, PeerName>>,
    /// Peer with each short id
    short_ids: Vec<Option<u16>>,
}

impl Topology {
    /// Computes the topology that these records describe, seen from `name`; a short id stays with the peer
    /// that has it in `before`
    ///
    /// # Panics
    ///
    /// If `name` has no record.
    pub fn new(name: PeerName, peers: BTreeMap<PeerName, Arc<PeerRecord>>, before: Option<&Self>) -> Self {
        let graph = Graph::new(peers.values(), &Graph::default());
        let all = vec![true; peers.len()];
        Self::of(name, Arc::new(graph), &all, before)
    }

    /// Computes the topology of the reachable ones among the peers of a graph
    pub(crate) fn of(name: PeerName, graph: Arc<Graph>, reachable: &[bool], before: Option<&Self>) -> Self {
        let us = graph.find(name).expect("a mesh's table has its own record");
        let stopped = graph.stopped(reachable);
        let reached = || (0..graph.len()).filter(|peer| reachable.get(*peer) == Some(&true));
        let peers = reached().map(|peer| (graph.names()[peer], Arc::clone(graph.record(peer))));
        Self {
            name,
            peers: peers.collect(),
            short_ids: short_ids(&graph, us, reached, before),
            broadcasts: vec![OnceLock::new(); graph.len()],
            branches: vec![OnceLock::new(); graph.len()],
            next_hops: next_hops(&graph, &stopped, us, us),
            relayed_over: OnceLock::new(),
            us,
            stopped,
            graph,
        }
    }

    /// Returns the graph from which the routes were computed
    pub(crate) fn graph(&self) -> &Graph {
        &self.graph
    }

    /// Returns true if these are the records of the reachable peers in this graph
    pub(crate) fn has_records(&self, graph: &Graph, reachable: &[bool]) -> bool {
        let reached = (0..graph.len()).filter(|peer| reachable.get(*peer) == Some(&true));
        let records = reached.map(|peer| graph.record(peer));
        let mut ours = self.peers.values();
        records
            .map(Some)
            .chain([None])
            .all(|record| match (record, ours.next()) {
                (Some(record), Some(known)) => Arc::ptr_eq(record, known),
                (None, None) => true,
                (Some(_), None) | (None, Some(_)) => false,
            })
    }

    /// Returns the peer from whose point of view the routes are computed
    pub const fn name(&self) -> PeerName {
        self.name
    }

    /// Returns the next hop for frames to `destination`, if it is reachable
    pub fn unicast(&self, destination: PeerName) -> Option<PeerName> {
        let hop = self.next_hops[self.graph.find(destination)?]?;
        Some(self.graph.names()[usize::from(hop)])
    }

    /// Returns the neighbors to which this peer forwards flooded frames of `source`
    pub fn broadcast(&self, source: PeerName) -> &[PeerName] {
        match self.graph.find(source) {
            Some(source) => self.broadcasts[source].get_or_init(|| self.children(source)),
            None => &[],
        }
    }

    /// Returns the neighbor through which this peer passes flooded frames of `source` on to `peer`, if it does
    pub fn branch(&self, source: PeerName, peer: PeerName) -> Option<PeerName> {
        let source = self.graph.find(source)?;
        let hops =
            self.branches[source].get_or_init(|| next_hops(&self.graph, &self.stopped, source, self.us));
        Some(self.graph.names()[usize::from(hops[self.graph.find(peer)?]?)])
    }

    /// Returns true if a neighbor of a peer reports that its weaved is stopped
    pub fn is_stopped(&self, peer: PeerName) -> bool {
        self.graph.find(peer).is_some_and(|peer| self.stopped[peer])
    }

    /// Returns the way on which a neighbor gets the replicated changes of `origin`
    pub fn delivery(&self, origin: PeerName, neighbor: PeerName) -> Delivery {
        // When a connection ends, one side may report it before the other.
        let names = |one: PeerName, other| {
            self.peers
                .get(&one)
                .is_some_and(|record| record.connections.contains(other))
        };
        if names(origin, neighbor) && names(neighbor, origin) {
            return Delivery::FromOrigin;
        }
        // The trees are those of frames, but gossip also has to reach peers without a data path.
        let is_in_tree = self.unicast(origin).is_some() && self.unicast(neighbor).is_some();
        if is_in_tree && !self.broadcast(origin).contains(&neighbor) {
            Delivery::FromOther
        } else {
            Delivery::FromHere
        }
    }

    /// Returns true if any two peers need a relay
    pub fn has_relays(&self) -> bool {
        let others = self.peers.len().saturating_sub(1);
        let mut peers = self.peers.keys().filter_map(|name| self.graph.find(*name));
        peers.any(|peer| self.graph.linked(peer).count() < others)
    }

    /// Returns the peers that frames can reach without a link of their own to this peer
    pub fn relayable(&self) -> BTreeSet<PeerName> {
        let mut seen = vec![false; self.graph.len()];
        seen[self.us] = true;
        let neighbors = BTreeSet::from_iter(self.graph.linked(self.us));
        let mut relayable = BTreeSet::new();
        // Without this peer, the graph falls into groups. Only the single neighbor in a group has no relay.
        for first in &neighbors {
            if std::mem::replace(&mut seen[*first], true) {
                continue;
            }
            let mut group = Vec::new();
            let mut todo = vec![*first];
            while let Some(peer) = todo.pop() {
                self.graph.visit_linked(peer, &mut seen, |next| {
                    group.push(next);
                    todo.push(next);
                });
                // In a full mesh, the first step reaches all others.
                if group.len().saturating_add(2) == seen.len() {
                    break;
                }
            }
            if group.iter().any(|peer| neighbors.contains(peer)) {
                group.push(*first);
            }
            relayable.extend(group.into_iter().map(|peer| self.graph.names()[peer]));
        }
        relayable
    }

    /// Returns true if the records name no peer without one
    pub(crate) fn is_whole(&self) -> bool {
        let mut named = self.peers.values().flat_map(|record| record.connections.names());
        named.all(|name| self.peers.contains_key(&name))
    }

    /// Returns a peer whose frames pass between this peer and `neighbor`, if there is any
    ///
    /// Both ends of a connection have the same answer from the same records.
    pub fn relayed_over(&self, neighbor: PeerName) -> Option<PeerName> {
        let all = self.relayed_over.get_or_init(|| self.relayed());
        all.get(&neighbor).copied()
    }

    /// Returns the neighbors with connections that frames of others pass, each with one of these others
    fn relayed(&self) -> BTreeMap<PeerName, PeerName> {
        let mut relayed = BTreeMap::new();
        let names = self.graph.names();
        let mut parents = vec![0; names.len()];
        for source in 0..names.len() {
            search(&self.graph, &self.stopped, source, |parent, child| {
                parents[child] = parent;
                if parent == source {
                    return;
                }
                // The frames pass `from`, which is not their source, or `to`, which is not their destination.
                for (from, to, other) in [(parent, child, source), (parents[parent], parent, child)] {
                    let neighbor = match self.us {
                        us if us == from => to,
                        us if us == to => from,
                        _ => continue,
                    };
                    relayed.entry(names[neighbor]).or_insert(names[other]);
                }
            });
        }
        relayed
    }

    /// Returns the peer with this short id; if several claim it, the one that had it first, then a neighbor,
    /// then the lowest name
    pub fn by_short_id(&self, id: ShortId) -> Option<PeerName> {
        let peer = self.short_ids.get(usize::from(id.value()))?;
        peer.map(|peer| self.graph.names()[usize::from(peer)])
    }

    /// Returns the number of common neighbors with this peer
    pub(crate) fn common_neighbors(&self, peer: PeerName) -> usize {
        let peer = self.graph.find(peer);
        peer.map_or(0, |peer| self.graph.common(self.us, peer))
    }

    /// Returns this peer's children in the tree of `source`
    fn children(&self, source: usize) -> Box<[PeerName]> {
        let mut children = Vec::new();
        search(&self.graph, &self.stopped, source, |parent, child| {
            if parent == self.us {
                children.push(self.graph.names()[child]);
            }
        });
        children.into()
    }
}

impl fmt::Debug for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Topology")
            .field("name", &self.name)
            .field("peers", &self.peers.keys())
            .finish_non_exhaustive()
    }
}

/// Compares the records and the point of view, which determine everything else
impl PartialEq for Topology {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.peers == other.peers
    }
}

/// Returns the peer with each short id
///
/// A neighbor has proved that it exists, so it comes before others. Of those, the lowest name gets the id.
fn short_ids<I: Iterator<Item = usize>>(
    graph: &Graph,
    us: usize,
    reached: impl Fn() -> I,
    before: Option<&Topology>,
) -> Vec<Option<u16>> {
    let mut owners = vec![None; usize::from(ShortId::COUNT)];
    let had_it = |peer: &usize| {
        let record = graph.record(*peer);
        before.is_some_and(|before| before.by_short_id(record.short_id) == Some(record.name))
    };
    for peer in reached().filter(had_it).chain(graph.linked(us)).chain(reached()) {
        let id = usize::from(graph.record(peer).short_id.value());
        owners[id].get_or_insert(peer as u16);
    }
    owners
}

/// Returns for each peer the next hop from `us` in the tree of `root`
fn next_hops(graph: &Graph, stopped: &[bool], root: usize, us: usize) -> Vec<Option<u16>> {
    let mut hops: Vec<Option<u16>> = vec![None; graph.len()];
    search(graph, stopped, root, |parent, child| {
        hops[child] = if parent == us {
            Some(child as u16)
        } else {
            hops[parent]
        };
    });
    hops
}

/// Visits every peer that `root` reaches, nearest first and in the order of names, with its parent: the
/// lowest of those that are one step nearer
///
/// Paths through a stopped peer are searched last, and only for peers not reached otherwise.
fn search(graph: &Graph, stopped: &[bool], root: usize, mut visit: impl FnMut(usize, usize)) {
    let mut seen = vec![false; graph.len()];
    seen[root] = true;
    let mut left = seen.len().saturating_sub(1);
    let (mut level, mut last) = (vec![root], Vec::new());
    while !level.is_empty() || !last.is_empty() {
        let is_last = level.is_empty();
        if is_last {
            level = std::mem::take(&mut last);
        }
        let mut next = Vec::new();
        for parent in level {
            // In a full mesh, the root's own edges reach all peers.
            if left == 0 {
                return;
            }
            if stopped[parent] && parent != root && !is_last {
                last.push(parent);
                continue;
            }
            graph.visit_linked(parent, &mut seen, |child| {
                left = left.saturating_sub(1);
                visit(parent, child);
                next.push(child);
            });
        }
        next.sort_unstable();
        level = next;
    }
}

#[cfg(test)]
mod tests;
