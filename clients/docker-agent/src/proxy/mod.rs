//! Proxy for Docker's API, which connects new containers to the network.
//!
//! ```text
//!   client --- connection --- exchange --+-- forwarded ----------------------- Docker
//!                  |                     +-- create: rewritten, connected ----
//!                  |                     +-- start: after its allocation -----
//!                  |                     +-- inspect: rewritten if enabled ---
//!                  |                     +-- status of weaved: sent to weaved
//!                  +-- splice: bytes of an upgraded connection ----------------
//! ```
//! Each client connection has its own connection to Docker. Bodies are streamed, except for the creation and start of a
//! container, the creation of a network, and a rewritten inspection.

mod client_disconnect;
mod connection;
mod create;
mod exchange;
mod host;
mod inspect;
mod network;
mod prepare;
mod request_line;
mod restart;
mod shared;
mod splice;
mod start;
mod status;
mod stop;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub(crate) use self::shared::Shared;
use crate::listen::Listener;
use crate::stream::Stream;

/// Time for open streams after a request to stop
const GRACE: Duration = Duration::from_secs(3);

/// Accepts clients until `stop`; open streams then have a short time to end
pub(crate) async fn serve(listeners: Vec<Listener>, shared: Arc<Shared>, stop: CancellationToken) {
    let open = TaskTracker::new();
    let accepting = listeners.into_iter().map(|mut listener| {
        let (shared, stop, open) = (Arc::clone(&shared), stop.clone(), open.clone());
        tokio::spawn(async move {
            let accepting = accept(&mut listener, &shared, &open, &stop);
            stop.run_until_cancelled(accepting).await;
            listener.close();
        })
    });
    for accepting in accepting.collect::<Vec<_>>() {
        let _ended = accepting.await;
    }
    open.close();
    if tokio::time::timeout(GRACE, open.wait()).await.is_err() {
        log::info!("closed {} open streams of clients", open.len());
    }
}

async fn accept(listener: &mut Listener, shared: &Arc<Shared>, open: &TaskTracker, stop: &CancellationToken) {
    loop {
        let (shared, stop) = (Arc::clone(shared), stop.clone());
        match listener {
            Listener::Unix(socket) => {
                let stream = Stream::Unix(socket.accept().await);
                open.spawn(connection::serve(stream, shared, stop));
            }
            Listener::Tcp(port) => {
                let connection = port.accept().await;
                open.spawn(async move {
                    if let Some(Some((stream, _permit))) = stop.run_until_cancelled(connection.accept()).await
                    {
                        connection::serve(stream, shared, stop).await;
                    }
                });
            }
        }
    }
}
