//! The control API: HTTP and JSON on a unix socket, mode 0660.
//!
//! A client has some seconds for its request; then the connection is closed, so that idle clients occupy no resources.

use std::any::TypeId;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::time::{Duration, Instant};

use api::{ApiError, ErrorKind, REQUEST_LIMIT, Route, routes};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{RawQuery, State};
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use control::MeshRequest;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::GracefulShutdown;
use hyper_util::service::TowerToHyperService;
use serde::Serialize;
use serde::de::DeserializeOwned;
use service::{BindError, Socket};
use tokio_util::sync::CancellationToken;

use crate::client_disconnect::{self, Client};
use crate::routes::app::App;
use crate::routes::metrics;

/// Time limit for the header of a request, and for its body
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Group whose members may read the state
const READERS: &str = "weave";

/// The bound control socket
#[derive(Debug)]
pub(crate) struct Server {
    socket: Socket,
}

impl Server {
    /// Binds the control socket, and replaces one without a listener
    pub(crate) async fn bind(path: &Path) -> Result<Self, BindError> {
        let socket = Socket::bind(path).await?.in_group(READERS);
        Ok(Self { socket })
    }

    /// Serves until `stop`, and completes pending responses
    pub(crate) async fn serve(mut self, app: App, stop: CancellationToken) {
        let router = TowerToHyperService::new(router(app));
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(REQUEST_TIMEOUT);
        let open = GracefulShutdown::new();
        while let Some(stream) = stop.run_until_cancelled(self.socket.accept()).await {
            let socket = match stream.as_fd().try_clone_to_owned() {
                Ok(socket) => socket,
                Err(error) => {
                    log::warn!("cannot serve a connection to the control socket: {error}");
                    continue;
                }
            };
            let connection = http.serve_connection(TokioIo::new(stream), router.clone());
            let connection = client_disconnect::serve_connection(socket, open.watch(connection));
            tokio::spawn(async move {
                if let Err(error) = connection.await {
                    log::debug!("a connection to the control socket: {error}");
                }
            });
        }
        open.shutdown().await;
    }
}

fn router(app: App) -> Router {
    let router = Router::new();
    let router = route(router, &routes::HEALTH, |app, ()| async move { Ok(app.health()) });
    let router = route(
        router,
        &routes::OPENAPI,
        |_app, ()| async move { Ok(api::openapi()) },
    );
    let router = route(
        router,
        &routes::STATUS,
        |app, ()| async move { app.status().await },
    );
    let router = route(router, &routes::CONNECTIONS, |app, ()| async move {
        app.connections().await
    });
    let router = route(router, &routes::PEERS, |app, page| async move {
        app.control.peers(page).await
    });
    let router = route(router, &routes::PEER_STATUS, |app, query| async move {
        app.peer_status(query).await
    });
    let router = route(router, &routes::PEER_CONTAINERS, |app, query| async move {
        app.peer_containers(query).await
    });
    let router = route(router, &routes::PING, |app, request| async move {
        app.ping(request).await
    });
    let router = route(router, &routes::MACS, |app, ()| async move { app.macs().await });
    let router = route(router, &routes::ROUTES, |app, ()| async move {
        Ok(app.control.directory().await?.routes().0)
    });
    let router = route(router, &routes::KEYS, |app, ()| async move {
        app.control.keys().await
    });
    let router = route(router, &routes::TARGETS, |app, ()| async move {
        app.control.targets(MeshRequest::Targets).await
    });
    let router = route(router, &routes::CONNECT, |app, request| async move {
        app.control.targets(MeshRequest::Connect(request)).await
    });
    let router = route(router, &routes::FORGET, |app, request| async move {
        app.control.targets(MeshRequest::ForgetTargets(request)).await
    });
    let router = route(router, &routes::FLOWS, |app, ()| async move { app.flows().await });
    let router = route(router, &routes::CONTAINERS, |app, ()| async move {
        app.containers().await
    });
    let router = route(router, &routes::ATTACH, |app, request| async move {
        app.attach(request).await
    });
    let router = route(router, &routes::DETACH, |app, request| async move {
        app.detach(request).await
    });
    let router = route(router, &routes::FORGET_CONTAINER, |app, request| async move {
        app.forget_container(request).await
    });
    let router = route(router, &routes::CREATE_ENDPOINT, |app, request| async move {
        app.create_endpoint(request).await
    });
    let router = route(router, &routes::JOIN_ENDPOINT, |app, request| async move {
        app.join_endpoint(request).await
    });
    let router = route(router, &routes::ABANDON_ENDPOINT, |app, request| async move {
        app.abandon_endpoint(request).await
    });
    let router = route(router, &routes::DELETE_ENDPOINT, |app, request| async move {
        app.delete_endpoint(request).await
    });
    let router = route(router, &routes::EXPOSE, |app, request| async move {
        app.expose(request).await
    });
    let router = route(router, &routes::HIDE, |app, request| async move {
        app.hide(request).await
    });
    let router = route(router, &routes::IPAM, |app, ()| async move { app.ipam().await });
    let router = route(router, &routes::RESERVE_ADDRESS, |app, request| async move {
        app.reserve_address(request).await
    });
    let router = route(router, &routes::RELEASE_ADDRESS, |app, request| async move {
        app.release_address(request).await
    });
    let router = route(router, &routes::PRIME, |app, ()| async move { app.prime().await });
    let router = route(router, &routes::REMOVE_PEERS, |app, request| async move {
        app.remove_peers(request).await
    });
    let router = route(router, &routes::BAN, |app, request| async move {
        app.ban(request).await
    });
    let router = route(router, &routes::PASSWORD, |app, request| async move {
        app.password(request).await
    });
    let router = route(router, &routes::NAMES, |app, ()| async move { app.names().await });
    let router = route(router, &routes::ADD_NAMES, |app, request| async move {
        app.add_names(request).await
    });
    let router = route(router, &routes::REMOVE_NAMES, |app, request| async move {
        app.remove_names(request).await
    });
    let router = route(router, &routes::RENAME, |app, request| async move {
        app.rename(request).await
    });
    let router = route(router, &routes::LOOKUP, |app, request| async move {
        app.lookup(request).await
    });
    let router = route(router, &routes::REPORT, |app, page| async move {
        app.report(page).await
    });
    let router = route(router, &routes::TEST_OFFLOADS, |app, query| async move {
        app.test_offloads(query).await
    });
    let router = route(router, &routes::TRACE, |app, request| async move {
        app.trace(request).await
    });
    let router = route(router, &routes::DOCKER_CALLS, |app, calls| async move {
        app.docker_called(&calls);
        Ok(())
    });
    let router = route(router, &routes::STOP, |app, ()| async move { Ok(app.stop()) });
    let router = route(router, &routes::RESET, |app, ()| async move { Ok(app.reset()) });
    router
        .merge(metrics::routes())
        .fallback(|| async {
            failure(&ApiError::new(
                ErrorKind::NotFound,
                "there is no such path in this API",
            ))
        })
        .with_state(app)
}

/// Adds a route of the API, with its declared types
fn route<Request, Reply, Handler, Handling>(
    router: Router<App>,
    route: &'static Route<Request, Reply>,
    handler: Handler,
) -> Router<App>
where
    Request: DeserializeOwned + Send + 'static,
    Reply: Serialize + Send + 'static,
    Handler: Fn(App, Request) -> Handling + Clone + Send + Sync + 'static,
    Handling: Future<Output = Result<Reply, ApiError>> + Send + 'static,
{
    let Ok(method) = MethodFilter::try_from(route.method.clone()) else {
        return router;
    };
    let only_reads = route.method == Method::GET || route.path == routes::LOOKUP.path;
    let handle = move |State(app): State<App>, RawQuery(query): RawQuery, body: Body| async move {
        if !only_reads && !client_disconnect::is_privileged() {
            return failure(&ApiError::new(
                ErrorKind::Forbidden,
                "only root may change the network; members of the group weave may read its state",
            ));
        }
        let has_parameters = route.method == Method::GET && TypeId::of::<Request>() != TypeId::of::<()>();
        let request = if has_parameters {
            parse_query(&query.unwrap_or_default())
        } else {
            read_request(body).await
        };
        let request = match request {
            Ok(request) => request,
            Err(error) => return failure(&error),
        };
        // A separate task completes each change, although this future is dropped when the client disconnects. The
        // handler detects that, and ends its waits.
        let (client, _on_drop) = Client::of_connection();
        let (begun, latencies) = (Instant::now(), app.latencies.clone());
        let result = tokio::spawn(client.serve(handler(app, request))).await;
        latencies.requests.observe(route.path, begun.elapsed());
        match result {
            Ok(Ok(reply)) => json(StatusCode::OK, &reply),
            Ok(Err(error)) => failure(&error),
            Err(error) => failure(&ApiError::new(ErrorKind::Internal, error.to_string())),
        }
    };
    router.route(route.path, on(method, handle))
}

fn parse_query<Request: DeserializeOwned>(query: &str) -> Result<Request, ApiError> {
    serde_urlencoded::from_str(query).map_err(|error| {
        ApiError::new(
            ErrorKind::BadInput,
            format!("a parameter of the request is invalid: {error}"),
        )
    })
}

async fn read_request<Request: DeserializeOwned>(body: Body) -> Result<Request, ApiError> {
    let bad = |text: String| ApiError::new(ErrorKind::BadInput, text);
    let bytes = tokio::time::timeout(REQUEST_TIMEOUT, to_bytes(body, REQUEST_LIMIT))
        .await
        .map_err(|_elapsed| {
            let limit = REQUEST_TIMEOUT.as_secs();
            bad(format!("the request did not arrive within {limit} s"))
        })?
        .map_err(|error| bad(format!("the request cannot be read or is too large: {error}")))?;
    let bytes: &[u8] = if bytes.is_empty() { b"null" } else { &bytes };
    serde_json::from_slice(bytes).map_err(|error| bad(format!("the request is invalid: {error}")))
}

fn failure(error: &ApiError) -> Response {
    json(error.status(), error)
}

fn json<T: Serialize>(status: StatusCode, value: &T) -> Response {
    match serde_json::to_vec(value) {
        Ok(bytes) => (status, [(header::CONTENT_TYPE, "application/json")], bytes).into_response(),
        Err(_unwritable) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}
