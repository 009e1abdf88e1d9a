//! Last known state of each container; not stored.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use ipnetwork::IpNetwork;
use link::{NetnsId, NetnsRef};
use model::ContainerId;

use super::Record;
use crate::transient::is_transient;

/// Latest known namespaces and interfaces of containers
#[derive(Debug, Default)]
pub(super) struct Locations(Mutex<BTreeMap<ContainerId, Location>>);

/// Namespace and interface of a container
#[derive(Debug, Clone)]
pub(super) struct Location {
    pub(super) netns: NetnsId,
    /// Index of the end on the host
    pub(super) host_index: u32,
    /// Losses of the carrier up to the last check
    pub(super) carrier_losses: Option<u32>,
    /// Addresses that a repair has added
    pub(super) restored: Vec<IpNetwork>,
}

impl Locations {
    /// Sets the namespace of an attached container, and the index of its end on the host
    pub(super) fn set(&self, id: &ContainerId, netns: NetnsId, host_index: u32) {
        let location = Location {
            netns,
            host_index,
            carrier_losses: None,
            restored: Vec::new(),
        };
        self.insert(id, location);
    }

    pub(super) fn insert(&self, id: &ContainerId, location: Location) {
        self.with(|locations| locations.insert(id.clone(), location));
    }

    /// Returns the container in this namespace
    pub(super) fn container_in(&self, netns: NetnsId) -> Option<ContainerId> {
        self.with(|locations| {
            let mut all = locations.iter();
            all.find(|(_, location)| location.netns == netns)
                .map(|(id, _)| id.clone())
        })
    }

    pub(super) fn forget(&self, id: &ContainerId) {
        self.with(|locations| locations.remove(id));
    }

    /// Returns true unless the container has left the namespace where it was attached
    pub(super) fn is_running(&self, record: &Record) -> bool {
        let (Some(location), Some(path)) = (self.get(&record.id), &record.netns) else {
            return false;
        };
        match NetnsRef::Path(path.clone()).open() {
            Ok(netns) => netns.id() == location.netns,
            Err(error) => is_transient(&error),
        }
    }

    pub(super) fn get(&self, id: &ContainerId) -> Option<Location> {
        self.with(|locations| locations.get(id).cloned())
    }

    fn with<T>(&self, act: impl FnOnce(&mut BTreeMap<ContainerId, Location>) -> T) -> T {
        act(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
