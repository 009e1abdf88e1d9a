//! Paths to neighbors: probes, keys and the choice between both paths.
//!
//! [`PathParams`], heartbeats and the time are inputs; heartbeats, keys and changes of paths are outputs.
//! Nothing here knows the connection over which two hosts agree on the parameters and exchange messages about keys.

mod chosen_path;
mod echoes;
mod heartbeat_channel;
mod heartbeat_filter;
mod heartbeat_frame;
mod kernel_mtu;
mod last_path;
mod neighbor;
mod params;
mod probes;
mod release;
mod settings;
mod strain;
#[cfg(test)]
mod tests;
mod traffic;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{PathPing, PathReason, PeerRef};
use fallback_sleeve::Opener;
use fallback_sleeve::datagram::SessionId;
use fallback_sleeve::rekey::KeyMessageError;
use gossip::Entropy;
use model::{Deadlines, PathKind, PeerName, Underlay};
use overlay::TunnelFault;
use path::heartbeat::Heartbeat;
use rand::CryptoRng;
use zeroize::Zeroizing;

pub use self::chosen_path::Path;
pub use self::heartbeat_filter::{HeartbeatDrop, HeartbeatDrops, HeartbeatFilter};
pub use self::heartbeat_frame::HEARTBEAT_ETHERTYPE;
use self::neighbor::Neighbor;
pub(crate) use self::params::{HeartbeatKeys, PathParams, Protection};
pub(crate) use self::settings::Settings;
use self::strain::Strain;
pub use self::traffic::KernelFrames;
use self::traffic::KernelTraffic;
use crate::session::Session;
use crate::tunnels::{StoredTunnel, StoredTunnels};

/// Output for the control plane
#[derive(Debug)]
pub(crate) enum Output {
    /// Send a heartbeat through the kernel's datapath
    FastdpHeartbeat {
        peer: PeerName,
        udp_port: u16,
        local: IpAddr,
        remote: IpAddr,
        frame: Vec<u8>,
    },
    /// Send a heartbeat through the sleeve, padded to an outer IP packet of `size`
    SleeveHeartbeat {
        peer: PeerName,
        session: Arc<Session>,
        to: SocketAddr,
        body: [u8; Heartbeat::LEN],
        size: u16,
    },
    /// Send a message about keys to the neighbor
    KeyMessage {
        peer: PeerName,
        bytes: Zeroizing<Vec<u8>>,
    },
    /// Accept datagrams of a session
    OpenSession(Opener, Arc<Session>),
    /// Stop accepting datagrams of a session
    CloseSession(SessionId),
    /// Set the fastdp state of the neighbor; none to disable fastdp
    SetFastdp(PeerName, Option<Fastdp>),
    /// The path to the neighbor changed
    PathChanged(PeerName),
    /// The neighbor has proved another address for its sleeve
    SleeveMoved(PeerName, SocketAddr),
    /// The neighbor has no connection, but frames still reach its containers; this is repeated at the interval
    StillForwards(PeerName, Duration),
    /// True while the link to the neighbor loses most packets, so that a silence does not mean that it is gone
    Overloaded(PeerName, bool),
}

/// Way in which the connection to a held neighbor ended
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Absence {
    /// The neighbor has announced a restart
    Restart,
    /// Closed without an announcement
    Closed,
    /// Timed out
    Silence,
}

/// A neighbor that may use fastdp, independent of the path in use
#[derive(Debug, Clone)]
pub struct Fastdp {
    /// Authenticates heartbeats of the neighbor
    pub heartbeat_filter: Arc<HeartbeatFilter>,
    /// Authenticates echoes that the neighbor's kernel returned
    pub echo_filter: Arc<HeartbeatFilter>,
    /// UDP port of the neighbor
    pub udp_port: u16,
    /// Address of this host; unspecified for any
    pub local: IpAddr,
    /// Address to which heartbeats are sent, with the same IP version
    pub remote: IpAddr,
    /// Address from which frames are accepted, once the neighbor has proved it
    pub proved: Option<IpAddr>,
}

/// Data of a neighbor for `status connections`
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) path: Option<PathKind>,
    /// Time of the last change of `path`
    pub(crate) path_since: Instant,
    pub(crate) reason: Option<String>,
    pub(crate) reason_id: Option<PathReason>,
    /// No path was found in the time that a search takes
    pub(crate) is_cut_off: bool,
    pub(crate) mtu: Option<u16>,
    pub(crate) rtt: Option<Duration>,
    pub(crate) loss: BTreeMap<PathKind, api::Loss>,
    pub(crate) traffic: api::Traffic,
    pub(crate) reconnects: u64,
}

/// All neighbors
pub(crate) struct Neighbors {
    settings: Settings,
    entropy: Entropy,
    all: BTreeMap<PeerName, Neighbor>,
    /// Neighbors with a path that shows no overload
    sound: BTreeSet<PeerName>,
    deadlines: Deadlines<PeerName>,
    kernel_traffic: KernelTraffic,
    /// Number of the changes of paths that were polled
    pub(crate) path_changes: u64,
    strain: Strain,
    outputs: VecDeque<Output>,
}

impl Neighbors {
    /// Returns an empty set of neighbors; `entropy` draws their keys
    pub(crate) fn new(settings: Settings, entropy: Entropy) -> Self {
        Self {
            settings,
            entropy,
            all: BTreeMap::new(),
            sound: BTreeSet::new(),
            deadlines: Deadlines::default(),
            path_changes: 0,
            kernel_traffic: KernelTraffic::default(),
            strain: Strain::default(),
            outputs: VecDeque::new(),
        }
    }

    /// Starts the paths to a neighbor; if it is `resumed`, its path stays in use while the new parameters are proved
    pub(crate) fn up(&mut self, neighbor: PeerRef, params: PathParams, resumed: bool, now: Instant) {
        let peer = neighbor.name;
        let starts_anew = |before: &Neighbor| !resumed || before.protection() != params.protection;
        if self.all.get(&peer).is_some_and(starts_anew) {
            self.down(peer);
        }
        let slot = self.free_slot();
        let (settings, rng) = (&self.settings, self.entropy.rng());
        match self.all.get_mut(&peer) {
            Some(known) => known.reconnected(neighbor.nickname, params, settings, rng, now),
            None => {
                self.all
                    .insert(peer, Neighbor::new(neighbor, slot, params, settings, rng, now));
            }
        }
        self.poll_neighbor(peer, now);
    }

    /// Handles the loss of contact with a neighbor that may return; the path stays in use
    pub(crate) fn hold(&mut self, peer: PeerName, absence: Absence, now: Instant) {
        self.with(peer, now, |neighbor, _rng| neighbor.hold(absence, now));
    }

    /// Adds a neighbor of the previous run, unless it has connected
    pub(crate) fn restore(
        &mut self,
        neighbor: PeerRef,
        tunnel: &StoredTunnel,
        is_on_demand: bool,
        now: Instant,
    ) {
        let peer = neighbor.name;
        if self.all.contains_key(&peer) {
            return;
        }
        let params = PathParams {
            is_on_demand,
            ..tunnel.params(self.entropy.rng())
        };
        let mut restored = Neighbor::new(
            neighbor,
            self.free_slot(),
            params,
            &self.settings,
            self.entropy.rng(),
            now,
        );
        restored.restore(tunnel.mtu, now);
        self.all.insert(peer, restored);
        self.poll_neighbor(peer, now);
    }

    /// Returns the tunnels that are in use
    pub(crate) fn tunnels(&self, routes: &dyn overlay::Routes) -> StoredTunnels {
        let admitted = self
            .all
            .iter()
            .filter(|(_peer, neighbor)| !neighbor.needs_handshake);
        admitted
            .filter_map(|(peer, neighbor)| Some((*peer, neighbor.tunnel(routes.short_id(*peer)?)?)))
            .collect()
    }

    /// Notes the neighbors to which other hosts can relay; their next heartbeats apply this
    pub(crate) fn set_detours(&mut self, relayable: &BTreeSet<PeerName>) {
        for (peer, neighbor) in &mut self.all {
            neighbor.detour.is_in_topology = relayable.contains(peer);
        }
    }

    /// Names the routers that should rather be replaced than waited for
    pub(crate) fn set_replaceable(&mut self, routers: &BTreeSet<PeerName>) {
        for (peer, neighbor) in &mut self.all {
            neighbor.detour.has_standby = routers.contains(peer);
        }
    }

    /// Lets the holds of all neighbors without a connection run out
    pub(crate) fn require_handshakes(&mut self) {
        for neighbor in self.all.values_mut() {
            neighbor.needs_handshake = !neighbor.is_connected();
        }
    }

    /// Removes a neighbor
    pub(crate) fn down(&mut self, peer: PeerName) {
        self.sound.remove(&peer);
        self.deadlines.set(peer, None);
        if let Some(mut neighbor) = self.all.remove(&peer) {
            neighbor.shut_down(&mut self.outputs);
        }
    }

    /// Handles a genuine heartbeat from the kernel's datapath, in a frame of `frame_len` bytes
    pub(crate) fn handle_heartbeat(
        &mut self,
        peer: PeerName,
        from: IpAddr,
        beat: Heartbeat,
        frame_len: usize,
        now: Instant,
    ) {
        self.with(peer, now, |neighbor, rng| {
            neighbor.handle_heartbeat(from, beat, frame_len, rng, now);
        });
    }

    /// Handles an echo that the neighbor's kernel returned
    pub(crate) fn handle_echo(&mut self, peer: PeerName, now: Instant) {
        self.with(peer, now, |neighbor, _rng| neighbor.handle_echo(now));
    }

    /// Handles a genuine heartbeat from the sleeve, in a datagram of `len` bytes
    pub(crate) fn handle_sleeve_heartbeat(
        &mut self,
        peer: PeerName,
        from: SocketAddr,
        beat: Heartbeat,
        len: usize,
        now: Instant,
    ) {
        self.with(peer, now, |neighbor, rng| {
            neighbor.handle_sleeve_heartbeat(from, beat, len, rng, now);
        });
    }

    /// Handles a key message of a neighbor
    ///
    /// # Errors
    ///
    /// If the message is malformed; it changes nothing.
    pub(crate) fn key_message(
        &mut self,
        peer: PeerName,
        message: &[u8],
        now: Instant,
    ) -> Result<(), KeyMessageError> {
        let mut result = Ok(());
        self.with(peer, now, |neighbor, _rng| {
            result = neighbor.key_message(message, now)
        });
        result
    }

    /// Handles a sleeve heartbeat that was larger than the kernel sends
    pub(crate) fn heartbeat_too_large(&mut self, peer: PeerName, size: u16, now: Instant) {
        self.with(peer, now, |neighbor, _rng| {
            neighbor.heartbeat_too_large(size, now)
        });
    }

    /// Adapts heartbeats to the traffic
    pub(crate) fn measure_traffic(
        &mut self,
        frames: &KernelFrames,
        is_calm: impl Fn(PeerName) -> bool,
        now: Instant,
    ) {
        let shared = self.kernel_traffic.measure(frames.shared, self.all.len(), now);
        let changed = self.all.iter_mut().filter_map(|(peer, neighbor)| {
            let kernel = (shared, frames.by_neighbor.get(peer).copied());
            neighbor
                .measure_traffic(kernel, is_calm(*peer), now)
                .then_some(*peer)
        });
        for peer in changed.collect::<Vec<_>>() {
            self.poll_neighbor(peer, now);
        }
    }

    /// Handles the size of the longest packet that the kernel of this host sends to a neighbor
    pub(crate) fn set_kernel_mtu(&mut self, peer: PeerName, size: u16, now: Instant) {
        let ceiling = self.settings.underlay_mtu;
        let kernel_pmtu = self.settings.fastdp.capabilities().kernel_pmtu;
        self.with(peer, now, |neighbor, _rng| match kernel_pmtu {
            true => neighbor.set_kernel_mtu(size, ceiling, now),
            false => neighbor.probes.limit_fastdp(size.min(ceiling), now),
        });
    }

    /// Sets the UDP ports for which no VXLAN port can be created
    pub(crate) fn set_failing_vxlan_ports(&mut self, ports: BTreeSet<u16>, now: Instant) {
        self.settings.failing_ports = ports;
        self.with_all(now, |_neighbor| {});
    }

    /// Sets the neighbors for which no device can be created
    pub(crate) fn set_tunnel_faults(&mut self, faults: BTreeMap<PeerName, TunnelFault>, now: Instant) {
        self.settings.tunnel_faults = faults;
        self.with_all(now, |_neighbor| {});
    }

    /// Handles a change of the underlay: MTU or addresses of this host
    pub(crate) fn network_changed(&mut self, underlay: &Underlay, now: Instant) {
        let earlier_mtu = std::mem::replace(&mut self.settings.underlay_mtu, underlay.mtu);
        self.with_all(now, |neighbor| {
            neighbor.network_changed(underlay, earlier_mtu, now)
        });
    }

    /// Returns the neighbors whose tunnels have a bridge at one end
    pub(crate) fn bridged(&self) -> impl Iterator<Item = PeerName> {
        let bridged = self
            .all
            .iter()
            .filter(|(_, neighbor)| neighbor.has_tunnel_without_relay(&self.settings));
        bridged.map(|(peer, _)| *peer)
    }

    /// Returns true if the paths to a neighbor were made on demand
    pub(crate) fn is_on_demand(&self, peer: PeerName) -> bool {
        self.all.get(&peer).is_some_and(Neighbor::is_on_demand)
    }

    /// Finds connections that should relay and cannot; `relayed_over` returns another peer whose frames pass the path
    /// to a neighbor
    pub(crate) fn check_relaying(
        &mut self,
        relayed_over: impl Fn(PeerName) -> Option<PeerName>,
        now: Instant,
    ) {
        // On a host that lacks CPU time, a silent sleeve proves little. Each path that it gave up would change the
        // trees, and so make all hosts decide again.
        let trusts_silence = self.strain.pace().is_zero();
        let changed = self.all.iter().filter_map(|(peer, neighbor)| {
            // Not computed for others, as this takes long in a large network.
            let matters = trusts_silence
                && neighbor.has_tunnel_without_relay(&self.settings)
                && neighbor.probes.has_only_fastdp();
            let relayed = matters.then(|| relayed_over(*peer)).flatten();
            (relayed != neighbor.relayed()).then_some((*peer, relayed))
        });
        let changed: Vec<_> = changed.collect();
        for (peer, relayed) in changed {
            self.with(peer, now, |neighbor, _rng| neighbor.set_relayed(relayed, now));
        }
    }

    /// Adapts heartbeats to the delay of a wake-up that was planned for `due`
    pub(crate) fn note_wake_up(&mut self, due: Instant, now: Instant) {
        self.strain.wake(due, now);
    }

    pub(crate) const fn set_backlog(&mut self, heartbeats: usize) {
        self.strain.set_backlog(heartbeats);
    }

    /// Handles expired timers
    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        for peer in self.deadlines.take_due(now) {
            self.with(peer, now, |neighbor, rng| neighbor.handle_timeout(rng, now));
        }
    }

    /// Returns the time for [`Neighbors::handle_timeout`]
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.first().map(|(due, _peer)| due)
    }

    /// Returns the next output
    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        let output = self.outputs.pop_front();
        self.path_changes += u64::from(matches!(output, Some(Output::PathChanged(_))));
        if matches!(output, Some(Output::FastdpHeartbeat { .. }))
            && self.settings.fastdp.capabilities().counts_heartbeats
        {
            self.kernel_traffic.add_heartbeat();
        }
        output
    }

    /// Returns the path in use to a neighbor
    pub(crate) fn path(&self, peer: PeerName) -> Option<Path> {
        self.all.get(&peer)?.published()
    }

    /// Returns the time at which a neighbor without a path has connected, or has lost its path
    pub(crate) fn without_path_since(&self, peer: PeerName) -> Option<Instant> {
        self.all.get(&peer)?.without_path_since()
    }

    /// Returns the sleeve session of every neighbor, and the kind of its path
    pub(crate) fn sessions(&self) -> impl Iterator<Item = (PeerName, overlay::Neighbor<Arc<Session>>)> {
        self.all
            .iter()
            .map(|(peer, neighbor)| (*peer, neighbor.session()))
    }

    /// Returns the data of a neighbor for `status connections`
    pub(crate) fn view(&self, peer: PeerName) -> Option<View> {
        Some(self.all.get(&peer)?.view())
    }

    /// Sends an additional ping on each path to a neighbor
    pub(crate) fn ping(&mut self, peer: PeerName, series: u32, now: Instant) {
        self.with(peer, now, |neighbor, _rng| {
            neighbor.probes.ping_in_series(series, now)
        });
    }

    /// Returns the results of a series of pings so far; none unless the peer is a neighbor
    pub(crate) fn pings(&self, peer: PeerName, series: u32) -> Option<Vec<PathPing>> {
        let neighbor = self.all.get(&peer)?;
        let in_use = neighbor.published().map(Path::kind);
        let micros = |rtt: &Duration| u64::try_from(rtt.as_micros()).unwrap_or(u64::MAX);
        let paths = neighbor.probes.round_trips(series).map(|(path, rtts)| PathPing {
            path,
            in_use: in_use == Some(path),
            sent: rtts.len(),
            rtts_us: rtts.iter().flatten().map(micros).collect(),
        });
        Some(paths.collect())
    }

    /// Returns the number of neighbors that use the sleeve although the settings of both hosts allow fastdp
    pub(crate) fn fallbacks(&self) -> usize {
        let by_sleeve = self
            .all
            .values()
            .map(Neighbor::view)
            .filter(|view| view.path == Some(PathKind::Sleeve));
        by_sleeve
            .filter(|view| view.reason_id.is_some_and(PathReason::is_fallback))
            .count()
    }

    /// Changes a neighbor, collects its outputs, and reports a changed path
    fn with(&mut self, peer: PeerName, now: Instant, change: impl FnOnce(&mut Neighbor, &mut dyn CryptoRng)) {
        if let Some(neighbor) = self.all.get_mut(&peer) {
            neighbor.set_pace(self.strain.pace());
            change(neighbor, self.entropy.rng());
            self.poll_neighbor(peer, now);
        }
    }

    /// Does the same for every neighbor, each of which chooses its path again
    fn with_all(&mut self, now: Instant, change: impl Fn(&mut Neighbor)) {
        for peer in self.all.keys().copied().collect::<Vec<_>>() {
            self.with(peer, now, |neighbor, _rng| change(neighbor));
        }
    }

    fn poll_neighbor(&mut self, peer: PeerName, now: Instant) {
        let Some(neighbor) = self.all.get_mut(&peer) else {
            return;
        };
        // If all paths fail at once, the overloaded link is this host's own, and no relay leads around it.
        neighbor.detour.has_first_hop = self.sound.iter().any(|other| *other != peer);
        if neighbor.poll(&self.settings, &mut self.outputs, now) {
            self.outputs.push_back(Output::PathChanged(peer));
        }
        match neighbor.is_sound(now) {
            true => self.sound.insert(peer),
            false => self.sound.remove(&peer),
        };
        self.deadlines.set(peer, neighbor.timeout());
    }

    fn free_slot(&self) -> u16 {
        let taken: BTreeSet<u16> = self.all.values().map(Neighbor::slot).collect();
        (0..SessionId::SLOTS)
            .find(|slot| !taken.contains(slot))
            .unwrap_or(0)
    }
}
