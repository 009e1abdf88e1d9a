//! Frames of this host that pass a relay, and so ask for a direct path.

use std::collections::BTreeSet;

use model::PeerName;
use openvswitch_sys::Ufid;

use super::Switch;
use super::decide::{Depends, State, Target};

impl Switch {
    /// Returns the relayed peers for which a frame of this host has caused a miss since the last call
    pub fn take_relayed(&mut self) -> BTreeSet<PeerName> {
        std::mem::take(&mut self.relayed)
    }

    /// Returns the flows from this host to relayed peers, with those peers; only a dump shows their frames
    pub fn relayed_flows(&self) -> impl Iterator<Item = (Ufid, PeerName)> {
        let flows = self.flows.iter();
        flows.filter_map(|(ufid, flow)| Some((*ufid, self.state.relayed(flow.depends)?)))
    }
}

impl State {
    /// Returns the destination of a decision, if it is about frames from this host to a relayed peer
    pub(super) fn relayed(&self, depends: Depends) -> Option<PeerName> {
        match (depends.source, depends.target) {
            (None, Target::Peer(id)) => self.routes.relayed(id),
            (Some(_), _) | (None, Target::Here | Target::Tree) => None,
        }
    }
}
