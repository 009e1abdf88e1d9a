//! Gives a container's multicast route to its preferred network, and to another one when it leaves that.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use api::{JoinRequest, routes};
use api_client::Client;
use tokio::time::sleep;

use super::Driver;
use crate::endpoint_cache::{Endpoint, EndpointCache, MulticastChoice, MulticastSuccessor};
use crate::labels::{self, Joiner};
use crate::weaved::user_message;

/// Delay before the change: when a container ends, Docker removes all its interfaces, and no change is necessary
const DELAY: Duration = Duration::from_millis(250);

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

/// Requests the multicast route for the next interface, unless that was removed, too
pub(crate) async fn move_multicast_route(
    weaved: Client,
    cache: Arc<EndpointCache>,
    successor: MulticastSuccessor,
) {
    sleep(DELAY).await;
    let Some(Endpoint { naming, .. }) = cache.get(&successor.endpoint) else {
        return;
    };
    let container = successor.container.clone();
    let request = JoinRequest {
        container: successor.container,
        netns: successor.netns,
        multicast_route: true,
        naming,
        dns_server: None,
    };
    match weaved.call_with(&routes::JOIN_ENDPOINT, &request).await {
        Ok(attached) => log::info!("{container} sends multicast through {}", attached.interface),
        Err(error) => log::warn!(
            "{container} may have no multicast route: {}",
            user_message(&error)
        ),
    }
}
