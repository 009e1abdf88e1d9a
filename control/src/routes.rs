//! Routes of the mesh, as the switch uses them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossip::{Links, PeerRecord, Topology};
use model::{PeerName, ShortId};
use overlay::Carries;
use replica::Signature;

use crate::config::ControlConfig;
use crate::hops::HopTable;

/// Time for which a new neighbor may still send through a relay, because it learns of the connection later
const RELAY_GRACE: Duration = Duration::from_secs(2);

/// Routes from a topology of the mesh
#[derive(Debug, Clone)]
pub struct TopologyRoutes {
    topology: Arc<Topology>,
    /// Peers whose frames arrive without a relay
    direct: Arc<BTreeSet<PeerName>>,
    hops: Option<Arc<HopTable>>,
}

impl TopologyRoutes {
    /// Returns the routes of a topology; frames of the peers in `direct` arrive from these peers themselves
    pub const fn new(topology: Arc<Topology>, direct: Arc<BTreeSet<PeerName>>) -> Self {
        Self {
            topology,
            direct,
            hops: None,
        }
    }

    /// Returns the routes of a host that knows only itself, for a data plane that starts before the control plane
    pub fn without_peers(config: &ControlConfig, short_id: ShortId) -> Self {
        let own = PeerRecord {
            name: config.name,
            key: config.identity.key(),
            nickname: config.nickname.clone(),
            uid: config.uid,
            epoch: config.epoch,
            version: 0,
            short_id,
            addresses: Vec::new(),
            connections: Links::default(),
            disputes: Vec::new(),
            signature: Signature::default(),
        };
        let peers = BTreeMap::from([(config.name, Arc::new(own))]);
        Self::new(Arc::new(Topology::new(config.name, peers, None)), Arc::default())
    }

    pub(crate) fn with_hops(self, hops: Arc<HopTable>) -> Self {
        let hops = Some(hops);
        Self { hops, ..self }
    }
}

impl overlay::Routes for TopologyRoutes {
    fn own(&self) -> PeerName {
        self.topology.name()
    }

    fn own_short_id(&self) -> ShortId {
        self.topology
            .peers
            .get(&self.topology.name())
            .map_or(ShortId::truncated(0), |own| own.short_id)
    }

    fn short_id(&self, peer: PeerName) -> Option<ShortId> {
        let Some(id) = self.topology.peers.get(&peer).map(|record| record.short_id) else {
            return self.hops.as_ref()?.unrecorded.get(&peer).copied();
        };
        (self.topology.by_short_id(id) == Some(peer)).then_some(id)
    }

    fn peer(&self, id: ShortId) -> Option<PeerName> {
        self.topology.by_short_id(id).or_else(|| {
            let mut unrecorded = self.hops.as_ref()?.unrecorded.iter();
            unrecorded.find_map(|(peer, stored)| (*stored == id).then_some(*peer))
        })
    }

    fn unicast(&self, destination: PeerName) -> Option<PeerName> {
        match &self.hops {
            Some(hops) => hops.next(&self.topology, destination),
            None => self.topology.unicast(destination),
        }
    }

    fn is_behind(&self, source: PeerName, neighbor: PeerName, peer: PeerName) -> bool {
        self.topology.branch(source, peer) == Some(neighbor)
    }

    fn tunnel_carries(&self, neighbor: PeerName) -> Carries {
        let limited = self.hops.as_ref().and_then(|hops| hops.carries.get(&neighbor));
        limited.copied().unwrap_or(Carries::All)
    }

    fn comes_directly(&self, source: PeerName) -> bool {
        self.direct.contains(&source)
            && !self
                .hops
                .as_ref()
                .is_some_and(|hops| hops.overloaded.contains(&source))
    }

    fn broadcast(&self, source: PeerName) -> &[PeerName] {
        match self.hops.as_ref().and_then(|hops| hops.own_floods.as_ref()) {
            Some(receivers) if source == self.own() => receivers,
            Some(_) | None => self.topology.broadcast(source),
        }
    }
}

/// Peers that send frames without a relay
#[derive(Debug, Default)]
pub(crate) struct DirectPeers {
    /// New neighbors, with the time from which they use no relay
    pending: BTreeMap<PeerName, Instant>,
    confirmed: Arc<BTreeSet<PeerName>>,
}

impl DirectPeers {
    /// Returns the peers that use no relay
    pub(crate) fn confirmed(&self) -> Arc<BTreeSet<PeerName>> {
        Arc::clone(&self.confirmed)
    }

    /// Updates the peers; a peer that is not a neighbor any more may use a relay at once
    pub(crate) fn topology_changed(&mut self, topology: &Topology, now: Instant) {
        let is_direct = |peer: PeerName| topology.unicast(peer) == Some(peer);
        self.pending.retain(|peer, _| is_direct(*peer));
        if !self.confirmed.iter().all(|peer| is_direct(*peer)) {
            Arc::make_mut(&mut self.confirmed).retain(|peer| is_direct(*peer));
        }
        for peer in topology.peers.keys().copied().filter(|peer| is_direct(*peer)) {
            if !self.confirmed.contains(&peer) {
                self.pending.entry(peer).or_insert(now + RELAY_GRACE);
            }
        }
    }

    /// Returns true if more peers use no relay than before
    pub(crate) fn handle_timeout(&mut self, now: Instant) -> bool {
        let before = self.pending.len();
        let mut due = Vec::new();
        self.pending.retain(|peer, at| {
            let is_due = *at <= now;
            due.extend(is_due.then_some(*peer));
            !is_due
        });
        if !due.is_empty() {
            Arc::make_mut(&mut self.confirmed).extend(due);
        }
        self.pending.len() != before
    }

    /// Returns the time for [`DirectPeers::handle_timeout`]
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.pending.values().min().copied()
    }
}
