//! The endpoints in Docker's inspections: their ids in weaved, and their entries in the cache.

use std::sync::Arc;

use api::{InterfaceNaming, routes};
use docker::connected::{Connected, LAN_DRIVERS, Networks};
use model::ContainerId;

use super::DockerWatcher;
use crate::container::Container;
use crate::dockerd::DockerError;
use crate::endpoint_cache::{Endpoint, MulticastSuccessor};
use crate::owners::LiveEndpoint;
use crate::start_plan;

impl DockerWatcher {
    /// Returns the id that a container has in weaved on a network of this driver, or gets at its next start
    pub(super) fn key(
        &self,
        container: &Container,
        connected: &Connected,
        networks: &Networks,
    ) -> Option<ContainerId> {
        let of_options = connected.container_key(networks)?;
        match self.cache.get(&connected.endpoint_id) {
            Some(endpoint) => Some(endpoint.container),
            None if connected.is_by_proxy() => container.id().parse().ok(),
            None => of_options.parse().ok(),
        }
    }

    /// Like [`Self::key`], but also for a copy that an earlier release has started with the id of its original
    pub(super) async fn key_in_weaved(
        &self,
        container: &Container,
        connected: &Connected,
        networks: &Networks,
    ) -> Option<ContainerId> {
        let key = self.key(container, connected, networks)?;
        let original = connected
            .request_of_proxy()
            .map(|(id, _addresses)| id)
            .filter(|id| *id != key.as_str());
        let (Some(original), Some(address)) = (original, connected.address()) else {
            return Some(key);
        };
        let attached = self.weaved.call(&routes::CONTAINERS).await;
        let mut attached = attached
            .inspect_err(|error| self.repeat_if_away(error))
            .ok()?
            .into_iter();
        let borrowed = attached.find(|one| {
            one.container.as_str() == original && api::ipv4_addresses(&one.addresses).contains(&address.ip())
        });
        Some(borrowed.map_or(key, |one| one.container))
    }

    pub(super) fn store(&self, connected: &Connected, key: &ContainerId) {
        let endpoint = Endpoint {
            container: key.clone(),
            interface: None,
            by_proxy: connected.is_by_proxy(),
            multicast: self.cache.network(&connected.network_id).has_multicast,
            address: connected.address().map(|address| address.ip().into()),
            naming: InterfaceNaming::Unchanged,
            own_name: None,
            dns_server: None,
            narrowed: None,
            early_names: None,
        };
        self.cache.insert_if_absent(&connected.endpoint_id, endpoint);
        let live = LiveEndpoint {
            key: key.to_string(),
            network: connected.network_id.clone(),
            mac: connected.mac_address().to_owned(),
        };
        self.cache.owners.insert(&connected.endpoint_id, live);
    }

    /// Repeats the options of an endpoint whose container runs: it may be older than them, or have got its way out late
    pub(super) async fn send_options(&self, key: &ContainerId, container: &Container, connected: &Connected) {
        let network = self.cache.network(&connected.network_id);
        let options = start_plan::options(key, container.netns(), &network, self.policies.serves_names());
        if !options.netns.is_empty()
            && let Err(error) = self
                .weaved
                .call_with(&routes::SET_ENDPOINT_OPTIONS, &options)
                .await
        {
            self.repeat_if_away(&error);
        }
    }

    /// Returns true if the interface has the multicast route of its container
    pub(super) fn add_multicast_interface(&self, container: &Container, connected: &Connected) -> bool {
        let choice = self.cache.records.get().multicast.get(container.id()).cloned();
        self.cache.add_multicast_interface(
            &connected.endpoint_id,
            container.netns(),
            &connected.network_id,
            choice.as_ref(),
        )
    }

    /// Follows a container that has left a network, or joined one of another driver
    pub(super) async fn on_memberships_changed(&self, id: &str, driver: &str) -> Result<(), DockerError> {
        let Some(container) = self.container(id).await? else {
            return Ok(());
        };
        for connected in container.connected() {
            // Its multicast has to stay on a LAN that it has joined, or needs a route after leaving one.
            if LAN_DRIVERS.contains(&driver) {
                self.complete_multicast(&container, connected);
            }
            self.limit_gateway_mtu(&container, connected).await;
        }
        Ok(())
    }

    /// Applies the MTU of a network to a way out that Docker may have added since the join
    pub(super) async fn limit_gateway_mtu(&self, container: &Container, connected: &Connected) {
        if self.cache.network(&connected.network_id).mtu.is_some()
            && let Some(endpoint) = self.cache.get(&connected.endpoint_id)
        {
            self.send_options(&endpoint.container, container, connected).await;
        }
    }

    /// Adds the multicast route if the driver has left it to a network that the container no longer prefers
    pub(super) fn complete_multicast(&self, container: &Container, connected: &Connected) {
        let endpoint = self.cache.get(&connected.endpoint_id);
        if let Some(endpoint) =
            endpoint.filter(|endpoint| endpoint.multicast && !container.netns().is_empty())
            && !self.cache.has_multicast_route(container.netns())
            && self.add_multicast_interface(container, connected)
        {
            let successor = MulticastSuccessor {
                endpoint: connected.endpoint_id.clone(),
                container: endpoint.container,
                netns: container.netns().to_owned(),
            };
            tokio::spawn(crate::multicast_route::move_multicast_route(
                self.weaved.clone(),
                Arc::clone(&self.cache),
                successor,
            ));
        }
    }
}
