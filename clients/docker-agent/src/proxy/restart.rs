//! Restart of a container: several of one network stop together, and start in turns, so that each keeps its address.

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};

use super::exchange::Exchange;
use super::shared::Shared;
use crate::body::{Body, failure, stream};
use crate::container::Container;
use crate::dockerd::{DockerError, percent_encoded};

/// Forwards the request; for a container that needs a turn, after its stop
pub(super) async fn answer(
    shared: &Arc<Shared>,
    exchange: &Exchange,
    request: Request<Incoming>,
    container: &str,
) -> Result<Response<Body>, DockerError> {
    shared.cache.records.start_anew(container);
    let inspected = match shared.cache.last_addresses.is_empty() {
        true => None,
        false => Container::inspect(&shared.docker, &percent_encoded(container))
            .await
            .ok(),
    };
    let needs_turn = |container: &Container| {
        // A stop would remove such a container.
        !container.is_removed_at_end() && shared.cache.last_addresses.has_rivals(container.id())
    };
    let Some(container) = inspected.filter(needs_turn) else {
        let response = exchange.forward(request.map(stream)).await?;
        return Ok(exchange.streamed(response));
    };
    // Both requests have the same parameters.
    let query = request.uri().query().unwrap_or_default().to_owned();
    let shared = Arc::clone(shared);
    // Use a separate task, so that a client's disconnect leaves no stopped container.
    let restarting = tokio::spawn(async move {
        let id = container.id();
        let stop = format!("/containers/{id}/stop?{query}");
        let stopped = shared.docker.open(Method::POST, &stop, None).await?;
        if stopped.status().is_client_error() {
            return Ok(stopped);
        }
        let _turn = shared.cache.last_addresses.take_turn(id).await;
        let restart = format!("/containers/{id}/restart?{query}");
        shared.docker.open(Method::POST, &restart, None).await
    });
    match restarting.await {
        Ok(response) => Ok(exchange.streamed(response?)),
        Err(_stopping) => Ok(failure(
            StatusCode::SERVICE_UNAVAILABLE,
            "weave-docker is stopping",
        )),
    }
}
