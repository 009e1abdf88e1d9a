//! TCP between the hosts: bytes in order, in random segments, delayed by a cut, lost by a reset.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use gossip::{ConnId, DialId, Disconnect};
use model::Target;
use rand::RngExt;
use sim::link;

use super::{HostId, Input, SimEvent, World};

pub(super) type WireId = u64;
/// End of a wire: 0 dialed, 1 accepted
pub(super) type Side = usize;

/// TCP connection
pub(super) struct Wire {
    ends: [End; 2],
    hosts: [HostId; 2],
    /// Earliest time of the next arrival at each side
    arrival: [Instant; 2],
    /// Segments that arrived but cannot be read, because of a cut
    stalled: [Vec<Segment>; 2],
}

/// State of one end of a wire
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// The kernel has the connection, and the host's daemon does not know it yet
    Waiting,
    Open(ConnId),
    Closed,
}

/// Unit of data on a wire
#[derive(Debug)]
pub(super) enum Segment {
    Bytes(Vec<u8>),
    End(Disconnect),
}

impl World {
    /// Blocks all packets between two hosts
    pub fn cut(&mut self, a: HostId, b: HostId) {
        self.cut_tcp(a, b);
        for (at, to) in [(a, b), (b, a)] {
            let missed = self.now + Duration::from_millis(1500);
            self.plan(missed, SimEvent::Path { at, to, up: false });
        }
    }

    /// Blocks TCP between two hosts, but not data
    pub fn cut_tcp(&mut self, a: HostId, b: HostId) {
        self.cuts.insert(link(a, b));
    }

    /// Removes the block between two hosts
    pub fn heal(&mut self, a: HostId, b: HostId) {
        if !self.cuts.remove(&link(a, b)) {
            return;
        }
        for (at, to) in [(a, b), (b, a)] {
            let seen = self.now + Duration::from_millis(500);
            self.plan(seen, SimEvent::Path { at, to, up: true });
        }
        let between = |wire: &Wire| link(wire.hosts[0], wire.hosts[1]) == link(a, b);
        let wires = self.wires.iter().filter(|(_, wire)| between(wire));
        let wires: Vec<WireId> = wires.map(|(id, _)| *id).collect();
        for id in wires {
            self.retransmit(id);
        }
    }

    /// Resets one random TCP connection at both ends; data in transit is lost
    pub fn reset_one(&mut self) {
        let Some(last) = self.wires.keys().next_back().copied() else {
            return;
        };
        let from = self.rng.random_range(0..=last);
        let wire = self.wires.range(from..).next().map_or(last, |(id, _)| *id);
        self.agenda
            .retain(|event| !matches!(event, SimEvent::Arrive { wire: of, .. } if *of == wire));
        for side in 0..2 {
            self.arrive(wire, side, Segment::End(Disconnect::Reset));
        }
    }

    /// Connects to a target, as far as the kernels of both hosts do it
    pub(super) fn connect(&mut self, from: HostId, dial: DialId, target: &Target) {
        let remote = target.address(PORT);
        let to = remote.and_then(host_at).filter(|to| *to < self.hosts.len());
        let is_cut = to.is_some_and(|to| self.cuts.contains(&link(from, to)));
        let reached = match (to, remote) {
            _ if is_cut => Err("no route to host"),
            (Some(to), _) if self.hosts[to].is_hidden => Err("connection timed out"),
            (Some(to), Some(remote)) if self.hosts[to].mesh.is_some() => Ok((to, remote)),
            _ => Err("connection refused"),
        };
        let (to, remote) = match reached {
            Ok(reached) => reached,
            Err(error) => {
                let result = Err(error.to_owned());
                return self.hand_over(from, Input::Dialed { dial, result });
            }
        };
        let (wire, local) = (self.next_wire, ephemeral(from, self.next_wire));
        self.next_wire += 1;
        let new = Wire {
            ends: [End::Waiting; 2],
            hosts: [from, to],
            arrival: [self.now; 2],
            stalled: [vec![], vec![]],
        };
        self.wires.insert(wire, new);
        self.hand_over(to, Input::Accepted { wire, local, remote });
        let result = Ok((wire, local, remote));
        self.hand_over(from, Input::Dialed { dial, result });
    }

    /// Notes the decision of a host's daemon about a new connection
    pub(super) fn attach(&mut self, id: WireId, side: Side, host: HostId, conn: Option<ConnId>) {
        let Some(conn) = conn else {
            return self.close(id, side, Disconnect::Reset);
        };
        self.hosts[host].wires.insert(conn, (id, side));
        if let Some(wire) = self.wires.get_mut(&id) {
            wire.ends[side] = End::Open(conn);
        }
    }

    /// Schedules the arrival of a segment, after earlier ones
    pub(super) fn arrive(&mut self, id: WireId, side: Side, segment: Segment) {
        let delay = self.delay();
        let Some(wire) = self.wires.get_mut(&id) else {
            return;
        };
        let when = (self.now + delay).max(wire.arrival[side]);
        wire.arrival[side] = when;
        let wire = id;
        self.plan(when, SimEvent::Arrive { wire, side, segment });
    }

    /// Delivers a segment to the host; it waits during a cut, or if others wait before it
    pub(super) fn deliver(&mut self, id: WireId, side: Side, segment: Segment) {
        let Some(wire) = self.wires.get_mut(&id) else {
            return;
        };
        let [a, b] = wire.hosts;
        if self.cuts.contains(&link(a, b)) || !wire.stalled[side].is_empty() {
            wire.stalled[side].push(segment);
        } else {
            let (host, wire) = (wire.hosts[side], id);
            self.hand_over(host, Input::Read { wire, side, segment });
        }
    }

    /// Delivers all segments that waited for the end of a cut
    fn retransmit(&mut self, id: WireId) {
        for side in 0..2 {
            let stalled = self.wires.get_mut(&id);
            let stalled = stalled.map(|wire| std::mem::take(&mut wire.stalled[side]));
            for segment in stalled.unwrap_or_default() {
                self.deliver(id, side, segment);
            }
        }
    }

    /// Passes a segment to the host's mesh
    pub(super) fn read(&mut self, host: HostId, id: WireId, side: Side, segment: Segment) {
        let Some(End::Open(conn)) = self.wires.get(&id).map(|wire| wire.ends[side]) else {
            return;
        };
        match segment {
            Segment::Bytes(bytes) => {
                let cut = self.rng.random_range(1..=bytes.len());
                for piece in bytes.chunks(cut) {
                    self.with(host, |mesh, now| mesh.handle_input(conn, piece, now));
                }
            }
            Segment::End(how) => {
                self.unplug(id, side);
                self.with(host, |mesh, now| mesh.disconnected(conn, how, now));
            }
        }
    }

    /// Closes one side; the other reads the end after all earlier data
    pub(super) fn close(&mut self, id: WireId, side: Side, how: Disconnect) {
        self.unplug(id, side);
        self.arrive(id, 1 - side, Segment::End(how));
    }

    fn unplug(&mut self, id: WireId, side: Side) {
        let Some(wire) = self.wires.get_mut(&id) else {
            return;
        };
        if let End::Open(conn) = std::mem::replace(&mut wire.ends[side], End::Closed) {
            self.hosts[wire.hosts[side]].wires.remove(&conn);
        }
        if wire.ends == [End::Closed; 2] {
            self.wires.remove(&id);
        }
    }
}

/// Returns the address on which the host listens
pub fn address(id: HostId) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::from(FIRST + id as u32), PORT))
}

fn host_at(at: SocketAddr) -> Option<HostId> {
    match at.ip() {
        IpAddr::V4(ip) if at.port() == PORT => Some(ip.to_bits().checked_sub(FIRST)? as HostId),
        IpAddr::V4(_) | IpAddr::V6(_) => None,
    }
}

fn ephemeral(id: HostId, wire: WireId) -> SocketAddr {
    SocketAddr::new(address(id).ip(), 32768 + (wire % 28000) as u16)
}

/// Address of the first host: 10.0.0.1
const FIRST: u32 = 0x0a00_0001;

pub(super) const PORT: u16 = 6783;
