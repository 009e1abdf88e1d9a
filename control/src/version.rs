//! The versions of its inputs, by which a derived part of the control plane finds out that it is outdated.

use std::sync::Arc;

use gossip::Topology;

use crate::ControlPlane;
use crate::hops::HopTable;

/// The routes to all hosts, and the counts of changes of further inputs
#[derive(Debug)]
pub(crate) struct Version<const INPUTS: usize> {
    topology: Arc<Topology>,
    hops: Arc<HopTable>,
    changes: [u64; INPUTS],
}

impl<const INPUTS: usize> PartialEq for Version<INPUTS> {
    fn eq(&self, other: &Self) -> bool {
        // Both are replaced at each change, and no other one gets the address of one that is held here.
        Arc::ptr_eq(&self.topology, &other.topology)
            && Arc::ptr_eq(&self.hops, &other.hops)
            && self.changes == other.changes
    }
}

impl ControlPlane {
    pub(crate) fn version<const INPUTS: usize>(&self, changes: [u64; INPUTS]) -> Version<INPUTS> {
        Version {
            topology: Arc::clone(&self.topology),
            hops: self.hops.table(),
            changes,
        }
    }
}
