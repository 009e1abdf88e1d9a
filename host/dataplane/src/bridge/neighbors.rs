//! Decisions of the control task about neighbors, and the devices that they require.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use control::{Fastdp, HeartbeatFilter, OutgoingHeartbeat, Path, TopologyRoutes};
use link::{Tunnel, TunnelUse};
use model::{IfName, PeerName, Vni};
use overlay::{Carries, Routes as _};

use crate::backend::Change;

/// Start of the names of VXLAN devices; the peer's name follows
pub(crate) const PREFIX: &str = model::TUNNEL_PREFIX;

/// Number of devices that neighbors may have however many containers there are: half of the ports of a bridge
const MIN_TUNNELS: usize = 512;

/// Maximum number of heartbeats that wait for the port of one neighbor
const MAX_WAITING: usize = 8;

/// Settings of this host's end of each tunnel
#[derive(Debug, Clone, Copy)]
pub(super) struct OwnEnd {
    /// UDP port on which this host receives
    pub(super) port: u16,
    /// Sends checksums of UDP
    pub(super) csum: bool,
    /// MTU of containers
    pub(super) mtu: u16,
}

/// Neighbors with a path through the kernel
#[derive(Debug)]
pub(super) struct Neighbors {
    own: OwnEnd,
    routes: TopologyRoutes,
    fastdp: BTreeMap<PeerName, Fastdp>,
    /// Neighbors with a device, which they keep when others come
    served: BTreeSet<PeerName>,
    /// Number of devices for which the bridge has room beside its other ports
    room: usize,
    /// Neighbors whose devices are ports
    accepted: BTreeSet<PeerName>,
    /// Heartbeats to neighbors that have proved their address and have no port yet: a reply invites frames
    waiting: BTreeMap<PeerName, Vec<OutgoingHeartbeat>>,
    paths: BTreeMap<PeerName, Path>,
    /// The sleeve needs flooded frames for neighbors without fastdp
    sleeve_floods: bool,
    is_reconciled: bool,
    /// State of the kernel; none while it changes, and after a failure
    pub(super) applied: Option<Plan>,
}

/// Required state of the kernel
#[derive(Debug, PartialEq)]
pub(super) struct Plan {
    pub(super) devices: BTreeMap<IfName, Wanted>,
    /// Neighbors beyond the maximum number of devices
    pub(super) unserved: Vec<PeerName>,
    /// That maximum
    pub(super) limit: usize,
    /// No earlier neighbor is expected any more
    pub(super) is_reconciled: bool,
    /// The bridge floods frames to the sleeve
    pub(super) sleeve_floods: bool,
}

/// A device that should exist
#[derive(Debug)]
pub(super) struct Wanted {
    pub(super) peer: PeerName,
    pub(super) tunnel: Tunnel,
    /// Use by the bridge; none until the neighbor has proved its address
    pub(super) port: Option<TunnelUse>,
    /// MTU of the path, if packets of containers can be larger
    pub(super) narrow: Option<u16>,
    /// True if the control task has chosen a path to the neighbor, other than the sleeve that comes first after a start
    pub(super) has_path: bool,
    /// Authenticates heartbeats
    pub(super) filter: Arc<HeartbeatFilter>,
}

impl PartialEq for Wanted {
    fn eq(&self, other: &Self) -> bool {
        let settings = |it: &Self| (it.peer, it.tunnel, it.port, it.narrow, it.has_path);
        settings(self) == settings(other) && Arc::ptr_eq(&self.filter, &other.filter)
    }
}

impl Wanted {
    /// Returns the source of the neighbor's packets
    pub(super) const fn source(&self) -> (IpAddr, Vni) {
        (self.tunnel.remote.ip(), self.tunnel.receive)
    }
}

impl Neighbors {
    pub(super) const fn new(own: OwnEnd, routes: TopologyRoutes) -> Self {
        Self {
            own,
            routes,
            fastdp: BTreeMap::new(),
            served: BTreeSet::new(),
            room: 0,
            accepted: BTreeSet::new(),
            waiting: BTreeMap::new(),
            paths: BTreeMap::new(),
            sleeve_floods: false,
            is_reconciled: false,
            applied: None,
        }
    }

    pub(super) fn apply(&mut self, change: Change) {
        match change {
            Change::Fastdp(peer, fastdp) => self.set_fastdp(peer, fastdp),
            Change::Path(peer, Some(path)) => drop(self.paths.insert(peer, path)),
            Change::Path(peer, None) => drop(self.paths.remove(&peer)),
            Change::Routes(routes) => self.routes = routes,
            Change::SleeveFloods(floods) => self.sleeve_floods = floods,
            Change::Reconcile => self.is_reconciled = true,
            Change::Hosts(_) | Change::Ports(_) => {}
        }
    }

    pub(super) fn set_fastdp(&mut self, peer: PeerName, fastdp: Option<Fastdp>) {
        match fastdp {
            Some(fastdp) => drop(self.fastdp.insert(peer, fastdp)),
            None => {
                self.fastdp.remove(&peer);
                self.served.remove(&peer);
                self.accepted.remove(&peer);
                self.waiting.remove(&peer);
            }
        }
        self.serve();
    }

    /// Sets the number of devices for which the bridge has room; returns true if it has changed
    pub(super) fn set_room(&mut self, room: usize) -> bool {
        let has_changed = std::mem::replace(&mut self.room, room) != room;
        self.serve();
        has_changed
    }

    fn limit(&self) -> usize {
        self.room.max(MIN_TUNNELS)
    }

    fn serve(&mut self) {
        let room = self.limit().saturating_sub(self.served.len());
        let next: Vec<PeerName> = self.unserved().take(room).collect();
        self.served.extend(next);
    }

    /// Returns the heartbeat if it may be sent now; otherwise it waits for [`Self::set_accepted`]
    pub(super) fn admit(&mut self, heartbeat: OutgoingHeartbeat) -> Option<OutgoingHeartbeat> {
        let peer = heartbeat.peer;
        if self.accepted.contains(&peer) || !self.fastdp.get(&peer).is_some_and(is_proved) {
            return Some(heartbeat);
        }
        let waiting = self.waiting.entry(peer).or_default();
        if waiting.len() >= MAX_WAITING {
            waiting.remove(0);
        }
        waiting.push(heartbeat);
        None
    }

    /// Sets the neighbors whose devices are ports; returns the heartbeats that have waited for them
    pub(super) fn set_accepted(&mut self, accepted: BTreeSet<PeerName>) -> Vec<OutgoingHeartbeat> {
        let due = self.waiting.extract_if(.., |peer, _| accepted.contains(peer));
        let due = due.flat_map(|(_, heartbeats)| heartbeats).collect();
        self.accepted = accepted;
        due
    }

    /// Returns the neighbors beyond the maximum number of devices
    pub(super) fn unserved(&self) -> impl Iterator<Item = PeerName> {
        let peers = self.fastdp.keys().copied();
        peers.filter(|peer| !self.served.contains(peer))
    }

    pub(super) fn echo_filter(&self, peer: PeerName) -> Option<Arc<HeartbeatFilter>> {
        Some(Arc::clone(&self.fastdp.get(&peer)?.echo_filter))
    }

    /// Returns true if the bridge has to flood frames to the sleeve, also for neighbors of an earlier run
    pub(super) const fn sleeve_floods(&self) -> bool {
        self.sleeve_floods || !self.is_reconciled
    }

    pub(super) const fn routes(&self) -> &TopologyRoutes {
        &self.routes
    }

    /// Returns true if the kernel has the required state
    pub(super) fn is_applied(&self) -> bool {
        self.applied.as_ref().is_some_and(|plan| *plan == self.plan())
    }

    /// Returns the required state, to which the caller changes the kernel
    pub(super) fn begin_plan(&mut self) -> Plan {
        self.applied = None;
        self.plan()
    }

    pub(super) fn plan(&self) -> Plan {
        Plan {
            devices: self.wanted(),
            unserved: self.unserved().collect(),
            limit: self.limit(),
            is_reconciled: self.is_reconciled,
            sleeve_floods: self.sleeve_floods(),
        }
    }

    /// Returns the devices that should exist, by name
    pub(super) fn wanted(&self) -> BTreeMap<IfName, Wanted> {
        let served = self.fastdp.iter().filter(|(peer, _)| self.served.contains(peer));
        let wanted = served.filter_map(|(peer, fastdp)| {
            let own = self.routes.own_short_id();
            let theirs = self.routes.short_id(*peer)?;
            let tunnel = Tunnel {
                receive: Vni::new(theirs, own),
                send: Vni::new(own, theirs),
                port: self.own.port,
                local: Some(fastdp.local).filter(|local| !local.is_unspecified()),
                remote: SocketAddr::new(fastdp.remote, fastdp.udp_port),
                csum: self.own.csum,
            };
            let port = is_proved(fastdp).then(|| self.tunnel_use(*peer));
            let narrow = match self.paths.get(peer) {
                Some(Path::Fastdp { mtu, .. }) => Some(*mtu).filter(|mtu| *mtu < self.own.mtu),
                Some(Path::Sleeve) | None => None,
            };
            let wanted = Wanted {
                peer: *peer,
                tunnel,
                port,
                narrow,
                has_path: self
                    .paths
                    .get(peer)
                    .is_some_and(|path| *path != Path::Sleeve || self.is_reconciled),
                filter: Arc::clone(&fastdp.heartbeat_filter),
            };
            Some((tunnel_device(*peer), wanted))
        });
        wanted.collect()
    }

    fn tunnel_use(&self, peer: PeerName) -> TunnelUse {
        let is_relayed = self.routes.unicast(peer).is_some_and(|hop| hop != peer);
        match self.paths.get(&peer) {
            Some(Path::Sleeve) | None => TunnelUse::Receive,
            Some(Path::Fastdp { .. }) if is_relayed => TunnelUse::Receive,
            Some(Path::Fastdp { .. }) => match self.routes.tunnel_carries(peer) {
                Carries::Unicast => TunnelUse::Unicast,
                Carries::Own | Carries::All => TunnelUse::Send,
            },
        }
    }
}

fn is_proved(fastdp: &Fastdp) -> bool {
    fastdp.proved == Some(fastdp.remote)
}

/// Returns the name of the device to a peer
pub fn tunnel_device(peer: PeerName) -> IfName {
    let digits: String = peer.to_string().split(':').collect();
    format!("{PREFIX}{digits}")
        .parse()
        .expect("a prefix and twelve digits are a valid name")
}

/// Returns the neighbor that a device with this name leads to
pub(crate) fn peer_of_device(name: &str) -> Option<PeerName> {
    let bits = u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()?;
    Some(model::Mac::from_bits(bits).into())
}

#[cfg(test)]
pub(super) const OWN_END: OwnEnd = OwnEnd {
    port: 6784,
    csum: true,
    mtu: 1438,
};

#[cfg(test)]
mod tests {
    use model::Mac;

    use super::*;
    use crate::testing::{NEIGHBOR, NEIGHBOR_PORT, OWN, OWN_PORT, fastdp, kernel_path, routes};

    #[test]
    fn a_neighbor_has_a_port_once_it_has_proved_its_address() {
        let mut neighbors = Neighbors::new(OWN_END, routes());
        let port = |neighbors: &Neighbors| neighbors.wanted().values().next().map(|wanted| wanted.port);
        assert_eq!(port(&neighbors), None);
        neighbors.set_fastdp(NEIGHBOR.name(), Some(fastdp(None)));
        assert_eq!(port(&neighbors), Some(None));
        neighbors.set_fastdp(NEIGHBOR.name(), Some(fastdp(Some(NEIGHBOR.address()))));
        assert_eq!(port(&neighbors), Some(Some(TunnelUse::Receive)));
        let path = kernel_path(1450);
        for (path, expected) in [
            (Some(path), TunnelUse::Send),
            (Some(Path::Sleeve), TunnelUse::Receive),
            (None, TunnelUse::Receive),
        ] {
            neighbors.apply(Change::Path(NEIGHBOR.name(), path));
            assert_eq!(port(&neighbors), Some(Some(expected)), "{path:?}");
        }
        neighbors.set_fastdp(NEIGHBOR.name(), None);
        assert_eq!(port(&neighbors), None);
    }

    #[test]
    fn a_path_is_narrow_if_packets_of_containers_can_be_larger() {
        let mut neighbors = Neighbors::new(OWN_END, routes());
        neighbors.set_fastdp(NEIGHBOR.name(), Some(fastdp(Some(NEIGHBOR.address()))));
        for (mtu, expected) in [(1450, None), (1438, None), (1430, Some(1430))] {
            let path = kernel_path(mtu);
            neighbors.apply(Change::Path(NEIGHBOR.name(), Some(path)));
            let narrow: Vec<_> = neighbors.wanted().values().map(|wanted| wanted.narrow).collect();
            assert_eq!(narrow, [expected], "{mtu}");
        }
    }

    #[test]
    fn neighbors_beyond_the_limit_wait_until_another_leaves() {
        let mut neighbors = Neighbors::new(OWN_END, routes());
        let peer = |number: usize| {
            let [.., a, b] = number.to_be_bytes();
            PeerName::from(Mac::new([2, 0, 0, 0, a, b]))
        };
        let unserved = |neighbors: &Neighbors| neighbors.unserved().collect::<Vec<_>>();
        for number in 1..=MIN_TUNNELS {
            neighbors.set_fastdp(peer(number), Some(fastdp(None)));
        }
        assert_eq!(unserved(&neighbors), []);
        // The first by name, but the last to come
        neighbors.set_fastdp(peer(0), Some(fastdp(None)));
        assert_eq!(unserved(&neighbors), [peer(0)]);
        neighbors.set_fastdp(peer(7), None);
        assert_eq!(unserved(&neighbors), []);
        neighbors.set_fastdp(peer(7), Some(fastdp(None)));
        assert_eq!(unserved(&neighbors), [peer(7)]);
        neighbors.set_fastdp(peer(7), None);
        assert_eq!(unserved(&neighbors), []);
    }

    #[test]
    fn identifiers_name_both_peers() {
        let mut neighbors = Neighbors::new(OWN_END, routes());
        neighbors.set_fastdp(NEIGHBOR.name(), Some(fastdp(None)));
        let wanted = neighbors.wanted();
        let (name, wanted) = wanted.first_key_value().unwrap();
        assert_eq!(name.as_str(), "vxw000000000002");
        assert_eq!(
            wanted.tunnel,
            Tunnel {
                receive: Vni::new(NEIGHBOR.short_id(), OWN.short_id()),
                send: Vni::new(OWN.short_id(), NEIGHBOR.short_id()),
                port: OWN_PORT,
                local: Some(OWN.address()),
                remote: SocketAddr::new(NEIGHBOR.address(), NEIGHBOR_PORT),
                csum: true,
            }
        );
    }
}
