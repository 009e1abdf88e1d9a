//! Ways to and from other hosts, from the flows of an earlier process, held until those hosts have reconnected.

use std::collections::{BTreeMap, BTreeSet};

use model::Vni;
use openvswitch_sys::{Action, PortNo};

use super::Place;
use super::ingress::{Ingress, Way};

/// Ways and paths that count as they were found; empty after [`Switch::settle`](super::Switch::settle)
///
/// They come before the paths of this process, whose first choice for a neighbor is often the sleeve.
#[derive(Debug, Default)]
pub(super) struct Held {
    /// Ways by which frames were accepted
    pub(super) ways: BTreeSet<Way>,
    /// Actions that send a frame to the destination of a VNI
    pub(super) unicasts: BTreeMap<Vni, Vec<Action>>,
    /// Actions that send the floods of a way to neighbors; none stands for all ports of this host
    pub(super) trees: BTreeMap<Option<Way>, Vec<Action>>,
}

impl Held {
    pub(super) fn accepts(&self, way: Way) -> bool {
        self.ways.contains(&way)
    }

    pub(super) fn unicast(&self, vni: Vni) -> Option<Vec<Action>> {
        self.unicasts.get(&vni).cloned()
    }

    pub(super) fn tree(&self, from: &Ingress) -> Option<Vec<Action>> {
        let way = matches!(from.place, Place::Peer(_)).then_some(from.way);
        self.trees.get(&way).cloned()
    }

    /// Drops all that refers to a port, whose number may be reused at once
    pub(super) fn forget_port(&mut self, port: PortNo) {
        self.ways.retain(|way| way.in_port != port);
        self.unicasts.retain(|_vni, actions| !has_output(actions, port));
        self.trees.retain(|_way, actions| !has_output(actions, port));
    }
}

/// Returns true if actions may send a packet to a port
pub(super) fn has_output(actions: &[Action], port: PortNo) -> bool {
    actions.iter().any(|action| {
        if let Action::CheckPktLen { less_equal, .. } = action {
            has_output(less_equal, port)
        } else {
            *action == Action::Output(port)
        }
    })
}
