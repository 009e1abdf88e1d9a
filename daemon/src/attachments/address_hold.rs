//! Addresses held for containers that ended: a container that returns within `--ipalloc-hold` gets the addresses that
//! weaved selected for it, and no other container gets them until then.
//!
//! Addresses that a user selected are kept as long, so that the container needs no other host to get them again. They
//! yield to any request, because the user may move them to another host.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use api::ipv4_addresses;
use api::{AddressSpec, Addresses, ApiError};
use control::AwaitedAddress;
use ipnetwork::IpNetwork;
use model::ContainerId;

use super::{Attachments, InterfaceId, Record};

/// Addresses held for containers that ended
#[derive(Debug, Default)]
pub(super) struct HeldAddresses {
    containers: BTreeMap<ContainerId, Hold>,
    /// Number of the latest hold, which identifies the hold of an expired timer
    latest: u64,
}

/// Addresses allocated for a container that is about to start
#[derive(Debug)]
pub(super) struct Allocation {
    pub(super) addresses: Addresses,
    /// Addresses that were not requested individually
    pub(super) chosen: Vec<IpNetwork>,
    /// Its previous addresses
    pub(super) previous: Vec<IpNetwork>,
    /// Addresses were held for the container
    was_held: bool,
}

#[derive(Debug)]
struct Hold {
    number: u64,
    addresses: Vec<Ipv4Addr>,
}

impl HeldAddresses {
    /// Holds addresses for a container; returns the number of the hold
    pub(super) fn hold(&mut self, id: ContainerId, addresses: Vec<Ipv4Addr>) -> u64 {
        self.latest += 1;
        let number = self.latest;
        self.containers.insert(id, Hold { number, addresses });
        number
    }

    /// Ends the hold for a container; returns false if there was none
    fn end(&mut self, id: &ContainerId) -> bool {
        self.containers.remove(id).is_some()
    }

    /// Ends a hold whose time is over, unless the container returned and ended again
    fn expire(&mut self, id: &ContainerId, number: u64) -> bool {
        let is_current = self.containers.get(id).is_some_and(|hold| hold.number == number);
        is_current && self.end(id)
    }

    /// Takes an address that is held for another container than `requester`; returns that container
    fn take(&mut self, address: Ipv4Addr, requester: &ContainerId) -> Option<ContainerId> {
        let mut all = self.containers.iter_mut();
        let (id, hold) = all.find(|(id, hold)| *id != requester && hold.addresses.contains(&address))?;
        hold.addresses.retain(|held| *held != address);
        Some(id.clone())
    }

    /// Returns the containers with held addresses
    pub(super) fn ids(&self) -> Vec<ContainerId> {
        self.containers.keys().cloned().collect()
    }
}

impl Attachments {
    /// Removes the names of a container that ended, and releases its addresses after the hold time
    pub(super) async fn end(&self, record: &Record) {
        let (network, id) = (&self.0.network, record.id.key());
        network.forget_names(&id).await;
        self.0.stale_connections.add(ipv4_addresses(&record.addresses));
        if self.0.hold.is_zero() {
            return network.release(&id, None).await;
        }
        let chosen = ipv4_addresses(&record.chosen);
        for address in ipv4_addresses(&record.addresses) {
            if !chosen.contains(&address) {
                network.keep(&id, address, self.0.hold).await;
            }
        }
        if chosen.is_empty() {
            return;
        }
        let number = self.0.held.lock().await.hold(id.clone(), chosen);
        self.release_after_hold(id, number);
    }

    /// Releases held addresses after the hold time
    pub(super) fn release_after_hold(&self, id: ContainerId, number: u64) {
        let attachments = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(attachments.0.hold).await;
            if attachments.0.held.lock().await.expire(&id, number) {
                attachments.0.network.release(&id, None).await;
            }
        });
    }

    /// Allocates the requested addresses for a container, preferably those that are held for it
    pub(super) async fn allocate(
        &self,
        interface: &InterfaceId,
        requested: &[AddressSpec],
    ) -> Result<Allocation, ApiError> {
        self.0.dual_stack.refuse_derived(requested)?;
        let id = &interface.key();
        let previous = self
            .record(interface)
            .map(|record| record.addresses)
            .unwrap_or_default();
        let requested = &self
            .0
            .namespaces
            .sources()
            .widening
            .for_interface(requested, &previous);
        self.take_held(id, requested).await;
        // The container returned, so it owns the held addresses again.
        let was_held = self.0.held.lock().await.end(id);
        let is_chosen = |address: &IpNetwork| !requested.contains(&AddressSpec::Address(*address));
        let allocation = match self.0.network.acquire(id, requested, &previous).await {
            Ok(addresses) => Allocation {
                chosen: addresses.iter().copied().filter(is_chosen).collect(),
                addresses,
                previous,
                was_held,
            },
            Err(error) => {
                self.release_held(id, was_held).await;
                return Err(error);
            }
        };
        // After the first allocation, from which all hosts draw the same prefix.
        if let Err(error) = self.0.dual_stack.settle().await {
            self.revert(interface, &allocation).await;
            return Err(error);
        }
        Ok(allocation)
    }

    /// Reverts an allocation for a container that could not be attached
    pub(super) async fn revert(&self, interface: &InterfaceId, allocation: &Allocation) {
        let id = &interface.key();
        self.0
            .network
            .release_except(id, &allocation.addresses, &allocation.previous)
            .await;
        self.release_held(id, allocation.was_held).await;
    }

    /// Releases formerly held addresses of a container that did not return
    async fn release_held(&self, id: &ContainerId, was_held: bool) {
        if was_held {
            self.0.network.release(id, None).await;
        }
    }

    /// Releases the held addresses and the kept labels of a container that was removed
    pub(crate) async fn forget(&self, id: &ContainerId) {
        self.0
            .kept_labels
            .forget(&endpoints::Owner::Docker(id.clone()), &self.0.store);
        if self.0.held.lock().await.end(id) {
            self.0.network.release(id, None).await;
        } else {
            self.0.network.release_kept(id).await;
        }
    }

    /// Releases addresses that are held for other containers: an explicit request has precedence
    pub(super) async fn take_held(&self, id: &ContainerId, requested: &[AddressSpec]) {
        for spec in requested {
            let AddressSpec::Address(IpNetwork::V4(address)) = spec else {
                continue;
            };
            let holder = self.0.held.lock().await.take(address.ip(), id);
            if let Some(holder) = holder {
                self.0.network.release(&holder, Some(address.ip())).await;
            }
        }
    }

    /// Returns the addresses of containers that had not returned from a reboot when this run began
    pub(crate) fn awaited(&self) -> &[AwaitedAddress] {
        &self.0.awaited
    }

    /// Returns the containers with held addresses
    pub(crate) async fn held_containers(&self) -> Vec<ContainerId> {
        self.0.held.lock().await.ids()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(text: &str) -> ContainerId {
        text.parse().unwrap()
    }

    #[test]
    fn expired_timer_of_an_earlier_hold_releases_nothing() {
        let mut held = HeldAddresses::default();
        let first = held.hold(id("c1"), vec![[10, 32, 0, 1].into()]);
        assert!(held.end(&id("c1")), "the container returned");
        let second = held.hold(id("c1"), vec![[10, 32, 0, 1].into()]);
        assert!(!held.expire(&id("c1"), first));
        assert!(held.expire(&id("c1"), second));
        assert!(!held.expire(&id("c1"), second));
    }

    #[test]
    fn explicit_request_takes_a_held_address() {
        let mut held = HeldAddresses::default();
        held.hold(id("c1"), vec![[10, 32, 0, 1].into(), [10, 32, 0, 2].into()]);
        assert_eq!(held.take([10, 32, 0, 1].into(), &id("c1")), None, "its own");
        assert_eq!(held.take([10, 32, 0, 1].into(), &id("c2")), Some(id("c1")));
        assert_eq!(held.take([10, 32, 0, 1].into(), &id("c3")), None, "taken");
        assert_eq!(held.ids(), [id("c1")], "the other address is still held");
    }
}
