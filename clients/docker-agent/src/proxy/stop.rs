//! Stop of a container, which cancels its pending start. Docker keeps no trace of a stop unless the container runs.

use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};

use super::Shared;
use super::exchange::Exchange;
use crate::body::{Body, failure, stream};
use crate::container::Container;
use crate::dockerd::{DockerError, percent_encoded};
use crate::records::Phase;

/// Forwards the request; answers when a cancellation is stored
pub(super) async fn answer(
    shared: &Shared,
    exchange: &Exchange,
    request: Request<Incoming>,
    container: &str,
) -> Result<Response<Body>, DockerError> {
    let records = &shared.cache.records;
    // Docker lets the stop wait for an attempt that is under way, which no further one may follow.
    if let Some(id) = records.find_start(container) {
        records.cancel_start(&id, u128::MAX);
    }
    let response = exchange.forward(request.map(stream)).await?;
    if response.status() == StatusCode::NOT_MODIFIED
        && let Ok(inspected) = Container::inspect(&shared.docker, &percent_encoded(container)).await
        && inspected.start_error().is_some()
    {
        // While weaved is away, the failure has no record yet.
        records.note_start(&inspected, Some(Phase::Canceled));
        shared.cache.docker_state.report_soon();
        if let Err(error) = records.write().await {
            let message = format!(
                "{name} may start again after a restart of weave-docker, which cannot write to the state directory: \
                 {error}; to prevent that: docker update --restart=no {name}",
                name = inspected.name()
            );
            return Ok(failure(StatusCode::INTERNAL_SERVER_ERROR, &message));
        }
    }
    Ok(exchange.streamed(response))
}
