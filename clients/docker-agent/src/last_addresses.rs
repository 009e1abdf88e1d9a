//! The last addresses of containers that use the driver without the proxy, so that they get them again.
//!
//! Docker requests an address without the id of the container. This module remembers who had which address, and
//! [`starting`] finds out who asks. The result is only a preference: weaved grants the address unless it is in use,
//! and the container gets any other one after a refusal.

mod file;
mod starting;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use api::{AddressSpec, AddressSpecs, ContainerRequest, EndpointRequest, routes};
use api_client::{Client, ClientError};
use ipnetwork::{IpNetwork, Ipv4Network};
use model::ContainerId;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::dockerd::Dockerd;
use crate::weaved::user_message;

/// The last address of each container on each of its networks
#[derive(Debug, Default)]
pub(crate) struct LastAddresses {
    by_address: Mutex<BTreeMap<Ipv4Addr, LastAddress>>,
    /// Docker serves its API, which it does only after it has started the containers with a restart policy
    is_docker_ready: AtomicBool,
    /// Notified when the file has to be written
    changed: Notify,
}

/// The last address of a container on a network
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastAddress {
    pub(crate) address: Ipv4Network,
    /// Docker's id of the network
    pub(crate) network: String,
    /// Docker's id of the container
    pub(crate) container: String,
    /// Docker's name of the container
    pub(crate) name: String,
    pub(crate) has_restart_policy: bool,
    /// The container is known to have the address now
    #[serde(skip)]
    pub(crate) is_in_use: bool,
}

impl LastAddresses {
    /// Returns the last address of the container that requests one, if weaved can give it again
    ///
    /// `name` is that of the container, if Docker has told it. `fits` selects the addresses of the request's network.
    pub(crate) async fn claim(
        &self,
        weaved: &Client,
        docker: &Dockerd,
        name: Option<&str>,
        fits: impl Fn(&LastAddress) -> bool,
    ) -> Option<Ipv4Addr> {
        let mut candidates: Vec<LastAddress> =
            self.lock().values().filter(|last| fits(last)).cloned().collect();
        let last = if let Some(name) = name {
            candidates.into_iter().find(|last| last.name == name)?
        } else if self.is_docker_ready.load(Ordering::Relaxed) {
            candidates.retain(|last| !last.is_in_use);
            starting::find(docker, &candidates).await?.clone()
        } else {
            // Docker is starting, and starts only containers with a restart policy until it is ready.
            candidates.retain(|last| last.has_restart_policy);
            let [only] = candidates.try_into().ok()?;
            only
        };
        let cause = match is_used_outside_range(weaved, last.address.ip()).await {
            // Unlike the request that follows, this one has a short time limit, in case it needs another host.
            Ok(false) => match keep(weaved, last.address).await {
                Ok(()) => return Some(last.address.ip()),
                Err(error) => user_message(&error),
            },
            Ok(true) => "another container has it".to_owned(),
            Err(error) => user_message(&error),
        };
        log::info!(
            "container {} does not get {} again: {cause}",
            last.name,
            last.address
        );
        None
    }

    /// Has weaved keep the address of a removed endpoint for its container, as long as after the end of any other
    pub(crate) async fn on_endpoint_removed(&self, weaved: &Client, address: Ipv4Addr) {
        let ended = self.lock().get_mut(&address).map(|last| {
            last.is_in_use = false;
            last.address
        });
        if let Some(address) = ended
            && let Err(error) = keep(weaved, address).await
        {
            log::debug!("weaved does not keep {address}: {}", user_message(&error));
        }
    }

    /// Forgets the containers whose ids fulfill a condition, and releases the addresses that weaved keeps for them
    pub(crate) async fn forget(&self, weaved: &Client, is_removed: impl Fn(&str) -> bool) {
        let removed: Vec<_> = self
            .lock()
            .extract_if(.., |_, last| is_removed(&last.container))
            .collect();
        for (address, _last) in removed {
            self.changed.notify_one();
            let container = keeper(address);
            let _expires_anyway = weaved
                .call_with(&routes::FORGET_CONTAINER, &ContainerRequest { container })
                .await;
        }
    }

    /// Stores an address that a container has now, in the place of its former one on this network
    pub(crate) fn insert(&self, new: LastAddress) {
        let mut all = self.lock();
        let address = new.address.ip();
        all.retain(|other, last| {
            *other == address || last.container != new.container || last.network != new.network
        });
        let before = all.insert(address, new.clone());
        if before.map(|last| LastAddress {
            is_in_use: new.is_in_use,
            ..last
        }) != Some(new)
        {
            self.changed.notify_one();
        }
    }

    /// Forgets who had an address that went to a container of the proxy
    pub(crate) fn remove(&self, address: Ipv4Addr) {
        if self.lock().remove(&address).is_some() {
            self.changed.notify_one();
        }
    }

    /// Changes the name of a container
    pub(crate) fn rename(&self, container: &str, name: &str) {
        for last in self
            .lock()
            .values_mut()
            .filter(|last| last.container == container)
        {
            name.clone_into(&mut last.name);
            self.changed.notify_one();
        }
    }

    /// Returns true if an address is the last one of a container
    pub(crate) fn contains(&self, address: Ipv4Addr) -> bool {
        self.lock().contains_key(&address)
    }

    /// Stores whether Docker serves its API
    pub(crate) fn set_docker_ready(&self, is_ready: bool) {
        self.is_docker_ready.store(is_ready, Ordering::Relaxed);
        if !is_ready {
            // A Docker that was killed has removed no endpoint.
            self.lock().values_mut().for_each(|last| last.is_in_use = false);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Ipv4Addr, LastAddress>> {
        // Each entry is valid by itself, so a panic leaves no partial change.
        self.by_address.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Has weaved keep an address for `--ipalloc-hold`; it yields to an explicit request, and in a subnet that is full
async fn keep(weaved: &Client, address: Ipv4Network) -> Result<(), ClientError> {
    let request = EndpointRequest {
        container: keeper(address.ip()),
        addresses: exactly(address),
        name: None,
    };
    weaved.call_with(&routes::PREPARE_ENDPOINT, &request).await
}

/// Returns true if an address has a DNS name and is outside the range, where weaved would grant it all the same
async fn is_used_outside_range(weaved: &Client, address: Ipv4Addr) -> Result<bool, ClientError> {
    match weaved.call(&routes::IPAM).await {
        Ok(ipam) if ipam.range.contains(address) => return Ok(false),
        Ok(_) | Err(ClientError::Refused(_)) => {}
        Err(error) => return Err(error),
    }
    match weaved.call(&routes::NAMES).await {
        Ok(names) => Ok(names.iter().any(|name| name.address == address)),
        Err(ClientError::Refused(_no_names)) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns the request for this address alone
pub(crate) fn exactly(address: Ipv4Network) -> AddressSpecs {
    let specs = vec![AddressSpec::Address(IpNetwork::V4(address))];
    specs.try_into().expect("one address is a valid list")
}

/// Returns the id for which weaved keeps an address
fn keeper(address: Ipv4Addr) -> ContainerId {
    let id = format!("stopped:{address}");
    id.parse().expect("letters, digits and dots are an id")
}
