//! A virtual network of whole control planes on a virtual clock.
//!
//! Each host executes the commands of its control plane as the control task does, but on the virtual network: TCP
//! segments are delayed on a cut wire, UDP datagrams are lost on a cut or too narrow one.

mod execute;
mod flights;
mod host;
mod operator;
mod quota;
mod wires;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use dns::{Filter, Names};
use fallback_sleeve::datagram::SessionId;
use gossip::{Channel, Departure, Passwords, Psk};
use model::{ContainerId, PathKind, PeerName, Underlay};
use overlay::TunnelFault;
use sim::{Agenda, link};
use zeroize::Zeroizing;

use crate::request::{MeshRequest, Request, RequestId};
use flights::Flight;
pub(crate) use host::{Host, Setup};
use wires::Streams;
pub(crate) use wires::Wire;

/// One-way latency between any two hosts
const LATENCY: Duration = Duration::from_micros(300);

/// Port for TCP and the sleeve; VXLAN uses the next port
pub(crate) const PORT: u16 = 6783;

/// Time to keep the path to a stopped neighbor
pub(crate) const STOP_GRACE: Duration = Duration::from_secs(300);

/// Hosts and the wires between them
pub(crate) struct World {
    start: Instant,
    now: Instant,
    pub(crate) hosts: Vec<Host>,
    cut: Vec<((usize, usize), Wire)>,
    /// Largest IP packet that passes on any wire
    pub(crate) path_mtu: u16,
    /// Routers report packets that are too large
    pub(crate) routers_report: bool,
    streams: Streams,
    in_flight: Agenda<Instant, Flight>,
    /// Captured heartbeats, if a capture runs
    captured: Option<Vec<Flight>>,
}

impl World {
    /// Returns hosts that have just started and know no peers
    pub(crate) fn new<const N: usize>(setups: [Setup; N]) -> Self {
        replica::simulation::remember_signatures();
        let start = Instant::now();
        let mut world = Self {
            start,
            now: start,
            hosts: Vec::new(),
            cut: Vec::new(),
            path_mtu: u16::MAX,
            routers_report: false,
            streams: Streams::default(),
            in_flight: Agenda::default(),
            captured: None,
        };
        for (index, setup) in setups.into_iter().enumerate() {
            world.hosts.push(Host::new(index, setup));
            world.boot(index);
        }
        world
    }

    /// Returns two hosts; the first one connects to the second one
    pub(crate) fn pair(one: Setup, two: Setup) -> Self {
        let mut world = Self::new([one, two]);
        world.connect(0, 1);
        world
    }

    /// Adds a host to the targets of another host
    pub(crate) fn connect(&mut self, from: usize, to: usize) {
        let target = self.hosts[to].target();
        let now = self.now;
        if let Some(plane) = &mut self.hosts[from].plane {
            plane.mesh.set_targets(vec![target], false, now);
        }
        self.execute_commands(from);
    }

    /// Starts the daemon of a host with the persisted state
    pub(crate) fn boot(&mut self, host: usize) {
        self.hosts[host].boot(self.now);
        self.execute_commands(host);
    }

    /// Kills a daemon as `kill -9` does: the kernel closes the streams
    pub(crate) fn kill(&mut self, host: usize) {
        self.hosts[host].plane = None;
        for stream in self.streams.close_all_of(host) {
            self.schedule_tcp(host, stream);
        }
    }

    /// Stops a daemon as `kill -STOP` does: the kernel closes no stream, and forwards
    pub(crate) fn stall(&mut self, host: usize) {
        self.hosts[host].plane = None;
        self.streams.forget_all_of(host);
    }

    /// Keeps a daemon from running for a while, as a busy host does; its sockets keep what arrives
    pub(crate) fn pause(&mut self, host: usize, time: Duration) {
        self.hosts[host].paused_until = Some(self.now + time);
    }

    /// Cuts the power of a host: no stream is closed
    pub(crate) fn unplug(&mut self, host: usize) {
        self.stall(host);
        self.delete_datapath(host);
    }

    /// Ends the forwarding in the kernel of a host
    pub(crate) fn delete_datapath(&mut self, host: usize) {
        self.hosts[host].returns_echoes_of.clear();
    }

    /// Stops a daemon in an orderly way
    pub(crate) fn stop(&mut self, host: usize, departure: Departure) {
        let now = self.now;
        if let Some(plane) = &mut self.hosts[host].plane {
            plane.shut_down(departure, now);
        }
        self.execute_commands(host);
        self.kill(host);
    }

    /// Cuts a wire between two hosts until [`Self::heal`]
    pub(crate) fn cut(&mut self, a: usize, b: usize, wire: Wire) {
        self.cut.push((link(a, b), wire));
    }

    /// Removes all cuts
    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }

    /// Adds a name for a container of a host
    pub(crate) fn name(&mut self, host: usize, name: &str, container: ContainerId, address: Ipv4Addr) {
        self.names(host, |names| {
            names.add(name, container, address).unwrap();
        });
    }

    /// Removes all names of a container of a host
    pub(crate) fn remove_names(&mut self, host: usize, container: ContainerId) {
        self.names(host, |names| {
            let container = Some(container);
            let filter = Filter {
                container,
                ..Filter::default()
            };
            assert!(names.remove(&filter).unwrap() > 0);
        });
    }

    fn names(&mut self, host: usize, change: impl FnOnce(&mut Names)) {
        let plane = self.hosts[host].plane.as_mut().unwrap();
        change(&mut plane.names.state);
        self.execute_commands(host);
    }

    /// Sends a query from one host to another
    pub(crate) fn ask(&mut self, from: usize, to: usize, id: RequestId) {
        let (peer, now) = (self.hosts[to].name(), self.now);
        let request = Request::Mesh(MeshRequest::Ask(peer, b"query".to_vec()));
        let plane = self.hosts[from].plane.as_mut().unwrap();
        plane.handle_request(id, request, now);
        self.execute_commands(from);
    }

    /// Sends a message from one host to another on a channel
    pub(crate) fn send(&mut self, from: usize, to: usize, channel: Channel, bytes: &[u8]) {
        let (peer, now) = (self.hosts[to].name(), self.now);
        let plane = self.hosts[from].plane.as_mut().unwrap();
        plane.mesh.send(peer, channel, bytes.to_vec(), now).unwrap();
        self.execute_commands(from);
    }

    /// Sets the passwords that a host accepts, of one byte each; it connects with `current`, which is 7 at the start
    pub(crate) fn set_passwords(&mut self, host: usize, current: u8, other: Option<u8>) {
        let psk = |byte: u8| Psk::new(Zeroizing::new([byte; 32]));
        let passwords = Passwords {
            current: Some(psk(current)),
            other: other.map(psk),
        };
        let now = self.now;
        if let Some(plane) = &mut self.hosts[host].plane {
            let state = other.map_or(api::PasswordState::Set, |_other| api::PasswordState::Rotating);
            plane.set_passwords(passwords, crate::PasswordStatus { state, weak: false }, now);
        }
        self.execute_commands(host);
    }

    /// Sets the UDP ports for which a host cannot create VXLAN ports
    pub(crate) fn fail_vxlan_ports(&mut self, host: usize, ports: std::collections::BTreeSet<u16>) {
        let now = self.now;
        if let Some(plane) = &mut self.hosts[host].plane {
            plane.set_failing_vxlan_ports(ports, now);
        }
        self.execute_commands(host);
    }

    /// Sets the neighbors for which a host cannot create devices
    pub(crate) fn set_tunnel_faults(
        &mut self,
        host: usize,
        faults: impl IntoIterator<Item = (PeerName, TunnelFault)>,
    ) {
        let now = self.now;
        if let Some(plane) = &mut self.hosts[host].plane {
            plane.set_tunnel_faults(faults.into_iter().collect(), now);
        }
        self.execute_commands(host);
    }

    pub(crate) fn set_underlay_mtu(&mut self, host: usize, underlay_mtu: u16) {
        self.hosts[host].underlay_mtu = underlay_mtu;
        let now = self.now;
        let underlay = Underlay {
            mtu: underlay_mtu,
            addresses: [self.hosts[host].address].into(),
        };
        if let Some(plane) = &mut self.hosts[host].plane {
            plane.network_changed(&underlay, now);
        }
        self.execute_commands(host);
    }

    pub(crate) const fn now(&self) -> Instant {
        self.now
    }

    /// Returns the time since the start
    pub(crate) fn elapsed(&self) -> Duration {
        self.now - self.start
    }

    /// Advances the clock
    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(next) = self.next().filter(|next| *next <= end) {
            self.step(next);
        }
        self.now = end;
    }

    /// Advances the clock until the condition holds, and returns the elapsed time
    #[track_caller]
    pub(crate) fn wait(
        &mut self,
        event: &str,
        limit: Duration,
        condition: impl Fn(&Self) -> bool,
    ) -> Duration {
        let start = self.now;
        while !condition(self) {
            let next = self.next().filter(|next| *next <= start + limit);
            let Some(next) = next else {
                let lines: Vec<String> = self.hosts.iter().map(|host| host.line(self.now)).collect();
                panic!("not within {limit:?}: {event}; {lines:#?}");
            };
            self.step(next);
        }
        self.now - start
    }

    /// Returns the number of writes of a host to control connections
    pub(crate) fn writes(&self, host: usize) -> u64 {
        self.hosts[host].writes
    }

    /// Returns the number of heartbeats that a host has sent
    pub(crate) fn heartbeats(&self, host: usize) -> u64 {
        self.hosts[host].heartbeats
    }

    /// Returns `status connections` of a host in short form
    pub(crate) fn line(&self, host: usize) -> String {
        self.hosts[host].line(self.now)
    }

    /// Returns true if two hosts use this path to each other
    pub(crate) fn path(&self, a: usize, b: usize, path: Option<PathKind>) -> bool {
        let is = |from: &Host, to: &Host| from.path_to(to) == path;
        is(&self.hosts[a], &self.hosts[b]) && is(&self.hosts[b], &self.hosts[a])
    }

    fn next(&self) -> Option<Instant> {
        let flights = self.in_flight.next_at();
        let timers = self.hosts.iter().filter_map(Host::timeout);
        flights.into_iter().chain(timers).min()
    }

    fn step(&mut self, next: Instant) {
        self.now = self.now.max(next);
        while let Some((_, flight)) = self.in_flight.pop_due(self.now) {
            self.deliver(flight);
        }
        for host in 0..self.hosts.len() {
            self.run_timers(host);
        }
    }

    fn run_timers(&mut self, host: usize) {
        if self.hosts[host].timeout().is_some_and(|due| due <= self.now) {
            self.hosts[host].handle_timeout(self.now);
            self.execute_commands(host);
        }
    }

    pub(crate) fn execute_commands(&mut self, host: usize) {
        self.count_step(host);
        while let Some(command) = self.hosts[host].poll_command(self.now) {
            self.count_step(host);
            self.execute(host, command);
        }
    }

    fn is_cut(&self, a: usize, b: usize, wire: Wire) -> bool {
        let unplugged = |host: usize| self.hosts[host].plane.is_none() && wire != Wire::Tcp;
        self.is_wire_cut(a, b, wire) || unplugged(a) || unplugged(b)
    }

    fn is_wire_cut(&self, a: usize, b: usize, wire: Wire) -> bool {
        let mut cuts = self.cut.iter();
        cuts.any(|(ends, cut)| *ends == link(a, b) && (*cut == wire || *cut == Wire::All))
    }

    /// Starts a capture of all heartbeats
    pub(crate) fn capture(&mut self) {
        self.captured = Some(Vec::new());
    }

    fn record(&mut self, flight: &Flight) {
        self.captured.iter_mut().for_each(|all| all.push(flight.clone()));
    }

    /// Sends the captured heartbeats again, from their own source or from another address; returns their number
    pub(crate) fn replay(&mut self, source: Option<IpAddr>) -> usize {
        let all = self.captured.clone().unwrap_or_default();
        let count = all.len();
        for mut flight in all {
            if let Some(address) = source {
                match &mut flight {
                    Flight::Heartbeat { from, .. } => *from = address,
                    Flight::SleeveHeartbeat { from, .. } => from.set_ip(address),
                    Flight::Dial { .. }
                    | Flight::Refused { .. }
                    | Flight::Tcp { .. }
                    | Flight::Echo { .. } => {}
                }
            }
            self.schedule(LATENCY, flight);
        }
        count
    }

    /// Sends a forged heartbeat of a neighbor to a host, on both paths
    pub(crate) fn forge(&mut self, to: usize, neighbor: usize, from: IpAddr, body: &[u8]) {
        let name = self.hosts[neighbor].name();
        let topology = &self.hosts[to].plane().topology;
        let source = topology.peers[&name].short_id;
        self.schedule(
            LATENCY,
            Flight::Heartbeat {
                to,
                source,
                from,
                body: body.to_vec(),
                frame_len: 60,
            },
        );
        let sessions: Vec<SessionId> = self.hosts[to].listening.keys().copied().collect();
        for session in sessions {
            let flight = Flight::SleeveHeartbeat {
                to,
                session,
                from: SocketAddr::new(from, PORT),
                body: body.to_vec(),
                len: 60,
            };
            self.schedule(LATENCY, flight);
        }
    }

    fn schedule_tcp(&mut self, from: usize, stream: usize) {
        let to = self.streams.other(stream, from);
        self.schedule(LATENCY, Flight::Tcp { to, stream });
    }

    fn schedule(&mut self, time: Duration, flight: Flight) {
        self.in_flight.plan(self.now + time, flight);
    }
}
