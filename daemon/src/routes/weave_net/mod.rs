//! The HTTP API of Weave Net, as an adapter over ours.
//!
//! It has no authentication. So changes need an option of their own, and no web page can make a browser use it.

mod changing;
mod reading;

use std::net::IpAddr;

use api::{ApiError, ErrorKind};
use axum::Router;
use axum::extract::Request;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};

use super::app::App;
use super::metrics;

/// Prefix of the holder of an address that a client of this API has requested
pub(crate) const HOLDER_PREFIX: &str = "http:";

/// Returns the routes that only read, and if asked those that change the network
pub(crate) fn routes(may_change: bool) -> Router<App> {
    let routes = reading::routes().merge(metrics::routes_in(metrics::Dialect::WeaveNet));
    let routes = if may_change {
        routes.merge(changing::routes())
    } else {
        routes
    };
    routes.layer(from_fn(
        async |request: Request, next: Next| match is_from_a_page(request.method(), request.headers()) {
            true => (
                StatusCode::FORBIDDEN,
                "this request of a browser is refused; use curl\n",
            )
                .into_response(),
            false => next.run(request).await,
        },
    ))
}

/// Returns true for a browser's request that changes something, or reads under a name that a page may control
fn is_from_a_page(method: &Method, headers: &HeaderMap) -> bool {
    let text = |name| {
        headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    let is_browser = headers.contains_key(header::ORIGIN)
        || headers.contains_key("sec-fetch-site")
        || text(header::USER_AGENT).starts_with("Mozilla/");
    let is_by_address = text(header::HOST).parse::<Authority>().is_ok_and(|it| {
        it.host() == "localhost" || it.host().trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
    });
    is_browser && !(method == Method::GET && is_by_address)
}

/// An error as a line of text
struct Failure(StatusCode, String);

type Answer<T> = Result<T, Failure>;

impl Failure {
    fn bad(text: impl ToString) -> Self {
        Self(StatusCode::BAD_REQUEST, text.to_string())
    }

    /// Weave Net has no routes for a part that is disabled
    fn disabled(part: &str) -> Self {
        Self(StatusCode::NOT_FOUND, format!("{part} is disabled on this host"))
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        match matches!(error.kind, ErrorKind::Conflict | ErrorKind::NotFound) {
            true => Self::bad(error.message),
            false => Self(error.status(), error.message),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.0, self.1 + "\n").into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_browser_may_only_read_by_address() {
        let browser = ("user-agent", "Mozilla/5.0");
        for (method, host, (name, value), is_refused) in [
            (Method::POST, "127.0.0.1:6784", ("user-agent", "curl/8"), false),
            (
                Method::GET,
                "host1:6784",
                ("user-agent", "kube-probe/1.30"),
                false,
            ),
            (Method::GET, "127.0.0.1:6784", browser, false),
            (Method::GET, "[::1]:6784", browser, false),
            (Method::GET, "localhost:6784", browser, false),
            (Method::GET, "rebound.example:6784", browser, true),
            (Method::POST, "127.0.0.1:6784", browser, true),
            (Method::POST, "127.0.0.1:6784", ("origin", "null"), true),
            (
                Method::DELETE,
                "127.0.0.1:6784",
                ("sec-fetch-site", "cross-site"),
                true,
            ),
        ] {
            let headers = [("host", host), (name, value)]
                .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
            let headers = HeaderMap::from_iter(headers);
            assert_eq!(
                is_from_a_page(&method, &headers),
                is_refused,
                "{method} {headers:?}"
            );
        }
    }
}
