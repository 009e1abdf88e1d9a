//! Reservations about the state of the previous run.

use std::time::Instant;

use crate::plane::ControlPlane;

impl ControlPlane {
    /// Leaves it to the neighbors of the previous run to connect again: the operator stopped that run, and named no
    /// peer for this one
    pub fn await_neighbors(&mut self) {
        self.mesh.await_held();
    }

    /// Allocates no address while the state is a copy of that of a running host
    pub(crate) fn follow_duplicate(&mut self, now: Instant) {
        self.is_duplicate = self.mesh.is_duplicate();
        self.update_reachability(now);
        if self.is_duplicate {
            self.doubt_addresses(now);
        }
    }

    /// Allocates no address until another owner could tell what happened since the state was stored
    pub fn doubt_addresses(&mut self, now: Instant) {
        if let Some(ipam) = &mut self.ipam {
            ipam.state.doubt(now);
        }
    }
}
