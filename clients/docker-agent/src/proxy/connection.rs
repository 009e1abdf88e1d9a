//! Connection of a client.

use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::exchange::Exchange;
use super::request_line::EncodedRequestLine;
use super::shared::Shared;
use super::splice;
use crate::dockerd::HEAD_LIMIT;
use crate::stream::Stream;

/// Maximum time for the header section of a request, including the idle time before it; the same as in Docker
pub(super) const HEAD_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Handles requests until either side closes the connection; after `stop`, only requests in progress
pub(super) async fn serve(stream: Stream, shared: Arc<Shared>, stop: CancellationToken) {
    // One message is enough: after a takeover or an upgrade, the connection carries no more HTTP requests.
    let (take_over, mut taken_over) = mpsc::channel(1);
    let (upgrade, mut upgraded) = mpsc::channel(1);
    let exchange = match Exchange::new(shared, &stream, take_over, upgrade) {
        Ok(exchange) => Arc::new(exchange),
        Err(error) => return log::warn!("cannot monitor a client's connection: {error}"),
    };
    let service = service_fn(move |request| {
        let exchange = Arc::clone(&exchange);
        async move { exchange.answer(request).await }
    });
    let mut connection = http1::Builder::new()
        .half_close(true)
        .preserve_header_case(true)
        .auto_date_header(false)
        .max_buf_size(HEAD_LIMIT)
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .serve_connection(TokioIo::new(EncodedRequestLine::new(stream)), service)
        .with_upgrades();
    let mut stopping = false;
    loop {
        tokio::select! {
            biased;
            Some(takeover) = taken_over.recv() => {
                if let Some(parts) = connection.into_parts() {
                    splice::taken_over(parts.io.into_inner(), parts.read_buf, takeover).await;
                }
                return;
            }
            ended = &mut connection => {
                if let Err(error) = ended {
                    log::debug!("client connection failed: {error}");
                }
                break;
            }
            () = stop.cancelled(), if !stopping => {
                stopping = true;
                std::pin::Pin::new(&mut connection).graceful_shutdown();
            }
        }
    }
    drop(connection);
    if let Ok((upstream, client)) = upgraded.try_recv() {
        splice::upgraded(upstream, client).await;
    }
}
