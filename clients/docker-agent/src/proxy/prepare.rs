//! Allocation before a start: Docker creates one endpoint of a network at a time, so a wait in the driver would delay
//! all other starts.

use std::sync::Arc;

use api::{EndpointRequest, routes};
use api_client::ClientError;

use super::shared::Shared;
use crate::addresses::specs;
use crate::container::Container;
use crate::dockerd::percent_encoded;
use crate::labels;
use crate::weaved::{is_temporary, with_address_timeout};

/// Sends the labels of a container that the proxy has connected, and waits for its addresses; returns its inspection
///
/// Errors are left to the driver: clients of `docker run --rm` wait until Docker removes the container.
pub(super) async fn prepare(shared: &Shared, container: &str) -> Option<Arc<Container>> {
    let weaved = shared.policies.weaved();
    let allocates = match weaved.call(&routes::IPAM).await {
        Err(error) if !matches!(error, ClientError::Refused(_)) => return None,
        ipam => ipam.is_ok(),
    };
    let inspected = Container::inspect(&shared.docker, &percent_encoded(container)).await;
    let inspected = Arc::new(inspected.ok()?);
    shared.cache.remember_inspection(&inspected);
    let stopped = inspected
        .connected()
        .filter(|connected| connected.endpoint_id.is_empty());
    for connected in stopped {
        // The id in the options may be that of a container from which they were copied.
        let addresses = connected
            .request_of_proxy()
            .map(|(_id, addresses)| specs(addresses));
        let (Ok(container), Some(Ok(addresses))) = (inspected.id().parse(), addresses) else {
            continue;
        };
        if connected
            .docker_name()
            .is_some_and(|name| name != inspected.name())
        {
            shared
                .cache
                .set_renamed(&container, shared.policies.full_name(inspected.name()).await);
        }
        // Otherwise they follow after the start.
        if let Ok(labeled) = shared
            .images
            .for_policies(&shared.docker, inspected.labeled())
            .await
        {
            let _isolated_meanwhile = labels::send(weaved, &container, labeled, true).await;
        }
        if !allocates {
            continue;
        }
        let request = EndpointRequest {
            container,
            addresses,
            name: None,
        };
        let result = with_address_timeout(weaved)
            .call_with(&routes::PREPARE_ENDPOINT, &request)
            .await;
        // Without weaved, the driver fails at once by itself.
        let waited = result
            .err()
            .filter(|error| is_temporary(error) && !error.is_not_running());
        shared.cache.set_failed_wait(request.container, waited);
    }
    Some(inspected)
}
