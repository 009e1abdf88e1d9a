//! Reservations about the state of the previous run.

use std::collections::BTreeSet;
use std::time::Instant;

use ipnetwork::Ipv4Network;
use model::PeerName;

use crate::Command;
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

    /// Founds no allocation before all of these peers have shown that they have none
    pub fn set_predecessors(&mut self, peers: BTreeSet<PeerName>, now: Instant) {
        if let Some(ipam) = &mut self.ipam {
            ipam.state.set_predecessors(peers, now);
        }
    }

    /// Names the default subnets of earlier runs that the present one contains
    pub fn set_widened_subnets(&mut self, subnets: BTreeSet<Ipv4Network>, now: Instant) {
        if let Some(ipam) = &mut self.ipam {
            ipam.state.set_widened_subnets(subnets.clone(), now);
        }
        self.widened_subnets = subnets;
    }

    /// Tells the driver of exposed addresses that have gone to another host while this one was away
    pub(crate) fn follow_lost_addresses(&mut self) {
        let all = self.ipam.iter().flat_map(|ipam| ipam.state.lost_addresses());
        let exposed = all.filter(|conflict| conflict.container.as_str() == api::HOST_CONTAINER);
        let lost = BTreeSet::from_iter(exposed.map(|conflict| conflict.address));
        if lost != self.lost_addresses {
            self.lost_addresses.clone_from(&lost);
            self.commands.push_back(Command::PublishLostAddresses(lost));
        }
    }
}
