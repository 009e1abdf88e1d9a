//! Start of a container; the request of an old client repeats the host settings.

use docker::start::{has_host_settings, rewrite};
use hyper::body::{Body as _, Bytes, Incoming};
use hyper::{Method, Request, Response, StatusCode};

use super::exchange::Exchange;
use super::shared::Shared;
use crate::body::{Body, error_line, failure, full, read_all, set_content_length, stream};
use crate::dockerd::{DockerError, percent_encoded};

/// Maximum size of the request body, in bytes
const LIMIT: usize = 16 << 20;

/// Forwards the request, rewritten so that the container stays on the network
pub(super) async fn answer(
    shared: &Shared,
    exchange: &Exchange,
    request: Request<Incoming>,
    container: &str,
) -> Result<Response<Body>, DockerError> {
    shared.cache.records.start_anew(container);
    let inspected = super::prepare::prepare(shared, container).await;
    let _turn = match &inspected {
        Some(inspected) => shared.cache.last_addresses.take_turn(inspected.id()).await,
        None => None,
    };
    let _announced = inspected
        .as_ref()
        .and_then(|inspected| shared.cache.owners.announce(inspected));
    if request.body().is_end_stream() {
        let response = exchange.forward(request.map(stream)).await?;
        return Ok(exchange.streamed(response));
    }
    let (mut head, body) = request.into_parts();
    let body = match read_all(body, LIMIT).await {
        Ok(body) => body,
        Err(error) => return Ok(failure(StatusCode::BAD_REQUEST, &error_line(&error))),
    };
    let body = match has_host_settings(&body) {
        true => rewritten(shared, body, container).await?,
        false => body,
    };
    set_content_length(&mut head.headers, body.len());
    let response = exchange.forward(Request::from_parts(head, full(body))).await?;
    Ok(exchange.streamed(response))
}

/// Returns the rewritten body; unchanged for an unknown container, which Docker reports to the client
async fn rewritten(shared: &Shared, body: Bytes, container: &str) -> Result<Bytes, DockerError> {
    let docker = &shared.docker;
    let path = format!("/containers/{}/json", percent_encoded(container));
    let inspection = match docker.request(Method::GET, &path, None).await {
        Ok(inspection) => inspection,
        Err(error) if error.is_not_found() => return Ok(body),
        Err(error) => return Err(error),
    };
    let Some(start) = rewrite(&body, &inspection, shared.policies.network()) else {
        return Ok(body);
    };
    for network in &start.disconnect {
        let path = format!("/networks/{}/disconnect", percent_encoded(network));
        let request = serde_json::json!({ "Container": start.container, "Force": true });
        let request = request.to_string().into_bytes();
        docker.request(Method::POST, &path, Some(request)).await?;
    }
    Ok(start.body.into())
}
