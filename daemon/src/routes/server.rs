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
use crate::shutdown::Ending;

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

/// Returns a router with a handler for each route of [`routes`]
macro_rules! handlers {
    ($($route:ident => |$app:pat_param, $request:pat_param| $reply:expr,)*) => {{
        let router = Router::new();
        $(let router = route(router, &routes::$route, |$app, $request| async move { $reply });)*
        router
    }};
}

fn router(app: App) -> Router {
    let router = handlers! {
        HEALTH => |app, ()| Ok(app.health()),
        OPENAPI => |_app, ()| Ok(api::openapi()),
        STOP => |app, ()| Ok(app.end(Ending::Stop)),
        RESET => |app, ()| Ok(app.end(Ending::Reset)),

        STATUS => |app, ()| app.reporter.status().await,
        CONNECTIONS => |app, ()| app.reporter.connections().await,
        CONTAINERS => |app, ()| app.reporter.containers().await,
        FLOWS => |app, ()| app.reporter.flows().await,
        MACS => |app, ()| app.reporter.macs().await,
        REPORT => |app, page| app.report(page).await,
        DOCKER_CALLS => |app, calls| {
            app.docker_called(&calls);
            Ok(())
        },

        PEER_STATUS => |app, query| app.tracer.peer_status(query).await,
        PEER_CONTAINERS => |app, query| app.tracer.peer_containers(query).await,
        TEST_OFFLOADS => |app, query| app.tracer.test_offloads(query).await,
        TRACE => |app, request| app.tracer.trace(request).await,
        PING => |app, request| app.ping(request).await,

        PEERS => |app, page| app.control.peers(page).await,
        ROUTES => |app, ()| Ok(app.control.directory().await?.routes().0),
        KEYS => |app, ()| app.control.keys().await,
        TARGETS => |app, ()| app.control.targets(MeshRequest::Targets).await,
        CONNECT => |app, request| app.control.targets(MeshRequest::Connect(request)).await,
        FORGET => |app, request| app.control.targets(MeshRequest::ForgetTargets(request)).await,
        REMOVE_PEERS => |app, request| app.remove_peers(request).await,
        BAN => |app, request| app.control.ban(request).await,
        PASSWORD => |app, request| app.password(request).await,

        ATTACH => |app, request| app.attachments.attach(request).await,
        DETACH => |app, request| app.attachments.detach(request).await,
        FORGET_CONTAINER => |app, request| app.forget_container(request).await,
        CREATE_ENDPOINT => |app, request| app.attachments.create_endpoint(request).await,
        JOIN_ENDPOINT => |app, request| app.attachments.join_endpoint(request).await,
        ABANDON_ENDPOINT => |app, request| app.attachments.abandon(&request.container).await,
        DELETE_ENDPOINT => |app, request| app.attachments.delete_endpoint(&request.container).await,
        EXPOSE => |app, request| app.expose(request).await,
        HIDE => |app, request| app.hide(request).await,

        IPAM => |app, ()| app.control.ipam_status().await,
        PRIME => |app, ()| app.prime().await,
        RESERVE_ADDRESS => |app, request| app.reserve_address(request).await,
        RELEASE_ADDRESS => |app, request| app.release_address(request).await,

        NAMES => |app, ()| app.names().await,
        ADD_NAMES => |app, request| app.add_names(request).await,
        REMOVE_NAMES => |app, request| app.remove_names(request).await,
        RENAME => |app, request| app.attachments.rename(request).await,
        LOOKUP => |app, request| app.control.lookup(request.name).await,
    };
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
