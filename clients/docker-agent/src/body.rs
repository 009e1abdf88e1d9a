//! Bodies of HTTP messages: streamed, or read completely if they are small and have to be parsed.

use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Empty, Full, LengthLimitError, Limited};
use hyper::body::{Body as HttpBody, Bytes, Incoming};
use hyper::header::{
    CONTENT_LENGTH, CONTENT_TYPE, EXPECT, HeaderMap, HeaderValue, TRAILER, TRANSFER_ENCODING,
};
use hyper::{Response, StatusCode};
use serde_json::{Map, Value};

/// Reason for the early end of a body
pub(crate) type BodyError = Box<dyn std::error::Error + Send + Sync>;

/// Body of any message
pub(crate) type Body = UnsyncBoxBody<Bytes, BodyError>;

/// Returns a body with these bytes
pub(crate) fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into())
        .map_err(|never| match never {})
        .boxed_unsync()
}

/// Returns an empty body
pub(crate) fn empty() -> Body {
    Empty::new().map_err(|never| match never {}).boxed_unsync()
}

/// Returns a body that is forwarded as it arrives
pub(crate) fn stream<B>(body: B) -> Body
where
    B: HttpBody<Data = Bytes, Error: Into<BodyError>> + Send + 'static,
{
    body.map_err(Into::into).boxed_unsync()
}

/// Reads a whole body, up to a limit in bytes
pub(crate) async fn read_all<B>(body: B, limit: usize) -> Result<Bytes, ReadError>
where
    B: HttpBody<Data = Bytes, Error: Into<BodyError>>,
{
    // Refuse a body with a declared size above the limit before reading it.
    if body.size_hint().lower() > limit as u64 {
        return Err(ReadError::TooLarge { limit });
    }
    match Limited::new(body, limit).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(ReadError::TooLarge { limit }),
        Err(error) => Err(ReadError::Broken(error)),
    }
}

/// The body could not be read completely
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// The body exceeds the limit
    #[error("the body is larger than {limit} bytes")]
    TooLarge {
        /// The limit
        limit: usize,
    },
    /// The body ended early
    #[error("the body ended early")]
    Broken(#[source] BodyError),
}

/// Returns a response in the format of Docker's errors
pub(crate) fn failure(status: StatusCode, message: &str) -> Response<Body> {
    json(status, serde_json::json!({ "message": message }).to_string())
}

/// Returns a JSON response
pub(crate) fn json(status: StatusCode, text: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(full(text));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Returns an error with its causes in one line
pub(crate) fn error_line(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    let mut text = String::new();
    for cause in causes.map(ToString::to_string) {
        if !text.is_empty() {
            text.push_str(": ");
        }
        text.push_str(&cause);
    }
    text.replace(['\n', '\r'], " ")
}

/// Sets the length of a body that is sent in one piece
pub(crate) fn set_content_length(headers: &mut HeaderMap, length: usize) {
    for header in [TRANSFER_ENCODING, TRAILER, EXPECT] {
        headers.remove(header);
    }
    headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
}

/// Returns a short response of Docker with a change in its JSON object
pub(crate) async fn with_changed_object(
    response: Response<Incoming>,
    change: impl FnOnce(&mut Map<String, Value>),
) -> Response<Body> {
    const LIMIT: usize = 1 << 20;
    let (mut head, body) = response.into_parts();
    let mut object = match read_all(body, LIMIT).await {
        Ok(body) => serde_json::from_slice(&body).unwrap_or_default(),
        Err(error) => return failure(StatusCode::BAD_GATEWAY, &error_line(&error)),
    };
    change(&mut object);
    let body = Value::from(object).to_string();
    set_content_length(&mut head.headers, body.len());
    Response::from_parts(head, full(body))
}
