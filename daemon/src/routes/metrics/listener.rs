//! TCP port for Prometheus: metrics and a health probe, without the rest of the control API.
//!
//! A client occupies a connection only for some seconds, and each connection serves one request.

use std::net::SocketAddr;
use std::time::{Duration, Instant};
use std::{fmt, io};

use anyhow::Context as _;
use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use netfilter::container_side::ContainerSide;
use prometheus_client::encoding;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::port_guard::PortGuard;
use crate::routes::app::App;

/// Maximum number of connections; further clients wait
const CONNECTIONS: usize = 16;
/// Time limit for a request with its response
const TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for the tasks that supply the status
const ANSWER: Duration = Duration::from_secs(5);
/// Delay after the process ran out of file descriptors
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// Media type of OpenMetrics
const OPEN_METRICS: &str = "application/openmetrics-text";

/// The bound port
#[derive(Debug)]
pub(crate) struct Listener {
    socket: TcpListener,
    address: SocketAddr,
}

impl Listener {
    /// Binds the port
    pub(crate) async fn bind(address: SocketAddr) -> anyhow::Result<Self> {
        let bound = TcpListener::bind(address).await.map_err(|error| {
            let causes = [
                (io::ErrorKind::AddrNotAvailable, "this host has no such address"),
                (io::ErrorKind::AddrInUse, "another program listens there"),
            ];
            let cause = causes.into_iter().find(|(kind, _text)| *kind == error.kind());
            let text = cause.map_or("cannot listen there", |(_kind, text)| text);
            anyhow::Error::from(error).context(text)
        });
        let socket = bound.with_context(|| format!("--metrics-address {address}"))?;
        Ok(Self { socket, address })
    }

    /// Returns the port for the packet filter, which hides it from containers unless the operator chose one of their
    /// addresses
    pub(crate) fn closed_port(&self, container_side: &ContainerSide) -> Option<u16> {
        let is_open = container_side.addresses.contains(&self.address.ip());
        (!is_open).then_some(self.address.port())
    }

    /// Serves clients that pass the filter, until `stop`
    pub(crate) async fn serve(self, app: App, port_guard: Option<PortGuard>, stop: CancellationToken) {
        let service = TowerToHyperService::new(routes().with_state(app));
        let mut connections = JoinSet::new();
        let accept = async {
            loop {
                if connections.len() >= CONNECTIONS {
                    connections.join_next().await;
                }
                let (stream, remote) = match self.socket.accept().await {
                    Ok(accepted) => accepted,
                    Err(error) => {
                        log::warn!("cannot accept connections to the metrics port: {error}");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                        continue;
                    }
                };
                let Ok(local) = stream.local_addr() else { continue };
                let is_accepted = |port_guard: &PortGuard| port_guard.accepts(local, remote, Instant::now());
                if port_guard.as_ref().is_none_or(is_accepted) {
                    let connection = http1::Builder::new()
                        .keep_alive(false)
                        .serve_connection(TokioIo::new(stream), service.clone());
                    connections.spawn(tokio::time::timeout(TIMEOUT, connection));
                }
            }
        };
        stop.run_until_cancelled(accept).await;
        connections.shutdown().await;
    }
}

/// Returns the routes for monitoring programs
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(health))
}

/// Responds in the format that the client prefers: OpenMetrics 1.0, or Prometheus' text format 0.0.4
async fn metrics(State(app): State<App>, headers: HeaderMap) -> Response {
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let is_open = accepted.is_some_and(prefers_open_metrics);
    match tokio::time::timeout(ANSWER, app.metrics()).await {
        Ok(Ok(registry)) => encode(&registry, is_open).unwrap_or_else(|error| {
            let text = format!("cannot encode the metrics: {error}\n");
            (StatusCode::INTERNAL_SERVER_ERROR, text).into_response()
        }),
        Ok(Err(error)) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}\n")).into_response(),
        Err(_elapsed) => (StatusCode::SERVICE_UNAVAILABLE, "weaved does not answer\n").into_response(),
    }
}

fn encode(registry: &Registry, is_open: bool) -> Result<Response, fmt::Error> {
    let mut text = String::new();
    let format = if is_open {
        encoding::text::encode(&mut text, registry)?;
        "application/openmetrics-text; version=1.0.0; charset=utf-8"
    } else {
        encoding::prometheus_text::encode(&mut text, registry)?;
        encoding::prometheus_text::CONTENT_TYPE
    };
    Ok(([(header::CONTENT_TYPE, format)], text).into_response())
}

/// Returns true if an `Accept` header prefers OpenMetrics to plain text (RFC 9110, section 12.5.1)
fn prefers_open_metrics(accepted: &str) -> bool {
    let weight = |wanted: &dyn Fn(&str) -> bool| {
        let weights = accepted.split(',').filter_map(|range| {
            let mut parts = range.split(';').map(str::trim);
            let is_wanted = parts.next().is_some_and(wanted);
            let weight = parts.find_map(|part| part.strip_prefix("q="));
            is_wanted.then(|| weight.map_or(Some(1.0), |weight| weight.parse::<f32>().ok()))?
        });
        weights.fold(0.0, f32::max)
    };
    let open = weight(&|kind| kind.eq_ignore_ascii_case(OPEN_METRICS));
    open > 0.0 && open >= weight(&|kind| ["text/plain", "text/*"].contains(&kind))
}

/// Responds with the id of each problem of this host, one per line
async fn health(State(app): State<App>) -> (StatusCode, String) {
    let ids = match tokio::time::timeout(ANSWER, app.reporter.status()).await {
        Ok(Ok(status)) => {
            let kinds = status.problems.iter().map(|problem| problem.kind);
            let mut kinds: Vec<_> = kinds.filter(|kind| kind.fails_probe()).collect();
            kinds.sort_unstable();
            kinds.dedup();
            kinds.into_iter().map(api::ProblemKind::id).collect()
        }
        _no_answer if app.health().ready => vec!["no_answer"],
        _no_answer => vec!["stopping"],
    };
    match ids.as_slice() {
        [] => (StatusCode::OK, "ok\n".to_owned()),
        ids => (StatusCode::SERVICE_UNAVAILABLE, ids.join("\n") + "\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_choose_the_format() {
        for (accepted, is_open) in [
            ("*/*", false),
            ("text/plain", false),
            ("application/openmetrics-text", true),
            (
                "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.1",
                true,
            ),
            ("application/openmetrics-text;q=0.2, text/plain;q=0.8", false),
            ("application/openmetrics-text;q=0", false),
            ("application/openmetrics-text;q=x", false),
            ("", false),
        ] {
            assert_eq!(prefers_open_metrics(accepted), is_open, "{accepted}");
        }
    }
}
