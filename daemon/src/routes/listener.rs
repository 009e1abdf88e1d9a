//! A TCP port for HTTP, without the control API.
//!
//! A client occupies a connection only for some seconds, and each connection serves one request.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use axum::Router;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use netfilter::container_side::ContainerSide;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::driver::port_guard::PortGuard;

/// Maximum number of connections; further clients wait
const CONNECTIONS: usize = 16;
/// Delay after the process ran out of file descriptors
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// Time limit for a request that only reads
pub(crate) const READING: Duration = Duration::from_secs(10);
/// Time limit for a request that may wait for an address
pub(crate) const CHANGING: Duration = Duration::from_secs(45);

/// The bound port
#[derive(Debug)]
pub(crate) struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    /// Containers may connect to any address
    is_open: bool,
}

impl Listener {
    /// Binds the port that an option names
    pub(crate) async fn bind(option: &str, address: SocketAddr) -> anyhow::Result<Self> {
        let bound = TcpListener::bind(address).await.map_err(|error| {
            let causes = [
                (io::ErrorKind::AddrNotAvailable, "this host has no such address"),
                (io::ErrorKind::AddrInUse, "another program listens there"),
            ];
            let cause = causes.into_iter().find(|(kind, _text)| *kind == error.kind());
            let text = cause.map_or("cannot listen there", |(_kind, text)| text);
            anyhow::Error::from(error).context(text)
        });
        let socket = bound.with_context(|| format!("--{option} {address}"))?;
        Ok(Self {
            socket,
            address,
            is_open: false,
        })
    }

    /// Sets whether containers may connect
    pub(crate) fn open_to_containers(self, is_open: bool) -> Self {
        Self { is_open, ..self }
    }

    /// Returns the port for the packet filter, which hides it from containers unless the operator chose one of their
    /// addresses
    pub(crate) fn closed_port(&self, container_side: &ContainerSide) -> Option<u16> {
        let is_open = self.is_open || container_side.addresses.contains(&self.address.ip());
        (!is_open).then_some(self.address.port())
    }

    /// Serves clients that pass the filter, until `stop`; `limit` is the time for a request with its response
    pub(crate) async fn serve(
        self,
        routes: Router,
        limit: Duration,
        port_guard: Option<PortGuard>,
        stop: CancellationToken,
    ) {
        let service = TowerToHyperService::new(routes);
        let mut connections = JoinSet::new();
        let accept = async {
            loop {
                if connections.len() >= CONNECTIONS {
                    connections.join_next().await;
                }
                let (stream, remote) = match self.socket.accept().await {
                    Ok(accepted) => accepted,
                    Err(error) => {
                        log::warn!("cannot accept connections to {}: {error}", self.address);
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
                    connections.spawn(tokio::time::timeout(limit, connection));
                }
            }
        };
        stop.run_until_cancelled(accept).await;
        connections.shutdown().await;
    }
}
