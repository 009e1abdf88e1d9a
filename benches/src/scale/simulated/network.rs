//! All simulated peers, in a sparse mesh in which the real weaved has the number 0.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::Result;
use gossip::hostile::Forged;
use gossip::{KernelPath, Mesh, MeshMode, PeerRecord, Timers};
use model::{PeerName, ShortId};
use rand::SeedableRng as _;
use rand::rngs::StdRng;

use super::neighbor::Neighbor;
use super::peer::{EPOCH, Peer};
use super::records::{neighbors_of, record};
use crate::pieces::mesh::{bytes, config, key, meet, mesh_with, without_silence};
use crate::scale::workload::CONTAINERS;

/// Peers have up to so many containers more or fewer, because only certain numbers change their record of addresses
const SPREAD: u32 = 4;

/// Distance between two peers that change after each other; a prime, so that all have their turn
const STRIDE: usize = 1009;

pub(super) struct Network {
    /// The names of all hosts, by their numbers
    pub(super) names: Vec<PeerName>,
    /// The first one also has the copy of all state, which the neighbors share
    peers: Vec<Peer>,
    neighbors: Vec<Neighbor>,
    next_workload: u32,
    turn: usize,
}

impl Network {
    pub(super) fn new(weaved: PeerName, count: u16) -> Result<Self> {
        let names = Vec::from_iter(
            [weaved]
                .into_iter()
                .chain((1..=count).map(|number| key(number).peer_name())),
        );
        let founders = BTreeSet::from_iter(names.iter().copied());
        let peers = (1..=count)
            .map(|number| Peer::new(key(number), model::Uid(number.into()), &founders))
            .collect::<Result<_>>()?;
        let mut network = Self {
            names,
            peers,
            neighbors: Vec::new(),
            next_workload: CONTAINERS,
            turn: 0,
        };
        network.peers[0].reach(&founders);
        // A new allocator waits for news of an earlier run.
        std::thread::sleep(3 * ipam::Timers::default().settle);
        for peer in 0..count {
            network.start_on(
                peer.into(),
                CONTAINERS + SPREAD - u32::from(peer) % (2 * SPREAD + 1),
            )?;
        }
        Ok(network)
    }

    /// Connects the neighbors of the real weaved, from the namespace of this thread
    pub(super) fn connect(&mut self, weaved: SocketAddr, taken_id: ShortId) -> Result<()> {
        let count = self.names.len();
        let linked = |number| neighbors_of(number, count).into_iter();
        let neighbors = Vec::from_iter(linked(0));
        let is_distant = |number: &usize| *number != 0 && !neighbors.contains(number);
        let short_id = |number: usize| ShortId::truncated(taken_id.value() + number as u16);
        let records = Vec::from_iter((0..count).filter(is_distant).map(|number| {
            let identity = key(number as u16);
            let record = record(
                number,
                &identity,
                linked(number).map(|other| (other, self.names[other])),
            );
            (
                PeerRecord {
                    short_id: short_id(number),
                    ..record
                },
                identity,
            )
        }));
        let mut meshes = Vec::new();
        for &number in &neighbors {
            let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
            let timers = Timers {
                silence: without_silence().silence,
                ..Timers::default()
            };
            let mut config = config(number as u16, timers, MeshMode::Sparse, false);
            config.epoch = EPOCH;
            config.short_id = Some(short_id(number));
            config.offer.kernel_path = KernelPath::None;
            config.offer.sleeve_port = socket.local_addr()?.port();
            let now = Instant::now();
            let mut mesh = Mesh::new(config, StdRng::seed_from_u64(number as u64), now);
            // A mesh lists only peers that have connected. These deliver all records, and then stay silent.
            let mut last = None;
            for other in linked(number).filter(is_distant) {
                let mut distant = mesh_with(other as u16, without_silence(), MeshMode::Full, false, now);
                last = Some((meet(&mut mesh, &mut distant, other as u16, now), distant));
            }
            if let Some(([here, there], mut distant)) = last {
                for some in records.chunks(100) {
                    distant.forge(mesh.name(), Forged::Records(some.to_vec()));
                    mesh.handle_input(here, &bytes(&mut distant, there), now);
                }
            }
            meshes.push((mesh, socket));
        }
        // All at once, because weaved waits only a few seconds for a handshake.
        for (mesh, socket) in meshes {
            self.neighbors.push(Neighbor::connect(mesh, socket, weaved)?);
        }
        // The neighbors share one thread, which would miss heartbeats if several of them sent the whole state at once.
        for neighbor in 0..self.neighbors.len() {
            self.serve_until(Instant::now() + Duration::from_secs(3))?;
            self.neighbors[neighbor].speak(&mut self.peers[0])?;
        }
        Ok(())
    }

    /// Starts a container on the next peer, and returns its address
    pub(super) fn start(&mut self) -> Result<Ipv4Addr> {
        self.turn = (self.turn + STRIDE) % self.peers.len();
        self.start_on(self.turn, 1)
    }

    /// Stops a container on a peer that has had no recent start
    pub(super) fn stop(&mut self) -> Result<()> {
        let peer = (self.turn + self.peers.len() / 2) % self.peers.len();
        self.peers[peer].stop_oldest()?;
        self.spread(peer)
    }

    pub(super) fn container_count(&self) -> usize {
        self.peers.iter().map(Peer::container_count).sum()
    }

    pub(super) fn serve_until(&mut self, end: Instant) -> Result<()> {
        self.serve_while(|| Instant::now() < end)
    }

    /// Serves the real weaved while another thread acts
    pub(super) fn serve_during<T: Send>(&mut self, act: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        std::thread::scope(|scope| {
            let acting = scope.spawn(act);
            self.serve_while(|| !acting.is_finished())?;
            acting
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn serve_while(&mut self, goes_on: impl Fn() -> bool) -> Result<()> {
        loop {
            for neighbor in &mut self.neighbors {
                neighbor.serve(&mut self.peers[0])?;
            }
            if !goes_on() {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    fn start_on(&mut self, peer: usize, count: u32) -> Result<Ipv4Addr> {
        let first = self.next_workload;
        self.next_workload += count;
        let address = self.peers[peer].start(first..self.next_workload)?;
        self.spread(peer)?;
        Ok(address)
    }

    fn spread(&mut self, peer: usize) -> Result<()> {
        let origin = self.peers[peer].name;
        for (channel, message) in self.peers[peer].take_messages() {
            let copy = &mut self.peers[0];
            copy.merge(origin, channel, &message)?;
            for neighbor in &mut self.neighbors {
                neighbor.relay(origin, channel, &message, copy)?;
            }
        }
        Ok(())
    }
}
