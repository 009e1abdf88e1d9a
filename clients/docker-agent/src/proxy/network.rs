//! Creation of a network, with the matching IPAM driver and a subnet.

use api::ErrorKind;
use api_client::ClientError;
use docker::network::NewNetwork;
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};
use serde_json::{Map, Value};

use super::exchange::Exchange;
use super::shared::Shared;
use crate::body::{Body, error_line, failure, full, read_all, set_content_length, with_changed_object};
use crate::dockerd::DockerError;
use crate::network::DRIVER;
use crate::weaved::{is_temporary, user_message};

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
    let (list, weaved) = (&shared.cache.network_list, shared.policies.weaved());
    let mut warnings = Vec::new();
    if let Some((spec, of_options)) = docker::network::requested(&body, DRIVER) {
        if spec.internal != Some(true) {
            crate::network::create_gateway_bridge_before(&shared.docker, &spec.subnets).await;
        }
        match crate::network_list::check(weaved, spec).await {
            Ok(of_weaved) => warnings = [of_options, of_weaved].concat(),
            Err(refusal) => return Ok(failure(StatusCode::FORBIDDEN, &refusal)),
        }
    }
    let _checked = list.created_by_proxy.read().await;
    // Docker tells its drivers no name, and asks for ever if a route of the host overlaps a subnet that they chose.
    let network = NewNetwork::parse(&body, DRIVER).filter(|it| it.spec.name != shared.policies.network());
    let is_claimed = network.is_some();
    let body = match network {
        None => body.clone(),
        Some(network) => match list.claim(&shared.docker, weaved, network.spec.clone()).await {
            Ok(granted) => network.completed(&granted).into(),
            // The driver checks it at its first container.
            Err(error) if is_temporary(&error) && !network.spec.subnets.is_empty() => body.clone(),
            Err(error) => return Ok(failure(status_of(&error), &user_message(&error))),
        },
    };
    set_content_length(&mut head.headers, body.len());
    let response = exchange.forward(Request::from_parts(head, full(body))).await;
    if is_claimed {
        // This withdraws the claim if Docker has refused.
        let _at_the_next_change = list.report(&shared.docker, weaved).await;
    }
    let response = response?;
    if warnings.is_empty() || response.status() != StatusCode::CREATED {
        return Ok(exchange.streamed(response));
    }
    Ok(with_changed_object(response, |created| add_warnings(created, warnings)).await)
}

/// Adds warnings to Docker's response, and logs them, since most clients do not show them
fn add_warnings(created: &mut Map<String, Value>, mut warnings: Vec<String>) {
    let field = |name| {
        created
            .get(name)
            .and_then(Value::as_str)
            .filter(|text| !text.is_empty())
    };
    for warning in &warnings {
        log::warn!(
            "network {}: {warning}",
            api::short_id(field("Id").unwrap_or_default())
        );
    }
    warnings.extend(field("Warning").map(str::to_owned));
    created.insert("Warning".to_owned(), warnings.join("\n").into());
}

fn status_of(error: &ClientError) -> StatusCode {
    let ClientError::Refused(refusal) = error else {
        return StatusCode::SERVICE_UNAVAILABLE;
    };
    if refusal.kind == ErrorKind::Conflict {
        // As for an overlap on Docker's own driver; Compose takes the status of a conflict for a network that exists.
        StatusCode::FORBIDDEN
    } else if refusal.kind == ErrorKind::BadInput {
        StatusCode::BAD_REQUEST
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    }
}
