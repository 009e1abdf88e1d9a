//! The labels of containers, by which network policies select them.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{ContainerSpec, LabelRequest, Labels, routes};
use api_client::{Client, ClientError};
use docker::plugin::Join;
use model::ContainerId;
use serde::Deserialize;
use serde_json::json;

use crate::dockerd::{Dockerd, percent_encoded};

/// Time for which a start waits for Docker, which does not answer while it restores its containers
const TIMEOUT: Duration = Duration::from_secs(2);

/// Tells weaved the labels of a container that it knows by this id; `ahead` of its interface, they wait for that
pub(crate) async fn send(
    weaved: &Client,
    key: &ContainerId,
    labels: &Labels,
    ahead: bool,
) -> Result<(), ClientError> {
    let request = LabelRequest {
        container: ContainerSpec::Name(key.to_string()),
        labels: labels.clone(),
        ahead,
    };
    match weaved.call_with(&routes::SET_LABELS, &request).await {
        // The container has ended, or weaved is older than policies.
        Err(error) if error.is_not_found() => Ok(()),
        sent => sent,
    }
}

/// Sends the labels of a container that joins, if policies need them; the event of its connection sends them again
pub(crate) async fn send_before_start(weaved: &Client, docker: &Dockerd, key: &ContainerId, join: &Join) {
    if !weaved.call(&routes::NEEDS_LABELS).await.unwrap_or_default() {
        return;
    }
    match tokio::time::timeout(TIMEOUT, of_joining(docker, join)).await {
        Ok(Some(labels)) => drop(send(weaved, key, &labels, false).await),
        Ok(None) | Err(_) => log::debug!("{key} starts before policies have its labels"),
    }
}

/// The inspection of a container waits until its start is complete; that of its network, and the list, do not
async fn of_joining(docker: &Dockerd, join: &Join) -> Option<Labels> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Network {
        containers: BTreeMap<String, Endpoint>,
    }
    #[derive(Deserialize)]
    struct Endpoint {
        #[serde(rename = "EndpointID")]
        id: String,
        /// That of its container
        #[serde(rename = "Name")]
        name: String,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Listed {
        names: Vec<String>,
        labels: Option<Labels>,
    }
    let path = format!("/networks/{}", percent_encoded(&join.network_id));
    let network: Network = docker.get(&path).await.ok()?;
    let endpoint = network
        .containers
        .into_values()
        .find(|it| it.id == join.endpoint_id)?;
    // The filter is a regular expression, and also matches longer names.
    let filters = percent_encoded(&json!({"name": [endpoint.name]}).to_string());
    let listed: Vec<Listed> = docker
        .get(&format!("/containers/json?all=1&filters={filters}"))
        .await
        .ok()?;
    let name = format!("/{}", endpoint.name);
    let found = listed.into_iter().find(|it| it.names.contains(&name))?;
    Some(found.labels.unwrap_or_default())
}
