//! HTTP server of the page.

use std::convert::Infallible;
use std::sync::Arc;

use anyhow::Result;
use api::TraceRequest;
use axum::extract::{Query, Request, State};
use axum::middleware::{self, Next};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures_util::stream;
use http::{HeaderName, StatusCode, header};
use model::PeerName;
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio::sync::broadcast::error::RecvError;

use crate::access::{Refusal, Token, check};
use crate::feed::Feed;
use crate::source::Source;

/// Headers of each response: the page loads nothing from other servers, and no other page can contain it
const HEADERS: [(HeaderName, &str); 5] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'self'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::CACHE_CONTROL, "no-store"),
];

const PAGE: &str = include_str!("../page/index.html");

const SCRIPT: &str = "text/javascript";

/// Path, type and content of the files that the page loads; they tell nothing about the network, and need no token
const FILES: [(&str, &str, &str); 7] = [
    ("/dashboard.mjs", SCRIPT, include_str!("../page/dashboard.mjs")),
    ("/charts.mjs", SCRIPT, include_str!("../page/charts.mjs")),
    ("/common.mjs", SCRIPT, include_str!("../page/common.mjs")),
    ("/overview.mjs", SCRIPT, include_str!("../page/overview.mjs")),
    ("/probe.mjs", SCRIPT, include_str!("../page/probe.mjs")),
    (
        "/dashboard.css",
        "text/css",
        include_str!("../page/dashboard.css"),
    ),
    ("/icon.svg", "image/svg+xml", include_str!("../page/icon.svg")),
];

/// Serves the page to browsers that [`check`] admits
pub(crate) async fn run<S: Source>(
    source: Arc<S>,
    feed: Arc<Feed>,
    listener: TcpListener,
    token: Option<Token>,
) -> Result<()> {
    let file = |content_type, text: &'static str| {
        get(move || async move { ([(header::CONTENT_TYPE, content_type)], text) })
    };
    let router = Router::new()
        .route("/events", get(events))
        .route("/history", get(history))
        .with_state(feed)
        .route("/why", post(why::<S>))
        .with_state(source)
        .route("/", file("text/html; charset=utf-8", PAGE))
        .route_layer(middleware::from_fn_with_state(Arc::new(token), admit));
    let router = FILES
        .into_iter()
        .fold(router, |router, (path, content_type, text)| {
            router.route(path, file(content_type, text))
        });
    axum::serve(listener, router.layer(middleware::map_response(with_headers))).await?;
    Ok(())
}

#[derive(Deserialize)]
struct Credentials {
    token: Option<String>,
}

async fn admit(
    State(token): State<Arc<Option<Token>>>,
    Query(sent): Query<Credentials>,
    request: Request,
    next: Next,
) -> Response {
    match check(token.as_ref().as_ref(), sent.token.as_deref(), request.headers()) {
        Ok(()) => next.run(request).await,
        Err(Refusal::Unauthorized) => {
            let realm = [(header::WWW_AUTHENTICATE, "Basic realm=\"weave dashboard\"")];
            let text =
                "open the URL that weavectl dashboard printed, or enter the password in its token file\n";
            (StatusCode::UNAUTHORIZED, realm, text).into_response()
        }
        Err(Refusal::WrongToken) => {
            let text = "the token is not valid: open the URL that the running weavectl dashboard printed\n";
            (StatusCode::FORBIDDEN, text).into_response()
        }
        Err(Refusal::ForeignHost) => {
            let text = "without a token, the dashboard is only served at localhost, 127.0.0.1 and [::1]\n";
            (StatusCode::FORBIDDEN, text).into_response()
        }
    }
}

async fn with_headers(mut response: Response) -> Response {
    for (name, value) in HEADERS {
        response
            .headers_mut()
            .insert(name, http::HeaderValue::from_static(value));
    }
    response
}

/// Sends all hosts, then their changes
async fn events(State(feed): State<Arc<Feed>>) -> Response {
    let Some((all, changes)) = feed.open() else {
        return (StatusCode::SERVICE_UNAVAILABLE, "too many open pages\n").into_response();
    };
    let messages = stream::unfold(
        (Some(all), changes, feed),
        |(first, mut changes, feed)| async move {
            let message = match first {
                Some(all) => all,
                None => match changes.recv().await {
                    Ok(message) => message,
                    Err(RecvError::Lagged(_)) => {
                        let (all, newer) = feed.open()?;
                        changes = newer;
                        all
                    }
                    Err(RecvError::Closed) => return None,
                },
            };
            let event = Ok::<_, Infallible>(Event::default().data(&*message));
            Some((event, (None, changes, feed)))
        },
    );
    Sse::new(messages)
        .keep_alive(KeepAlive::default())
        .into_response()
}

#[derive(Deserialize)]
struct Ends {
    host: PeerName,
    neighbor: PeerName,
}

async fn history(State(feed): State<Arc<Feed>>, Query(ends): Query<Ends>) -> Response {
    Json(feed.history(ends.host, ends.neighbor)).into_response()
}

/// Follows frames from one container to another; other sites cannot send the JSON body
async fn why<S: Source>(State(source): State<Arc<S>>, Json(request): Json<TraceRequest>) -> Response {
    match source.trace(request.clone()).await {
        Ok(trace) => {
            let mut answer = serde_json::json!(trace);
            if let Some(probe) = source.probe_ipv6(request).await {
                answer["ipv6"] = serde_json::json!(probe);
            }
            Json(answer).into_response()
        }
        // Not an HTTP error, which browsers report as one of the page.
        Err(error) => Json(serde_json::json!({ "error": error })).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::{FILES, PAGE};

    #[test]
    fn the_page_is_small_and_has_no_inline_code() {
        let page = PAGE;
        let size: usize = page.len() + FILES.iter().map(|(_path, _type, text)| text.len()).sum::<usize>();
        assert!(size < 80_000, "{size}");
        // The content security policy would block it.
        assert!(!page.contains("style=") && !page.contains("onclick"));
        assert_eq!(page.matches("<script").count(), page.matches("src=\"").count());
    }
}
