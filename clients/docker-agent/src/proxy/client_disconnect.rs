//! Detection of clients that disconnect before the response.

use std::io;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::body::{Body, Bytes, Frame, SizeHint};
use tokio::io::Interest;
use tokio::net::{TcpStream, UnixStream};

use crate::body::BodyError;
use crate::stream::Stream;

/// Time for a client to read the response after it closed one direction, if that looks like a disconnect
const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Detects that a client closes its connection during a request
///
/// Docker relies on it to end a build, or a stream of events, after its client disconnected. A client that closes only
/// its sending direction (half-close) still gets the response; over TCP, where both cases look the same, the part of it
/// that arrives within [`HALF_CLOSE_TIMEOUT`].
#[derive(Debug)]
pub(super) struct ClientDisconnect(WatchedSocket);

impl ClientDisconnect {
    /// Monitors a stream without reading from it
    pub(super) fn watch(stream: &Stream) -> io::Result<Self> {
        let duplicate = stream.as_fd().try_clone_to_owned()?;
        Ok(Self(match stream {
            Stream::Unix(_) => WatchedSocket::Unix(UnixStream::from_std(duplicate.into())?),
            Stream::Tcp(_) | Stream::Tls(_) => WatchedSocket::Tcp(TcpStream::from_std(duplicate.into())?),
        }))
    }

    /// Waits until the client has disconnected
    pub(super) async fn wait(&self) {
        let half_closed = async {
            match &self.0 {
                // A unix socket distinguishes a half-close from a disconnect.
                WatchedSocket::Unix(_) => std::future::pending().await,
                WatchedSocket::Tcp(_) => self.0.closed(Interest::READABLE).await,
            }
            tokio::time::sleep(HALF_CLOSE_TIMEOUT).await;
        };
        tokio::select! {
            () = self.0.closed(Interest::WRITABLE) => {}
            () = half_closed => {}
        }
    }
}

/// Duplicate of a client's socket
#[derive(Debug)]
enum WatchedSocket {
    Unix(UnixStream),
    Tcp(TcpStream),
}

impl WatchedSocket {
    /// Waits until a direction is closed
    async fn closed(&self, direction: Interest) {
        loop {
            let ready = match self {
                Self::Unix(stream) => stream.ready(direction).await,
                Self::Tcp(stream) => stream.ready(direction).await,
            };
            match ready {
                Ok(ready) if direction.is_writable() && ready.is_write_closed() => return,
                Ok(ready) if direction.is_readable() && ready.is_read_closed() => return,
                Ok(_open) => {
                    // Clear the readiness for data, so that the next event is the close.
                    let clear = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
                    let _would_block = match self {
                        Self::Unix(stream) => stream.try_io(direction, clear),
                        Self::Tcp(stream) => stream.try_io(direction, clear),
                    };
                }
                Err(_runtime_ends) => return,
            }
        }
    }
}

/// Body of a response, which fails after the client disconnected
pub(super) struct UntilDisconnect<B> {
    body: B,
    disconnect: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl<B> UntilDisconnect<B> {
    pub(super) fn new(body: B, disconnect: impl Future<Output = ()> + Send + 'static) -> Self {
        Self {
            body,
            disconnect: Box::pin(disconnect),
        }
    }
}

impl<B> Body for UntilDisconnect<B>
where
    B: Body<Data = Bytes, Error: Into<BodyError>> + Unpin,
{
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        match Pin::new(&mut self.body).poll_frame(cx) {
            Poll::Ready(frame) => Poll::Ready(frame.map(|frame| frame.map_err(Into::into))),
            Poll::Pending => match self.disconnect.as_mut().poll(cx) {
                Poll::Ready(()) => Poll::Ready(Some(Err("the client disconnected".into()))),
                Poll::Pending => Poll::Pending,
            },
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
