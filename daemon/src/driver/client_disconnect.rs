//! Detects that the client of a request has disconnected, so that no work is done for it and long waits end.

use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;

use api::{ApiError, ErrorKind};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::getsockopt;
use nix::sys::socket::sockopt::PeerCredentials;
use nix::unistd::getuid;
use tokio_util::sync::{CancellationToken, DropGuard};

tokio::task_local! {
    /// Socket of the connection that this task serves
    static SOCKET: Arc<OwnedFd>;
    /// Client of the request that this task serves
    static CLIENT: Client;
}

/// The client of a request
#[derive(Debug, Clone)]
pub(crate) struct Client {
    socket: Option<Arc<OwnedFd>>,
    /// Cancelled when the connection has ended
    ended: CancellationToken,
}

impl Client {
    /// Returns the client of the connection that this task serves, and a guard that the request's future holds: the
    /// HTTP server drops the future with the connection
    pub(crate) fn of_connection() -> (Self, DropGuard) {
        let ended = CancellationToken::new();
        let guard = ended.clone().drop_guard();
        let socket = SOCKET.try_with(Arc::clone).ok();
        (Self { socket, ended }, guard)
    }

    /// Runs `work` for this client
    pub(crate) async fn serve<T>(self, work: impl Future<Output = T>) -> T {
        CLIENT.scope(self, work).await
    }

    fn is_disconnected(&self) -> bool {
        self.ended.is_cancelled() || self.socket.as_ref().is_some_and(has_hung_up)
    }
}

/// Runs `work`, which serves all requests of the connection on `socket`
pub(crate) async fn serve_connection<T>(socket: OwnedFd, work: impl Future<Output = T>) -> T {
    SOCKET.scope(Arc::new(socket), work).await
}

/// Returns true if the other side of the connection that this task serves runs as root, or as the user of this process
pub(crate) fn is_privileged() -> bool {
    let user = SOCKET.try_with(|socket| getsockopt(socket, PeerCredentials));
    matches!(user, Ok(Ok(user)) if user.uid() == 0 || user.uid() == getuid().as_raw())
}

/// Returns true if the client of the request has disconnected
///
/// The HTTP server can be late to read the end of the connection: the kernel is asked.
pub(crate) fn is_disconnected() -> bool {
    CLIENT.try_with(Client::is_disconnected).unwrap_or(false)
}

/// Waits until the client of the request has disconnected; forever in a task without a client
pub(crate) async fn disconnected() {
    match CLIENT.try_with(|client| client.ended.clone()) {
        Ok(ended) => ended.cancelled().await,
        Err(_no_client) => std::future::pending().await,
    }
}

/// Returns the error for a client that has disconnected
pub(crate) fn error() -> ApiError {
    ApiError::new(ErrorKind::NotReady, "the client closed its connection")
}

fn has_hung_up(socket: &Arc<OwnedFd>) -> bool {
    // The kernel always reports the end of a unix socket's other side.
    let mut sockets = [PollFd::new(socket.as_fd(), PollFlags::empty())];
    let ended = PollFlags::POLLHUP | PollFlags::POLLERR;
    poll(&mut sockets, PollTimeout::ZERO).is_ok()
        && sockets[0]
            .revents()
            .is_some_and(|events| events.intersects(ended))
}

#[cfg(test)]
mod tests {
    use tokio::net::UnixStream;

    use super::*;

    #[tokio::test]
    async fn detects_end_of_connection_that_nobody_reads() {
        let (server, client) = UnixStream::pair().unwrap();
        let server = server.into_std().unwrap();
        serve_connection(server.into(), async {
            let (request, _guard) = Client::of_connection();
            request
                .serve(async {
                    assert!(!is_disconnected());
                    drop(client);
                    assert!(is_disconnected());
                })
                .await;
        })
        .await;
        assert!(
            !is_disconnected(),
            "a task without a client has none that can disconnect"
        );
    }
}
