//! Inspection of a container, with its address on the network as the main address.

use hyper::body::Incoming;
use hyper::header::{CONTENT_LENGTH, HeaderValue, TRANSFER_ENCODING};
use hyper::{Request, Response, StatusCode};

use super::exchange::Exchange;
use super::shared::Shared;
use crate::body::{Body, full, read_all, stream};
use crate::dockerd::DockerError;

/// Maximum size of an inspection, in bytes
const LIMIT: usize = 16 << 20;

/// Forwards the request, and rewrites the address in the response
pub(super) async fn answer(
    shared: &Shared,
    exchange: &Exchange,
    request: Request<Incoming>,
) -> Result<Response<Body>, DockerError> {
    let response = exchange.forward(request.map(stream)).await?;
    if response.status() != StatusCode::OK {
        return Ok(exchange.streamed(response));
    }
    let (mut head, body) = response.into_parts();
    let body = read_all(body, LIMIT)
        .await
        .map_err(|source| DockerError::IncompleteResponse {
            docker: shared.docker.host().clone(),
            source,
        })?;
    let body = match docker::inspect::rewrite(&body, shared.policies.network()) {
        Some(rewritten) => rewritten.into(),
        None => body,
    };
    head.headers.remove(TRANSFER_ENCODING);
    head.headers.insert(CONTENT_LENGTH, HeaderValue::from(body.len()));
    Ok(Response::from_parts(head, full(body)))
}
