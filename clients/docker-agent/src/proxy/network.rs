//! Creation of a network, with the matching IPAM driver.

use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};

use super::exchange::Exchange;
use crate::body::{Body, error_line, failure, full, read_all, set_content_length};
use crate::dockerd::DockerError;
use crate::network::DRIVER;

/// Maximum size of the request body, in bytes
const LIMIT: usize = 1 << 20;

/// Forwards the rewritten request
pub(super) async fn answer(
    exchange: &Exchange,
    request: Request<Incoming>,
) -> Result<Response<Body>, DockerError> {
    let (mut head, body) = request.into_parts();
    let body = match read_all(body, LIMIT).await {
        Ok(body) => body,
        Err(error) => return Ok(failure(StatusCode::BAD_REQUEST, &error_line(&error))),
    };
    let body = docker::network::rewrite(&body, DRIVER).map_or(body, Into::into);
    set_content_length(&mut head.headers, body.len());
    let response = exchange.forward(Request::from_parts(head, full(body))).await?;
    Ok(exchange.streamed(response))
}
