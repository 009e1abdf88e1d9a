//! The Docker network of the containers.

use docker::memberships::GATEWAY_BRIDGE;
use hyper::Method;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::dockerd::{DockerError, Dockerd, percent_encoded};

/// Name of the driver in Docker, which is the name of its socket
pub(crate) const DRIVER: &str = "weave";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Network {
    id: String,
    #[serde(default)]
    driver: String,
}

/// Creates the network, unless it exists; returns its id, and nothing if it uses another driver
pub(crate) async fn ensure(docker: &Dockerd, name: &str) -> Result<Option<String>, DockerError> {
    let network = match find(docker, name).await? {
        Some(network) => Some(network),
        None => {
            create(docker, name).await?;
            find(docker, name).await?
        }
    };
    Ok(network.and_then(|network| {
        if network.driver == DRIVER {
            return Some(network.id);
        }
        log::warn!(
            "Docker's network {name} uses the driver {}, so containers cannot join the weave network through it; \
            remove it with `docker network rm {name}`",
            network.driver
        );
        None
    }))
}

async fn find(docker: &Dockerd, name: &str) -> Result<Option<Network>, DockerError> {
    match docker.get(&format!("/networks/{}", percent_encoded(name))).await {
        Ok(network) => Ok(Some(network)),
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) => Err(error),
    }
}

async fn create(docker: &Dockerd, name: &str) -> Result<(), DockerError> {
    // The network driver allocates the addresses, without an IPAM driver.
    let body = json!({
        "Name": name,
        "CheckDuplicate": true,
        "Driver": DRIVER,
        "IPAM": { "Driver": "null" },
    });
    let created = docker
        .request(
            Method::POST,
            "/networks/create",
            Some(body.to_string().into_bytes()),
        )
        .await;
    match created {
        Ok(_id) => {
            log::info!("created Docker's network {name}");
            Ok(())
        }
        Err(error) if error.is_conflict() => Ok(()),
        Err(error) => Err(error),
    }
}

/// Connects a stopped container to the network, with its settings from the previous network of this name
pub(crate) async fn reconnect(docker: &Dockerd, name: &str, container: &str) -> Result<(), DockerError> {
    let container = percent_encoded(container);
    let inspected: Value = docker.get(&format!("/containers/{container}/json")).await?;
    let before = &inspected["NetworkSettings"]["Networks"][name];
    let settings: Map<String, Value> = [
        "IPAMConfig",
        "Links",
        "Aliases",
        "DriverOpts",
        "GwPriority",
        "MacAddress",
    ]
    .into_iter()
    .filter_map(|key| Some((key.to_owned(), before.get(key)?.clone())))
    .collect();
    let body = json!({ "Container": container, "EndpointConfig": settings });
    let path = format!("/networks/{}/connect", percent_encoded(name));
    let body = body.to_string().into_bytes();
    docker.request(Method::POST, &path, Some(body)).await.map(drop)
}

/// Creates the bridge by which containers of this driver reach the outside, if Docker may choose one of these subnets
///
/// Docker would do that at the first start, and knows nothing of the subnets of our networks. Now the check sees it.
pub(crate) async fn create_gateway_bridge_before(docker: &Dockerd, subnets: &[ipnetwork::Ipv4Network]) {
    let is_in_default_pools =
        |subnet: &ipnetwork::Ipv4Network| matches!(subnet.ip().octets(), [172, 16..=31, ..] | [192, 168, ..]);
    if subnets.iter().any(is_in_default_pools) && matches!(find(docker, GATEWAY_BRIDGE).await, Ok(None)) {
        let options = json!({
            "com.docker.network.bridge.name": GATEWAY_BRIDGE,
            "com.docker.network.bridge.enable_icc": "false",
            "com.docker.network.bridge.enable_ip_masquerade": "true",
        });
        let body =
            json!({"Name": GATEWAY_BRIDGE, "CheckDuplicate": true, "Driver": "bridge", "Options": options});
        let _otherwise_at_the_first_start = docker
            .request(
                Method::POST,
                "/networks/create",
                Some(body.to_string().into_bytes()),
            )
            .await;
    }
}
