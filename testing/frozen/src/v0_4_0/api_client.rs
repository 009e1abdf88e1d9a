//! Uses every public item of `api-client` 0.4.0. Generated; do not edit.

use api::{ApiError, Peer, Route};
use api_client::{Client, ClientError};
use http::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::{Debug, Display};
use std::path::{Path, PathBuf};
use std::result::Result;
use std::time::Duration;

use crate::any;

struct Frozen<T>(T);

impl Frozen<ClientError> {
    fn _variants(value: ClientError) {
        match value {
            ClientError::NotRunning { .. }
            | ClientError::NotListening { .. }
            | ClientError::Denied { .. }
            | ClientError::Connect { .. }
            | ClientError::Timeout { .. }
            | ClientError::Encode { .. }
            | ClientError::Query { .. }
            | ClientError::Request { .. }
            | ClientError::Exchange { .. }
            | ClientError::Body { .. }
            | ClientError::TooLarge { .. }
            | ClientError::Malformed { .. }
            | ClientError::Refused { .. }
            | ClientError::Status { .. } => {}
        }
        ClientError::NotRunning { socket: any::<PathBuf>() };
        ClientError::NotListening { socket: any::<PathBuf>() };
        ClientError::Denied { socket: any::<PathBuf>(), group: any::<Option<String>>() };
        ClientError::Connect { socket: any::<PathBuf>(), source: any::<std::io::Error>() };
        ClientError::Timeout { socket: any::<PathBuf>(), after: any::<Duration>() };
        ClientError::Encode(any::<serde_json::Error>());
        ClientError::Query(any::<serde_urlencoded::ser::Error>());
        ClientError::Request(any::<http::Error>());
        ClientError::Exchange(any::<hyper::Error>());
        ClientError::Body(any::<Box<dyn std::error::Error + Send + Sync>>());
        ClientError::TooLarge { limit: any::<usize>() };
        ClientError::Malformed { path: any::<&'static str>(), source: any::<serde_json::Error>() };
        ClientError::Refused(any::<ApiError>());
        ClientError::Status { path: any::<&'static str>(), status: any::<StatusCode>(), body: any::<String>() };
    }
    fn is_not_running(this: &ClientError) -> bool { ClientError::is_not_running(this) }
    fn is_cut_off(this: &ClientError) -> bool { ClientError::is_cut_off(this) }
    fn is_not_found(this: &ClientError) -> bool { ClientError::is_not_found(this) }
}
impl Frozen<Client> {
    const TIMEOUT: Duration = Client::TIMEOUT;
    const RESPONSE_LIMIT: usize = Client::RESPONSE_LIMIT;
    const PEERS: usize = Client::PEERS;
    fn new(socket: impl Into<PathBuf>) -> Client { Client::new(socket) }
    fn with_timeout(this: Client, timeout: Duration) -> Client { Client::with_timeout(this, timeout) }
    fn socket<'this>(this: &'this Client) -> &'this Path { Client::socket(this) }
    async fn call<Response: DeserializeOwned>(
        this: &Client, route: &Route<(), Response>,
    ) -> Result<Response, ClientError> {
        Client::call::<Response>(this, route).await
    }
    async fn call_with<Request, Response>(
        this: &Client, route: &Route<Request, Response>, request: &Request,
    ) -> Result<Response, ClientError>
    where
        Request: Serialize,
        Response: DeserializeOwned,
    {
        Client::call_with::<Request, Response>(this, route, request).await
    }
    async fn peers(this: &Client) -> Result<Vec<Peer>, ClientError> { Client::peers(this).await }
    async fn peers_after(this: &Client, peers: Vec<Peer>) -> Result<Vec<Peer>, ClientError> {
        Client::peers_after(this, peers).await
    }
}

fn traits0<T>()
where T: Clone + Debug + Send + Sync {
}
const _: &[fn()] = &[traits0::<Client>];
fn traits1<T>()
where T: std::error::Error + Debug + Display + Send + Sync {
}
const _: &[fn()] = &[traits1::<ClientError>];
