//! Driver of Docker's networks, which Docker calls when a container starts and ends.
//!
//! Docker waits for each reply, and retries for half a minute if there is none. Each call is therefore result within
//! 5 s, and a request for an address, which may wait for other hosts, within 35 s; if necessary with an error that
//! contains cause and remedy.

mod calls;
mod complete_join;
mod ipam;
mod ipv6;
mod multicast;
mod nesting;
mod networks;
mod ownership;
mod pending_joins;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use docker::plugin::{CONTENT_TYPE, Call, Failure, IpamFailure};
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::Serialize;
use service::Socket;
use tokio::net::UnixStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub(crate) use self::calls::Driver;
use crate::body::{Body, error_line, failure, full, read_all};
use crate::call_times::CallTimes;

/// Maximum size of a call in bytes; calls contain labels and published ports
const LIMIT: usize = 4 << 20;
/// Time limit for receiving the header and the body of a call, each
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for calls in progress after a request to stop
const GRACE: Duration = Duration::from_secs(3);

/// Handles Docker's calls until `stop`, and then completes calls in progress
pub(crate) async fn serve(
    mut socket: Socket,
    driver: Arc<Driver>,
    times: CallTimes,
    stop: CancellationToken,
) {
    let open = TaskTracker::new();
    while let Some(stream) = stop.run_until_cancelled(socket.accept()).await {
        open.spawn(connection(
            stream,
            Arc::clone(&driver),
            times.clone(),
            stop.clone(),
        ));
    }
    open.close();
    if tokio::time::timeout(GRACE, open.wait()).await.is_err() {
        log::info!("aborted {} calls of Docker", open.len());
    }
}

async fn connection(stream: UnixStream, driver: Arc<Driver>, times: CallTimes, stop: CancellationToken) {
    let service = service_fn(move |request| {
        let (driver, times) = (Arc::clone(&driver), times.clone());
        async move {
            // weavectl tests the socket with GET.
            let (begun, is_call) = (Instant::now(), request.method() == Method::POST);
            let answer = answer(&driver, request).await;
            if is_call {
                times.add_driver(begun.elapsed());
            }
            Ok::<_, std::convert::Infallible>(answer)
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(None);
    let mut connection = http.serve_connection(TokioIo::new(stream), service);
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = stop.cancelled() => {
            std::pin::Pin::new(&mut connection).graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        log::debug!("connection from Docker failed: {error}");
    }
}

async fn answer(driver: &Driver, request: Request<Incoming>) -> Response<Body> {
    let call = Call::of(request.uri().path()).filter(|_| request.method() == Method::POST);
    let Some(call) = call else {
        return failure(StatusCode::NOT_FOUND, "unknown call of a network driver");
    };
    match tokio::time::timeout(RECEIVE_TIMEOUT, read_all(request.into_body(), LIMIT)).await {
        Ok(Ok(body)) => driver.answer(call, &body).await,
        Ok(Err(error)) => network_error(&error_line(&error)),
        Err(_elapsed) => network_error("the call was not received completely in time"),
    }
}

/// Returns a JSON reply
fn reply(value: &impl Serialize) -> Response<Body> {
    let text = serde_json::to_vec(value).map(Bytes::from);
    let mut response = Response::new(full(text.unwrap_or_else(|_unwritable| Bytes::from_static(b"{}"))));
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    response
}

/// Returns an error of the IPAM driver, which has a different field than the network driver
fn ipam_error(message: &str) -> Response<Body> {
    reply(&IpamFailure {
        error: message.to_owned(),
    })
}

/// Returns an error of the network driver
fn network_error(message: &str) -> Response<Body> {
    reply(&Failure {
        err: message.to_owned(),
    })
}
