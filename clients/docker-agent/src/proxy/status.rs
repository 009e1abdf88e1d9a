//! State of weaved, for members of Docker's group without access to the socket of weaved. `weavectl dns-args` uses it.
//! All other requests go to Docker.

use api::{ApiError, ErrorKind, routes};
use hyper::{Request, Response, StatusCode};

use super::shared::Shared;
use crate::body::{Body, json};
use crate::weaved::user_message;

/// Returns true for a request for the state of weaved
pub(super) fn is_status_request<B>(request: &Request<B>) -> bool {
    *request.method() == routes::STATUS.method && request.uri().path() == routes::STATUS.path
}

/// Requests the state from weaved
pub(super) async fn answer(shared: &Shared) -> Response<Body> {
    let status = shared
        .policies
        .status()
        .await
        .map_err(|error| user_message(&error));
    let answer = status.and_then(|status| serde_json::to_vec(&status).map_err(|error| error.to_string()));
    match answer {
        Ok(answer) => json(StatusCode::OK, answer),
        Err(message) => {
            let error = serde_json::to_vec(&ApiError::new(ErrorKind::NotReady, message));
            json(StatusCode::SERVICE_UNAVAILABLE, error.unwrap_or_default())
        }
    }
}
