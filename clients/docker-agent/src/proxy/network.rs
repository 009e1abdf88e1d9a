//! Creation of a network, with the matching IPAM driver and a subnet.

use docker::network::WithoutSubnet;
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};

use super::exchange::Exchange;
use super::shared::Shared;
use crate::body::{Body, error_line, failure, full, read_all, set_content_length};
use crate::dockerd::DockerError;
use crate::network::DRIVER;
use crate::weaved::user_message;

/// Maximum size of the request body, in bytes
const LIMIT: usize = 1 << 20;

/// Forwards the rewritten request
pub(super) async fn answer(
    shared: &Shared,
    exchange: &Exchange,
    request: Request<Incoming>,
) -> Result<Response<Body>, DockerError> {
    let (mut head, body) = request.into_parts();
    let body = match read_all(body, LIMIT).await {
        Ok(body) => body,
        Err(error) => return Ok(failure(StatusCode::BAD_REQUEST, &error_line(&error))),
    };
    let body = docker::network::rewrite(&body, DRIVER).map_or(body, Into::into);
    // Docker tells its drivers no name, and asks for ever if a route of the host overlaps a subnet that they chose.
    let body = match WithoutSubnet::parse(&body, DRIVER).filter(|it| it.name != shared.policies.network()) {
        None => body.clone(),
        Some(network) => match crate::network::subnet(shared.policies.weaved(), &network.name).await {
            Ok(Some(subnet)) => network.with(subnet).into(),
            Ok(None) => body.clone(),
            Err(error) => return Ok(failure(StatusCode::SERVICE_UNAVAILABLE, &user_message(&error))),
        },
    };
    set_content_length(&mut head.headers, body.len());
    let response = exchange.forward(Request::from_parts(head, full(body))).await?;
    Ok(exchange.streamed(response))
}
