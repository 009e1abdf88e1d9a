//! The labels of containers, by which network policies select them.

use api::{ContainerSpec, LabelRequest, routes};
use api_client::{Client, ClientError};
use model::ContainerId;

use crate::container::Container;

/// Tells weaved the labels of a container that it knows by this id; `ahead` of its interface, they wait for that
pub(crate) async fn send(
    weaved: &Client,
    key: &ContainerId,
    of: &Container,
    ahead: bool,
) -> Result<(), ClientError> {
    let request = LabelRequest {
        container: ContainerSpec::Name(key.to_string()),
        labels: of.labels().clone(),
        ahead,
    };
    match weaved.call_with(&routes::SET_LABELS, &request).await {
        // The container has ended, or weaved is older than policies.
        Err(error) if error.is_not_found() => Ok(()),
        sent => sent,
    }
}
