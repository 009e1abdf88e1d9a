//! A client's requests and their responses.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use docker::request::{Request as RequestKind, classify};
use hyper::body::Incoming;
use hyper::header::UPGRADE;
use hyper::upgrade::{OnUpgrade, on};
use hyper::{Request, Response, StatusCode};
use tokio::sync::{Mutex, mpsc};

use super::client_disconnect::{ClientDisconnect, UntilDisconnect};
use super::host;
use super::inspect;
use super::network;
use super::restart;
use super::shared::Shared;
use super::splice::{Takeover, takes_over};
use super::start;
use super::status;
use super::{create, stop};
use crate::body::{Body, empty, error_line, failure, read_all, stream};
use crate::dockerd::{DockerConnection, DockerError};
use crate::stream::Stream;

/// Time for a request to reach Docker after its client disconnected
const DELIVERY_TIME: Duration = Duration::from_millis(500);

/// Maximum size of the body of a request that takes over its connection, in bytes
const TAKEOVER_LIMIT: usize = 1 << 20;

/// The client disconnected before the response
#[derive(Debug, thiserror::Error)]
#[error("the client disconnected")]
pub(super) struct ClientDisconnected;

/// A client's connection, and the corresponding connection to Docker
#[derive(Debug)]
pub(super) struct Exchange {
    shared: Arc<Shared>,
    disconnect: Arc<ClientDisconnect>,
    /// Reused while both sides keep it open
    upstream: Mutex<Option<DockerConnection>>,
    take_over: mpsc::Sender<Takeover>,
    upgrade: mpsc::Sender<(OnUpgrade, OnUpgrade)>,
}

impl Exchange {
    /// Returns the exchange for a client's stream
    pub(super) fn new(
        shared: Arc<Shared>,
        client: &Stream,
        take_over: mpsc::Sender<Takeover>,
        upgrade: mpsc::Sender<(OnUpgrade, OnUpgrade)>,
    ) -> io::Result<Self> {
        Ok(Self {
            shared,
            disconnect: Arc::new(ClientDisconnect::watch(client)?),
            upstream: Mutex::new(None),
            take_over,
            upgrade,
        })
    }

    /// Returns the response to a request; an error closes the connection
    pub(super) async fn answer(
        &self,
        mut request: Request<Incoming>,
    ) -> Result<Response<Body>, ClientDisconnected> {
        host::sanitize(request.headers_mut());
        log::debug!("{} {}", request.method(), request.uri());
        let upgrades = request.headers().contains_key(UPGRADE);
        let result = if !upgrades && request.method() == "POST" && takes_over(request.uri().path()) {
            self.hand_over(request).await
        } else {
            tokio::select! {
                biased;
                result = self.handle(request) => result,
                () = self.wait_for_disconnect() => return Err(ClientDisconnected),
            }
        };
        Ok(result.unwrap_or_else(|error| failure(StatusCode::BAD_GATEWAY, &error_line(&error))))
    }

    /// Waits until the client has disconnected, and its request has had time to reach Docker
    async fn wait_for_disconnect(&self) {
        self.disconnect.wait().await;
        tokio::time::sleep(DELIVERY_TIME).await;
    }

    async fn handle(&self, mut request: Request<Incoming>) -> Result<Response<Body>, DockerError> {
        if status::is_status_request(&request) {
            return Ok(status::answer(&self.shared).await);
        }
        let upgrade = request.headers().contains_key(UPGRADE).then(|| on(&mut request));
        let target = request
            .uri()
            .path_and_query()
            .map_or("", |target| target.as_str());
        match classify(request.method().as_str(), target) {
            RequestKind::Create { name } => {
                create::answer(&self.shared, self, request, name.as_deref()).await
            }
            RequestKind::Start { container } => start::answer(&self.shared, self, request, &container).await,
            RequestKind::Restart { container } => {
                restart::answer(&self.shared, self, request, &container).await
            }
            RequestKind::Stop { container } => stop::answer(&self.shared, self, request, &container).await,
            RequestKind::CreateNetwork => network::answer(&self.shared, self, request).await,
            RequestKind::Inspect { .. } if self.shared.rewrite_inspect => {
                inspect::answer(&self.shared, self, request).await
            }
            RequestKind::Inspect { .. } | RequestKind::Other => {
                let response = self.forward(request.map(stream)).await?;
                self.streamed_or_upgraded(response, upgrade)
            }
        }
    }

    /// Forwards a request to Docker, and returns the response with its body unread
    pub(super) async fn forward(&self, request: Request<Body>) -> Result<Response<Incoming>, DockerError> {
        let docker = &self.shared.docker;
        let mut upstream = self.upstream.lock().await;
        let reusable = match upstream.take() {
            Some(mut connection) => connection.ready().await.is_ok().then_some(connection),
            None => None,
        };
        let mut connection = match reusable {
            Some(connection) => connection,
            None => docker.connect().await?,
        };
        let response = connection
            .send_request(request)
            .await
            .map_err(|source| DockerError::exchange(docker.host(), source))?;
        *upstream = Some(connection);
        Ok(response)
    }

    /// Streams a response to the client until the client disconnects
    pub(super) fn streamed(&self, response: Response<Incoming>) -> Response<Body> {
        let disconnect = Arc::clone(&self.disconnect);
        response.map(|body| stream(UntilDisconnect::new(body, async move { disconnect.wait().await })))
    }

    /// Streams a response, or prepares the upgrade to another protocol
    fn streamed_or_upgraded(
        &self,
        mut response: Response<Incoming>,
        client: Option<OnUpgrade>,
    ) -> Result<Response<Body>, DockerError> {
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Ok(self.streamed(response));
        }
        let upstream = on(&mut response);
        if let Some(client) = client {
            let _one_at_most = self.upgrade.try_send((upstream, client));
        }
        Ok(response.map(|_none| empty()))
    }

    /// Transfers the connection to the splicing code
    async fn hand_over(&self, request: Request<Incoming>) -> Result<Response<Body>, DockerError> {
        let (head, body) = request.into_parts();
        let body = match read_all(body, TAKEOVER_LIMIT).await {
            Ok(body) => body,
            Err(error) => return Ok(failure(StatusCode::BAD_REQUEST, &error_line(&error))),
        };
        let upstream = self.shared.docker.stream().await?;
        let takeover = Takeover { head, body, upstream };
        let _one_at_most = self.take_over.try_send(takeover);
        // The connection carries no more HTTP requests: this future is dropped.
        std::future::pending().await
    }
}
