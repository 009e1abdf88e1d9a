//! Gives a container's multicast route to its preferred network.

use std::net::IpAddr;

use super::Driver;
use crate::endpoint_cache::Endpoint;
use crate::labels::{self, Joiner};
use crate::multicast::MulticastChoice;

impl Driver {
    /// Returns true if the interface that joins gets the multicast route of its container
    pub(super) async fn takes_multicast_route(&self, endpoint: &Endpoint, joiner: &Joiner) -> bool {
        let call = &joiner.call;
        let choice = self.multicast_choice(endpoint, joiner).await;
        self.cache.add_multicast_interface(
            &call.endpoint_id,
            &call.sandbox_key,
            &call.network_id,
            choice.as_ref(),
        )
    }

    async fn multicast_choice(&self, endpoint: &Endpoint, joiner: &Joiner) -> Option<MulticastChoice> {
        let records = &self.cache.records;
        // Most starts end here, without a question to Docker.
        if records
            .get()
            .multicast
            .values()
            .all(|choice| choice.network.as_ref() == Some(&joiner.call.network_id))
        {
            return None;
        }
        let id = match endpoint.address {
            _ if endpoint.by_proxy => endpoint.container.to_string(),
            // A Docker that starts answers nothing, and its containers get their last addresses.
            Some(IpAddr::V4(address)) if !self.cache.last_addresses.is_docker_ready() => {
                self.cache.last_addresses.container_with(address)?
            }
            _ => {
                let joining = tokio::time::timeout(labels::TIMEOUT, joiner.names(&self.docker))
                    .await
                    .ok()??;
                self.cache.inspection(&joining.container)?.id().to_owned()
            }
        };
        records.get().multicast.get(&id).cloned()
    }
}
