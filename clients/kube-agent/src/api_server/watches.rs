//! Keeps a watch from resuming in another history than that of its copy.
//!
//! A restore of etcd sets the versions back. The API server accepts a watch from a version of the lost future, and
//! reports nothing that came before that number is reached again.
//!
//! | the last watch | the next one |
//! |---|---|
//! | has failed to start | needs a new list, since the versions may have caught up during the outage |
//! | has run for its time, and has advanced | resumes |
//! | any other | resumes unless the server's version is lower |

use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response, StatusCode};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ListMeta;
use kube::client::Body;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::WATCH_TIMEOUT;

/// Difference from its timeout within which a watch counts as ended by that
const TOLERANCE: Duration = Duration::from_secs(2);

/// The requests of one watcher
struct Watches {
    api: kube::Client,
    collection: &'static str,
    on_watch: Box<dyn Fn() + Send + Sync>,
    last: Last,
}

/// The last request of a watcher
#[derive(Debug, Clone, Copy)]
enum Last {
    List,
    Watch { version: Option<u64>, started: Instant },
    Failure,
}

#[derive(serde::Deserialize)]
struct AnyList {
    metadata: ListMeta,
}

/// Returns a client for one watcher, which calls `on_watch` whenever a watch starts; that has no event of its own
///
/// `collection` is the path of the watched kind, with any namespace if the kind has them.
pub(crate) fn for_watching(
    api: &kube::Client,
    collection: &'static str,
    on_watch: impl Fn() + Send + Sync + 'static,
) -> kube::Client {
    let watches = Watches {
        api: api.clone(),
        collection,
        on_watch: Box::new(on_watch),
        last: Last::List,
    };
    let watches = Arc::new(Mutex::new(watches));
    let send = move |request| {
        let watches = Arc::clone(&watches);
        async move { watches.lock().await.send(request).await }
    };
    kube::Client::new(tower::service_fn(send), api.default_namespace())
}

impl Watches {
    async fn send(&mut self, request: Request<Body>) -> kube::Result<Response<Body>> {
        if parameter(&request, "watch") != Some("true") {
            self.last = Last::List;
            return self.api.send(request).await;
        }
        let version = parameter(&request, "resourceVersion").and_then(|text| text.parse().ok());
        let last = std::mem::replace(&mut self.last, Last::Failure);
        let response = self.api.send(request).await?;
        if response.status() == StatusCode::TOO_MANY_REQUESTS {
            // This server is not away, and lists would add to its load.
            self.last = last;
        }
        if !response.status().is_success() {
            return Ok(response);
        }
        let started = Instant::now();
        if !self.can_resume(last, version).await {
            return Ok(expired());
        }
        self.last = Last::Watch { version, started };
        (self.on_watch)();
        Ok(response)
    }

    async fn can_resume(&self, last: Last, version: Option<u64>) -> bool {
        match last {
            Last::List => true,
            Last::Failure => false,
            Last::Watch {
                version: earlier,
                started,
            } => {
                let is_on_time = started
                    .elapsed()
                    .abs_diff(Duration::from_secs(WATCH_TIMEOUT.into()))
                    < TOLERANCE;
                // Without an answer, a watch that stays silent leads to the same question again.
                (is_on_time && version > earlier)
                    || self
                        .current_version()
                        .await
                        .is_none_or(|current| Some(current) >= version)
            }
        }
    }

    async fn current_version(&self) -> Option<u64> {
        // A list by name reads a single key of etcd, and has the version whether or not the object exists.
        let path = format!("{}?fieldSelector=metadata.name%3Dweave-net", self.collection);
        let list: AnyList = self
            .api
            .request(Request::get(path).body(Vec::new()).ok()?)
            .await
            .ok()?;
        list.metadata.resource_version?.parse().ok()
    }
}

fn parameter<'a>(request: &'a Request<Body>, name: &str) -> Option<&'a str> {
    let mut parameters = request.uri().query()?.split('&');
    parameters.find_map(|parameter| parameter.strip_prefix(name)?.strip_prefix('='))
}

/// Returns the event by which a server tells a watcher to list again
fn expired() -> Response<Body> {
    let message = "the API server was away or restored, so its objects are listed again";
    let status = json!({"status": "Failure", "reason": "Expired", "code": 410, "message": message});
    let event = json!({"type": "ERROR", "object": status});
    Response::new(format!("{event}\n").into_bytes().into())
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt as _;
    use k8s_openapi::api::core::v1::Node;
    use kube::runtime::watcher;

    use super::*;

    /// Returns whether a watcher lists again, if its first watch from version 50 ends at once with this status
    async fn lists_again(first_status: u16, later_version: u64) -> bool {
        let mut watches = 0;
        let serve = move |request: Request<Body>| {
            let is_watch = parameter(&request, "watch").is_some();
            watches += u32::from(is_watch);
            let list =
                |version: u64| json!({"metadata": {"resourceVersion": version.to_string()}, "items": []});
            let change = json!({"type": "ADDED", "object": {"metadata": {"resourceVersion": "99"}}});
            let (status, body) = match (is_watch, watches) {
                (false, 0) => (200, list(50).to_string()),
                (false, _) => (200, list(later_version).to_string()),
                (true, 1) => (first_status, String::new()),
                (true, _) => (200, format!("{change}\n")),
            };
            std::future::ready(
                Response::builder()
                    .status(status)
                    .body(Body::from(body.into_bytes())),
            )
        };
        let server = kube::Client::new(tower::service_fn(serve), "default");
        let api = kube::Api::<Node>::all(for_watching(&server, "/api/v1/nodes", || {}));
        let events = watcher(api, watcher::Config::default()).filter_map(async |event| event.ok());
        let events: Vec<_> = events.take(3).collect().await;
        matches!(events[2], watcher::Event::Init)
    }

    #[tokio::test]
    async fn lists_again_only_after_an_outage_or_a_step_back() {
        for (status, version, expected) in [
            (200, 50, false),
            (200, 70, false),
            (200, 49, true),
            (503, 70, true),
            (429, 70, false),
        ] {
            assert_eq!(
                lists_again(status, version).await,
                expected,
                "{status}, then {version}"
            );
        }
    }
}
