//! Forwarding of bytes for connections that no longer carry HTTP, with independent ends of both directions.

use hyper::Version;
use hyper::body::Bytes;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::http::request::Parts;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, copy_bidirectional_with_sizes};

use crate::body::set_content_length;
use crate::stream::Stream;

/// Buffer size for each direction, in bytes
const BUFFER: usize = 64 << 10;

/// A request that takes over its connection without an upgrade to another protocol
///
/// Older clients attach to a container in this way: no HTTP follows after the header section of the response.
#[derive(Debug)]
pub(super) struct Takeover {
    /// Request line and headers
    pub(super) head: Parts,
    /// Body
    pub(super) body: Bytes,
    /// Unused connection to Docker
    pub(super) upstream: Stream,
}

/// Returns true if a request with this path takes over its connection
pub(super) fn takes_over(path: &str) -> bool {
    let path = path.trim_end_matches('/');
    let mut parts = path.rsplit('/');
    matches!(
        (parts.next(), parts.next(), parts.next()),
        (Some("attach"), Some(_), Some("containers")) | (Some("start"), Some(_), Some("exec"))
    )
}

/// Forwards bytes after an upgrade of both connections
pub(super) async fn upgraded(upstream: OnUpgrade, client: OnUpgrade) {
    match (upstream.await, client.await) {
        (Ok(upstream), Ok(client)) => join(TokioIo::new(client), TokioIo::new(upstream)).await,
        (Err(error), _) | (_, Err(error)) => log::debug!("upgrade of a connection failed: {error}"),
    }
}

/// Forwards the request, the client's data after it, and then bytes in both directions
pub(super) async fn taken_over<C>(client: C, read: Bytes, takeover: Takeover)
where
    C: AsyncRead + AsyncWrite + Unpin,
{
    let Takeover {
        head,
        body,
        mut upstream,
    } = takeover;
    let mut start = serialize(head, body.len());
    start.extend_from_slice(&body);
    start.extend_from_slice(&read);
    if let Err(error) = upstream.write_all(&start).await {
        log::debug!("cannot send a request to Docker: {error}");
    }
    join(client, upstream).await;
}

/// Serializes the request line and the headers
///
/// `Connection: close` makes Docker close the connection if it refuses the takeover. The client's next request then
/// uses a new connection, where it is parsed as HTTP.
fn serialize(mut head: Parts, length: usize) -> Vec<u8> {
    set_content_length(&mut head.headers, length);
    head.headers.insert(CONNECTION, HeaderValue::from_static("close"));
    let version = if head.version == Version::HTTP_10 {
        "1.0"
    } else {
        "1.1"
    };
    let mut bytes = format!("{} {} HTTP/{version}\r\n", head.method, head.uri).into_bytes();
    for (name, value) in &head.headers {
        bytes.extend_from_slice(name.as_str().as_bytes());
        bytes.extend_from_slice(b": ");
        bytes.extend_from_slice(value.as_bytes());
        bytes.extend_from_slice(b"\r\n");
    }
    bytes.extend_from_slice(b"\r\n");
    bytes
}

async fn join<A, B>(mut client: A, mut upstream: B)
where
    A: AsyncRead + AsyncWrite + Unpin,
    B: AsyncRead + AsyncWrite + Unpin,
{
    match copy_bidirectional_with_sizes(&mut client, &mut upstream, BUFFER, BUFFER).await {
        Ok((sent, received)) => log::debug!("stream closed after {sent} bytes sent, {received} received"),
        Err(error) => log::debug!("stream failed: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_requests_that_take_over() {
        for (path, expected) in [
            ("/containers/c1/attach", true),
            ("/v1.24/containers/c1/attach", true),
            ("/v1.24/containers/c1/attach/", true),
            ("/exec/e1/start", true),
            ("/v1.18/exec/e1/start", true),
            ("/containers/c1/start", false),
            ("/containers/c1/attach/ws", false),
            ("/exec/e1/json", false),
            ("/containers/attach", false),
            ("/", false),
            ("", false),
        ] {
            assert_eq!(takes_over(path), expected, "{path}");
        }
    }
}
