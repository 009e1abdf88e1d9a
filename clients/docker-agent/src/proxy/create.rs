//! Creation of a container: rewrites the request, and connects the container to the network before the client gets the
//! response.

use std::sync::Arc;

use docker::create::{Connect, Copied, OnOwnNetworks, Rewrite};
use docker::memberships::{self, Memberships};
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, Response, StatusCode};
use serde::Deserialize;

use super::exchange::Exchange;
use super::shared::Shared;
use crate::addresses::specs;
use crate::body::{
    Body, ReadError, error_line, failure, full, read_all, set_content_length, with_changed_object,
};
use crate::container::Container;
use crate::dockerd::DockerError;

/// Maximum size of a request body, in bytes
const LIMIT: usize = 16 << 20;
/// Maximum size of the response in bytes; it contains an id and warnings
const RESPONSE_LIMIT: usize = 1 << 20;

/// Creates a container, and connects it to the network
pub(super) async fn answer(
    shared: &Arc<Shared>,
    exchange: &Exchange,
    request: Request<Incoming>,
    name: Option<&str>,
) -> Result<Response<Body>, DockerError> {
    let (mut head, body) = request.into_parts();
    let body = match read_all(body, LIMIT).await {
        Ok(body) => body,
        Err(error) => return Ok(unreadable(&error)),
    };
    let is_derived = |hostname: &str| shared.cache.owners.has_derived_hostname(hostname);
    let (body, endpoint) = match Copied::parse(&body, shared.policies.network(), is_derived) {
        Some(copied) => (Bytes::from(copied.body), copied.endpoint),
        None => (body, None),
    };
    let rewrite = match shared.policies.rewrite(&body, name).await {
        Ok(rewrite) => rewrite,
        Err(refusal) => return Ok(failure(refusal.status(), &error_line(&refusal))),
    };
    let mut warnings = Vec::new();
    let (body, connect) = match rewrite {
        Rewrite::Unchanged => (
            on_own_networks(shared, head.uri.path(), body, &mut warnings).await,
            None,
        ),
        Rewrite::Joined { body, mut connect } => {
            if let Err(error) = resolve_addresses(shared, &mut connect).await {
                let message = format!("WEAVE_CIDR={}: {error}", connect.addresses);
                return Ok(failure(StatusCode::BAD_REQUEST, &message));
            }
            (Bytes::from(body), Some(connect))
        }
    };
    set_content_length(&mut head.headers, body.len());
    let response = exchange.forward(Request::from_parts(head, full(body))).await?;
    if response.status() != StatusCode::CREATED || (connect.is_none() && warnings.is_empty()) {
        return Ok(exchange.streamed(response));
    }
    let Some(connect) = connect else {
        // Clients print the warnings about a container, but not those about a network.
        return Ok(with_changed_object(response, |created| {
            let of_docker = created
                .remove("Warnings")
                .and_then(|list| serde_json::from_value::<Vec<String>>(list).ok());
            warnings.extend(of_docker.unwrap_or_default());
            created.insert("Warnings".to_owned(), warnings.into());
        })
        .await);
    };
    let (mut head, body) = response.into_parts();
    let shared = Arc::clone(shared);
    // Use a separate task, so that a client's disconnect leaves no incomplete container.
    let connecting = tokio::spawn(async move {
        let body =
            read_all(body, RESPONSE_LIMIT)
                .await
                .map_err(|source| DockerError::IncompleteResponse {
                    docker: shared.docker.host().clone(),
                    source,
                })?;
        let container = connect_or_remove(&shared, &body, connect, endpoint).await?;
        Ok((body, container))
    });
    match connecting.await {
        Ok(Ok((body, Ok(())))) => {
            set_content_length(&mut head.headers, body.len());
            Ok(Response::from_parts(head, full(body)))
        }
        Ok(Ok((_body, Err(message)))) => Ok(failure(StatusCode::INTERNAL_SERVER_ERROR, &message)),
        Ok(Err(error)) => Err(error),
        Err(_stopping) => Ok(failure(
            StatusCode::SERVICE_UNAVAILABLE,
            "weave-docker is stopping",
        )),
    }
}

/// Returns the request with the effects of the networks that its client has chosen, and adds their warnings
async fn on_own_networks(shared: &Shared, path: &str, mut body: Bytes, warnings: &mut Vec<String>) -> Bytes {
    let list = &shared.cache.network_list;
    let connections = memberships::requested(&body).unwrap_or_default();
    if connections.is_empty() {
        return body;
    }
    // The event of a network that was created without the proxy may be on its way.
    if Memberships::new(&connections, &list.all()).networks().count() < connections.len() {
        let _docker_refuses_too = list.read(&shared.docker).await;
    }
    let all = list.all();
    let joined = Memberships::new(&connections, &all);
    for network in joined.networks().filter(|network| network.is_ours()) {
        let of_network = network.warnings(&all).into_iter();
        warnings.extend(of_network.map(|warning| format!("network {}: {warning}", network.name())));
    }
    warnings.extend(joined.warnings());
    if let Some((_network, address)) = joined.binding() {
        body = memberships::with_binding(&body, address).map_or(body, Bytes::from);
    }
    let Some(request) = OnOwnNetworks::parse(&body, docker::request::creates_on_one_network(path)) else {
        return body;
    };
    let ours = Vec::from_iter(
        all.iter()
            .filter(|network| network.is_ours() && request.joins(network)),
    );
    if ours.is_empty() {
        return body;
    }
    let with_servers = shared.policies.with_name_servers(request, &ours).await;
    with_servers.map_or(body, Bytes::from)
}

/// Replaces the names of networks among the requested addresses with their subnets, and checks all of them
async fn resolve_addresses(shared: &Shared, connect: &mut Connect) -> Result<(), String> {
    let words = connect.addresses.split_whitespace();
    if words.clone().any(|word| api::named_network(word).is_some()) {
        let networks = shared.policies.weaved().call(&api::routes::NETWORKS).await;
        let networks = networks.map_err(|error| crate::weaved::user_message(&error))?;
        let resolved: Result<Vec<_>, _> = words
            .map(|word| api::with_subnet_of_network(word, &networks))
            .collect();
        connect.addresses = resolved?.join(" ");
    }
    let words = connect.addresses.split_whitespace();
    if words.clone().any(|word| api::named_reservation(word).is_some()) {
        let reservations = shared.policies.weaved().call(&api::routes::RESERVATIONS).await;
        let reservations = reservations.map_err(|error| crate::weaved::user_message(&error))?;
        let resolved: Result<Vec<_>, _> = words
            .map(|word| api::with_reserved_address(word, &reservations))
            .collect();
        connect.addresses = resolved?.join(" ");
    }
    specs(&connect.addresses)
        .map(drop)
        .map_err(|error| error.to_string())
}

/// Relevant part of Docker's response
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Created {
    id: String,
}

/// Connects a new container; on failure, removes it and returns the message for the client
async fn connect_or_remove(
    shared: &Shared,
    response: &[u8],
    connect: Connect,
    endpoint: Option<String>,
) -> Result<Result<(), String>, DockerError> {
    let Created { id } = serde_json::from_slice(response).map_err(|source| DockerError::Malformed {
        path: "/containers/create".to_owned(),
        source,
    })?;
    let Err(error) = connect_container(shared, &id, connect, endpoint).await else {
        return Ok(Ok(()));
    };
    let mut message = format!(
        "cannot connect the container to the network: {}",
        error_line(&error)
    );
    log::warn!("{id}: {message}");
    let path = format!("/containers/{id}?force=1&v=1");
    if let Err(error) = shared.docker.request(Method::DELETE, &path, None).await
        && !error.is_not_found()
    {
        message.push_str(&format!("; cannot remove the container: {}", error_line(&error)));
    }
    Ok(Err(message))
}

/// `endpoint` has the settings that were taken out of a copied request
async fn connect_container(
    shared: &Shared,
    id: &str,
    mut connect: Connect,
    endpoint: Option<String>,
) -> Result<(), DockerError> {
    if connect.name.is_none()
        && let Some(domain) = shared.policies.names_domain().await
    {
        // Docker chose the name.
        let container = Container::inspect(&shared.docker, id).await?;
        connect.name = container.name_in(&domain);
        connect.docker_name = connect.name.as_ref().map(|_| container.name().to_owned());
    }
    let (docker, network) = (&shared.docker, &connect.network);
    if let Some(body) = connect.disconnect_body(id) {
        let path = format!("/networks/{network}/disconnect");
        docker.request(Method::POST, &path, Some(body)).await?;
    }
    connect.reconnect = endpoint.or(connect.reconnect);
    let path = format!("/networks/{network}/connect");
    match docker.request(Method::POST, &path, Some(connect.body(id))).await {
        Err(error) if error.is_not_found() => {
            // The network was removed, by a user or with Docker's data.
            crate::network::ensure(docker, network).await?;
            docker
                .request(Method::POST, &path, Some(connect.body(id)))
                .await?;
        }
        other => {
            other?;
        }
    }
    Ok(())
}

fn unreadable(error: &ReadError) -> Response<Body> {
    let status = match error {
        ReadError::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
        ReadError::Broken(_) => StatusCode::BAD_REQUEST,
    };
    failure(status, &error_line(error))
}
