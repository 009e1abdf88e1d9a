//! Neighbors that are kept through a restart, of this host or their own.

use std::time::Instant;

use model::PeerName;

use super::Mesh;
use crate::config::Held;
use crate::neighbors::State;

impl Mesh {
    /// Returns the neighbors with a data path, for [`Config::held`](crate::Config::held) of the next start
    ///
    /// Neighbors that the operator forgot are left out, unless other neighbors lead to them.
    pub fn neighbors_to_hold(&self) -> Vec<Held> {
        let is_dropped = |peer| self.targets.is_forgotten(peer) && self.topology.common_neighbors(peer) == 0;
        let kept = self
            .neighbors
            .iter()
            .filter(|(peer, neighbor)| neighbor.state.established() && !is_dropped(*peer));
        kept.map(|(peer, neighbor)| neighbor.to_hold(peer)).collect()
    }

    /// Returns the neighbors that are expected back after a restart, of this host or their own
    pub fn held(&self) -> Vec<PeerName> {
        let held = self
            .neighbors
            .iter()
            .filter(|(_, neighbor)| neighbor.state.conn().is_none());
        held.map(|(peer, _)| peer).collect()
    }

    /// Returns the time by which each neighbor from before this host's restart has a path or is given up; none if
    /// that is so already
    pub fn restart_deadline(&self) -> Option<Instant> {
        self.neighbors.restart_deadline()
    }

    /// Returns true if a neighbor is held after silence, so that the loss of its path removes it
    pub fn is_held_in_silence(&self, peer: PeerName) -> bool {
        let neighbor = self.neighbors.any(peer);
        neighbor.is_some_and(|neighbor| matches!(neighbor.state, State::Held { silent: true, .. }))
    }

    /// Returns the error of the dials to a neighbor whose kernel forwards, if they get no reply at all
    ///
    /// A host without a running weaved would refuse them, so something between the hosts drops them.
    pub fn blocked_dial(&self, peer: PeerName) -> Option<&str> {
        // An overloaded link loses dials by itself.
        self.neighbors
            .any(peer)
            .filter(|neighbor| neighbor.state.stopped() && !neighbor.is_overloaded)?;
        self.targets.unanswered_error(peer)
    }

    /// Leaves it to the neighbors from before the restart to connect again; they stay held meanwhile
    pub fn await_held(&mut self) {
        for peer in self.held() {
            self.targets.remove_addresses_of(peer);
        }
        for (peer, _) in self.neighbors.unlisted() {
            self.direct.attempts.stop(peer);
        }
    }
}
