//! Moves a container's multicast route when the interface that has it leaves.

use std::sync::Arc;
use std::time::Duration;

use api::{JoinRequest, routes};
use api_client::Client;
use tokio::time::sleep;

use crate::endpoint_cache::{Endpoint, EndpointCache, MulticastSuccessor};
use crate::weaved::user_message;

/// Delay before the change: when a container ends, Docker removes all its interfaces, and no change is necessary
const DELAY: Duration = Duration::from_millis(250);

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
