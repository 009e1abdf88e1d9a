//! One mesh among many peers that only send their records.
//!
//! A host of a large network costs what it receives, so one real mesh is enough to measure it.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use gossip::hostile::Forged;
use gossip::{Channel, ConnId, Event, Link, Mesh, MeshMode, Output, PeerRecord};
use model::{PeerName, ShortId, Uid};
use nix::time::{ClockId, clock_gettime};
use replica::{Identity, Signature};

use super::mesh::{PORT, connect, key, mesh_with, without_silence};

/// Connections between the peers
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Around {
    /// All peers are connected to all others
    Full,
    /// Each peer is connected to eight others
    Sparse,
}

/// Number of neighbors through which a record arrives in a sparse mesh, on average
const COPIES: usize = 4;

/// Distances between connected peers of a sparse mesh, along a ring
const CHORDS: [usize; 4] = [1, 13, 97, 389];

/// One mesh, and peers that send their records to it
pub struct Crowd {
    hub: Mesh,
    around: Around,
    neighbors: Vec<Neighbor>,
    peers: Vec<Peer>,
    now: Instant,
    spent: Duration,
}

struct Neighbor {
    mesh: Mesh,
    /// Id of its connection at the measured mesh
    conn: ConnId,
}

struct Peer {
    identity: Identity,
    name: PeerName,
    version: u64,
}

impl Crowd {
    /// Creates a network of this many peers; all know each other. Returns the CPU time of the measured mesh, too
    pub fn new(around: Around, peers: u16) -> (Self, Duration) {
        let now = Instant::now();
        let (mode, discovery) = match around {
            Around::Full => (MeshMode::Full, true),
            // The mesh must not replace the neighbors that it has here.
            Around::Sparse => (MeshMode::Sparse, false),
        };
        let mut crowd = Self {
            hub: mesh_with(0, without_silence(), mode, discovery, now),
            around,
            neighbors: vec![],
            peers: (0..peers).map(peer).collect(),
            now,
            spent: Duration::ZERO,
        };
        for number in crowd.linked(0) {
            crowd.meet(number);
        }
        // A neighbor introduces a limited number of peers at once.
        for numbers in (1..crowd.peers.len()).collect::<Vec<_>>().chunks(512) {
            crowd.change(numbers, 1);
        }
        crowd.run_for(Duration::from_secs(5));
        assert_eq!(crowd.hub.topology().peers.len(), crowd.peers.len());
        let spent = crowd.take_spent();
        (crowd, spent)
    }

    /// Returns the CPU time that the measured mesh took since the last call
    pub fn take_spent(&mut self) -> Duration {
        std::mem::take(&mut self.spent)
    }

    /// Returns the measured mesh
    pub fn into_mesh(self) -> Mesh {
        self.hub
    }

    /// Adds a peer: it and its neighbors change their records when they connect, and again when they have a path
    pub fn join(&mut self) {
        let number = self.peers.len();
        self.peers.push(peer(number as u16));
        let mut changed = self.linked(number);
        changed.retain(|other| *other != 0);
        changed.push(number);
        if self.around == Around::Full {
            self.meet(number);
        }
        for _version in 0..2 {
            self.change(&changed, COPIES);
            self.run_for(Duration::from_millis(100));
        }
        assert_eq!(self.hub.topology().peers.len(), self.peers.len());
    }

    /// Changes the record of one peer after another
    pub fn churn(&mut self, changes: usize, interval: Duration) {
        for change in 0..changes {
            let number = 1 + change * 31 % (self.peers.len() - 1);
            self.change(&[number], COPIES);
            self.run_for(interval);
        }
    }

    /// Receives a short message from each neighbor, each as an input of its own; returns their number
    pub fn hear_all(&mut self) -> usize {
        let name = self.hub.name();
        for at in 0..self.neighbors.len() {
            let neighbor = &mut self.neighbors[at];
            let sent = neighbor.mesh.send(name, Channel(99), vec![1], self.now);
            sent.expect("the neighbor is connected");
            self.transfer(at);
        }
        self.neighbors.len()
    }

    /// Connects a peer to the measured mesh
    fn meet(&mut self, number: usize) {
        let mut leaf = mesh_with(number as u16, without_silence(), MeshMode::Full, false, self.now);
        let (conn, there) = connect(&mut self.hub, &mut leaf, number as u16, self.now);
        let peer = leaf.name();
        self.neighbors.push(Neighbor { mesh: leaf, conn });
        let at = self.neighbors.len() - 1;
        // Anything that the mesh sends after the greeting is of no interest.
        loop {
            let (replies, is_up) = self.transfer(at);
            if is_up {
                break;
            }
            self.neighbors[at].mesh.handle_input(there, &replies, self.now);
        }
        self.timed(|hub, now| hub.path_established(peer, true, now));
    }

    /// Sends new versions of these peers' records, in a sparse mesh through several neighbors
    fn change(&mut self, numbers: &[usize], copies: usize) {
        for number in numbers {
            self.peers[*number].version += 1;
        }
        let hub = self.hub.name();
        for at in 0..self.neighbors.len() {
            let is_sender = |number: &&usize| match self.around {
                Around::Full => **number == at + 1,
                Around::Sparse => (**number + at) % self.neighbors.len() < copies,
            };
            let sent: Vec<usize> = numbers.iter().filter(is_sender).copied().collect();
            if sent.is_empty() {
                continue;
            }
            let records = sent.iter().map(|number| {
                let identity = self.peers[*number].identity.clone();
                (self.record(*number), identity)
            });
            let records = Forged::Records(records.collect());
            self.neighbors[at].mesh.forge(hub, records);
            self.transfer(at);
        }
    }

    /// Runs the timers of the measured mesh for this time
    fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some((due, _reason)) = self.hub.poll_timeout().filter(|(due, _)| *due <= end) {
            self.now = self.now.max(due);
            self.timed(Mesh::handle_timeout);
        }
        self.now = end;
    }

    /// Transfers the bytes that a neighbor has to send; returns the replies, and true if it reports the connection
    fn transfer(&mut self, at: usize) -> (Vec<u8>, bool) {
        let Neighbor { mesh, conn } = &mut self.neighbors[at];
        let conn = *conn;
        let sent: Vec<Output> = std::iter::from_fn(|| mesh.poll_output()).collect();
        let is_up = |output: &Output| matches!(output, Output::Event(Event::NeighborUp { .. }));
        let is_up = sent.iter().any(is_up);
        let mut replies = vec![];
        for piece in bytes_on(None, sent).chunks(READ) {
            replies.extend(self.timed(|hub, now| hub.handle_input(conn, piece, now)));
        }
        (bytes_on(Some(conn), replies), is_up)
    }

    /// Calls the measured mesh as its driver does, and adds the CPU time of the call
    fn timed(&mut self, call: impl FnOnce(&mut Mesh, Instant)) -> Vec<Output> {
        let start = cpu();
        call(&mut self.hub, self.now);
        let outputs: Vec<Output> = std::iter::from_fn(|| self.hub.poll_output()).collect();
        std::hint::black_box(self.hub.poll_timeout());
        self.spent += cpu() - start;
        let is_lost = |output: &Output| matches!(output, Output::Close { .. });
        assert!(!outputs.iter().any(is_lost), "a connection ended");
        outputs
    }

    fn linked(&self, number: usize) -> Vec<usize> {
        self.around.linked(number, self.peers.len())
    }

    fn record(&self, number: usize) -> PeerRecord {
        let peer = &self.peers[number];
        let neighbors = self
            .linked(number)
            .into_iter()
            .map(|other| (other, self.peers[other].name));
        PeerRecord {
            version: peer.version,
            ..record(number, &peer.identity, neighbors)
        }
    }
}

impl Around {
    /// Returns the numbers of a peer's neighbors among `count` peers
    pub(crate) fn linked(self, number: usize, count: usize) -> Vec<usize> {
        let mut linked: Vec<usize> = match self {
            Self::Full => (0..count).collect(),
            Self::Sparse => {
                let ways = CHORDS.iter().map(|chord| chord % count);
                ways.flat_map(|chord| [(number + chord) % count, (number + count - chord) % count])
                    .collect()
            }
        };
        linked.retain(|other| *other != number);
        linked.sort_unstable();
        linked.dedup();
        linked
    }
}

/// Returns a record that replaces the one of the peer's own mesh
pub(crate) fn record(
    number: usize,
    identity: &Identity,
    neighbors: impl Iterator<Item = (usize, PeerName)>,
) -> PeerRecord {
    let link = |(other, name)| {
        let link = Link {
            address: address(other),
            outbound: other < number,
            established: true,
            stopped: false,
        };
        (name, link)
    };
    PeerRecord {
        name: identity.peer_name(),
        key: identity.key(),
        nickname: format!("host{number}").parse().expect("a nickname"),
        uid: Uid(number as u64),
        epoch: 2,
        version: 1,
        short_id: ShortId::truncated(number as u16),
        addresses: vec![address(number)],
        connections: neighbors.map(link).collect(),
        disputes: vec![],
        signature: Signature::default(),
    }
}

fn peer(number: u16) -> Peer {
    let identity = key(number);
    Peer {
        name: identity.peer_name(),
        identity,
        version: 0,
    }
}

fn address(number: usize) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::from(0x0a00_0001 + number as u32), PORT))
}

/// Returns the bytes to send on this connection, or on all
fn bytes_on(conn: Option<ConnId>, outputs: Vec<Output>) -> Vec<u8> {
    let bytes = outputs.into_iter().filter_map(|output| match output {
        Output::Send { conn: on, bytes } if conn.is_none_or(|conn| conn == on) => Some(bytes),
        Output::Send { .. } | Output::Dial { .. } | Output::Close { .. } | Output::Event(_) => None,
    });
    bytes.flatten().collect()
}

/// Returns the CPU time of this thread
fn cpu() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)
        .expect("every Linux has this clock")
        .into()
}

/// Maximum size of an input: the driver reads this much at once
const READ: usize = 16 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measured_mesh_keeps_its_neighbors() {
        for (around, neighbors) in [(Around::Full, 39), (Around::Sparse, 8)] {
            let (mut crowd, _spent) = Crowd::new(around, 40);
            crowd.join();
            crowd.churn(20, Duration::from_millis(20));
            assert!(crowd.hear_all() >= neighbors);
        }
    }
}
