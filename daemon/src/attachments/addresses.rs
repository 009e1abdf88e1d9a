//! The addresses of an interface: allocated for a start, taken back if that fails, and kept after its end.

use api::ipv4_addresses;
use api::{AddressSpec, Addresses, ApiError};
use control::{KeepReason, KeptAddress};
use ipnetwork::IpNetwork;
use model::ContainerId;

use super::{Attachments, InterfaceId, Record};

/// Addresses allocated for a container that is about to start
#[derive(Debug)]
pub(super) struct Allocation {
    pub(super) addresses: Addresses,
    /// Addresses that were not requested individually
    pub(super) chosen: Vec<IpNetwork>,
    /// Its previous addresses
    pub(super) previous: Vec<IpNetwork>,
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
        network
            .keep(kept_addresses(record, KeepReason::Ended(self.0.hold)))
            .await;
    }

    /// Allocates the requested addresses for a container, preferably those that are kept for it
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

        let is_chosen = |address: &IpNetwork| !requested.contains(&AddressSpec::Address(*address));
        let addresses = self.0.network.acquire(id, requested, &previous).await?;
        let allocation = Allocation {
            chosen: addresses.iter().copied().filter(is_chosen).collect(),
            addresses,
            previous,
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
            .revert(id, &allocation.addresses, &allocation.previous)
            .await;
    }

    /// Releases the kept addresses and labels of a container that was removed
    pub(crate) async fn forget(&self, id: &ContainerId) {
        self.0.labels.forget(&endpoints::Owner::Docker(id.clone()));
        self.0.network.release_kept(id).await;
    }

    /// Returns the addresses of the containers that had ended when this run began
    pub(crate) fn kept_at_start(&self) -> &[KeptAddress] {
        &self.0.kept_at_start
    }
}

/// Returns the addresses of an interface whose container does not run
pub(super) fn kept_addresses(record: &Record, reason: KeepReason) -> Vec<KeptAddress> {
    let chosen = ipv4_addresses(&record.chosen);
    let kept = |address| KeptAddress {
        container: record.id.key(),
        address,
        is_fixed: !chosen.contains(&address),
        reason,
    };
    ipv4_addresses(&record.addresses).into_iter().map(kept).collect()
}
