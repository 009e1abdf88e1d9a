//! Targets on whose connection the operator insists, although their peers are reached through others.

use std::time::Instant;

use model::{PeerName, Target};

use super::Targets;
use super::place::Place;

impl Targets {
    /// Dials these targets until their peers are connected
    pub(crate) fn insist(
        &mut self,
        targets: &[Target],
        is_connected: impl Fn(PeerName) -> bool,
        now: Instant,
    ) {
        for target in targets {
            let place = Place::new(target, self.default_port);
            let entry = self.entries.get_mut(&place);
            if let Some(entry) = entry.filter(|entry| !entry.peer.is_some_and(&is_connected)) {
                entry.is_insisted = true;
                entry.connect_directly(now);
                self.update(&place);
            }
        }
    }

    /// Records that a peer is connected, as a neighbor or for a direct path
    pub(crate) fn reached(&mut self, peer: PeerName) {
        for entry in self.entries.values_mut().filter(|entry| entry.peer == Some(peer)) {
            entry.is_insisted = false;
        }
    }
}
