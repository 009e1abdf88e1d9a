//! Direct paths on demand, as the data plane asks for them and uses them.

use std::collections::BTreeMap;
use std::time::Instant;

use api::Traffic;
use model::PeerName;

use crate::plane::ControlPlane;

impl ControlPlane {
    /// Handles a report that frames of this host to a peer pass a relay
    pub fn frames_relayed(&mut self, peer: PeerName, now: Instant) {
        self.mesh.want_direct_path(peer, now);
    }

    /// Sets the number of tunnels for which the switch has room
    pub fn set_capacity(&mut self, tunnels: usize, now: Instant) {
        self.mesh.set_capacity(tunnels, now);
    }

    /// Measures the use of direct paths; `by_kernel` is the traffic that the kernel has forwarded so far
    pub(crate) fn measure_direct_paths(&mut self, by_kernel: &BTreeMap<PeerName, Traffic>, now: Instant) {
        let total = |peer| {
            let by_sleeve = self.neighbors.view(peer).map(|view| view.traffic);
            let both = by_sleeve.iter().chain(by_kernel.get(&peer));
            both.map(Traffic::bytes).fold(0, u64::saturating_add)
        };
        self.mesh.measure_direct_paths(total, now);
    }

    /// Handles a connection that became one on demand, or a change of such a connection
    pub(crate) fn direct_path_changed(&mut self, peer: PeerName, now: Instant) {
        if self.mesh.is_on_demand(peer) {
            self.stop_replication(peer, now);
        }
        self.publish_hops(now);
        self.persist_neighbors();
    }

    /// Publishes the routes if a direct path or the use of a tunnel has changed
    pub(crate) fn publish_hops(&mut self, now: Instant) {
        if self.update_hops(now) {
            self.publish();
        }
    }

    /// Returns true if the routes have changed
    pub(crate) fn update_hops(&mut self, now: Instant) -> bool {
        let mut shortcuts = self.mesh.shortcuts();
        // Gossip stalls on an overloaded link, so the last records of such a peer may deny a path that it has again.
        let lacks_route = |peer: &&PeerName| self.topology.unicast(**peer).is_none();
        shortcuts.extend(self.hops.table().overloaded.iter().filter(lacks_route));
        // The mesh trusts the paths of the previous run, and an overloaded neighbor may have none.
        shortcuts.retain(|peer| self.neighbors.path(*peer).is_some());
        let bridged = self.neighbors.bridged();
        let bridged = bridged.map(|peer| (peer, self.mesh.is_on_demand(peer)));
        let mut unrecorded = self.tunnels.short_ids();
        unrecorded.retain(|peer, id| {
            !self.topology.peers.contains_key(peer) && self.topology.by_short_id(*id).is_none()
        });
        self.hops
            .update(&self.topology, shortcuts, unrecorded, bridged, now)
    }
}
