//! State of all connections, for operators.

use std::time::Instant;

use model::PeerName;

use super::Mesh;
use crate::status::ConnectionStatus;

impl Mesh {
    /// Returns the status of every neighbor and direct path in use, of every target that leads to neither, and of
    /// refused hosts
    pub fn connections(&self, now: Instant) -> Vec<ConnectionStatus> {
        let has_line = |peer: PeerName| {
            let neighbor = self.neighbors.any(peer);
            neighbor.is_some_and(|neighbor| neighbor.is_listed || self.is_in_use(peer, neighbor))
        };
        let on_demand = self.neighbors.unlisted().filter(|(peer, _)| has_line(*peer));
        let neighbors = self.neighbors.iter().chain(on_demand);
        let neighbors = neighbors.map(|(peer, neighbor)| ConnectionStatus::of_neighbor(peer, neighbor, now));
        let targets = self
            .targets
            .iter()
            .filter(|(_, entry)| !entry.peer.is_some_and(has_line));
        let targets = targets.filter_map(|(target, entry)| ConnectionStatus::of_target(target, entry, now));
        let refused = self.refused_hosts.iter(now).map(ConnectionStatus::of_refused);
        neighbors.chain(targets).chain(refused).collect()
    }
}
