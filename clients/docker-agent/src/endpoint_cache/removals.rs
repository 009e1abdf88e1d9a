//! Removals of endpoints and addresses, which Docker asks for only once.
//!
//! One that weaved has missed is repeated before the next allocation, which may reuse its id, and when weaved is back.

use std::net::IpAddr;

use api::{ContainerRequest, ErrorKind, routes};
use api_client::{Client, ClientError};
use model::ContainerId;
use tokio::sync::Mutex;

use super::{Endpoint, EndpointCache};
use crate::weaved::is_temporary;

/// The removals that weaved has missed, oldest first
#[derive(Debug, Default)]
pub(crate) struct MissedRemovals(Mutex<Vec<Removal>>);

/// Something that Docker no longer has
#[derive(Debug)]
pub(crate) enum Removal {
    Endpoint(Endpoint),
    /// An endpoint from before the start of this program, which may have this id
    UnknownEndpoint(ContainerId),
    /// The address that is reserved for this id
    Address(ContainerId),
}

impl EndpointCache {
    /// Has weaved remove something, now or when it is back
    pub(crate) async fn remove_from(&self, weaved: &Client, removal: Removal) -> Result<(), ClientError> {
        let result = async {
            self.repeat_removals(weaved).await?;
            self.try_to_remove(weaved, &removal).await
        };
        let result = result.await;
        if result.as_ref().is_err_and(is_temporary) {
            self.missed_removals.0.lock().await.push(removal);
        }
        result
    }

    /// Repeats the removals that weaved has missed
    pub(crate) async fn repeat_removals(&self, weaved: &Client) -> Result<(), ClientError> {
        let mut missed = self.missed_removals.0.lock().await;
        while let Some(removal) = missed.first() {
            match self.try_to_remove(weaved, removal).await {
                Err(error) if is_temporary(&error) => return Err(error),
                Err(error) => log::warn!(
                    "weaved refuses a removal: {}",
                    crate::weaved::user_message(&error)
                ),
                Ok(()) => {}
            }
            missed.remove(0);
        }
        Ok(())
    }

    async fn try_to_remove(&self, weaved: &Client, removal: &Removal) -> Result<(), ClientError> {
        let request = |container: &ContainerId| ContainerRequest {
            container: container.clone(),
        };
        let endpoint = match removal {
            Removal::Endpoint(endpoint) => endpoint,
            Removal::Address(id) => return weaved.call_with(&routes::RELEASE_ADDRESS, &request(id)).await,
            Removal::UnknownEndpoint(id) => {
                let result = weaved.call_with(&routes::ABANDON_ENDPOINT, &request(id)).await;
                // A conflict tells that a running container has it.
                return result.or_else(|error| if is_temporary(&error) { Err(error) } else { Ok(()) });
            }
        };
        let request = request(&endpoint.container);
        match weaved.call_with(&routes::DELETE_ENDPOINT, &request).await {
            Err(ClientError::Refused(error)) if error.kind == ErrorKind::NotFound => {}
            deleted => deleted?,
        }
        if endpoint.by_proxy {
            return Ok(());
        }
        if let Some(IpAddr::V4(address)) = endpoint.address {
            self.last_addresses.on_endpoint_removed(weaved, address).await;
        }
        // The id is never used again: it depends on this endpoint.
        weaved.call_with(&routes::FORGET_CONTAINER, &request).await
    }
}
