//! DNS over TCP.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use dns::Transport;
use futures_util::{FutureExt as _, StreamExt as _, future, stream};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::net::{TcpListener, TcpStream};

use super::clients::{Asker, account};
use super::framing::{read, write};
use super::responder::{Counters, Outcome, Responder, Task};
use super::shares::{Share, Shares};

/// Maximum number of connections to one address
const MAX_CONNECTIONS: usize = 128;

/// Maximum number of connections of refused clients, until they have their response
const MAX_REFUSED: usize = 16;

/// Maximum number of queries of a connection that are resolved at a time; further ones wait
const MAX_PIPELINED: usize = 64;

/// Time limit for a query, and for the client to read a response (RFC 7766, 6.2.3)
const IDLE: Duration = Duration::from_secs(10);

/// Delay after a failed accept, mostly for lack of file descriptors
const ACCEPT_PAUSE: Duration = Duration::from_millis(500);

/// Serves a socket until it is to be closed
pub(super) async fn serve(mut task: Task, listener: TcpListener) {
    let connections = Shares::new(MAX_CONNECTIONS, Duration::ZERO);
    let refused = Shares::new(MAX_REFUSED, Duration::ZERO);
    loop {
        let accepted = tokio::select! {
            () = task.closed.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, from)) => {
                let from = task.asker(from.ip());
                // Refused clients get a response, but no connection of accepted clients.
                let shares = if from.is_accepted() {
                    &connections
                } else {
                    &refused
                };
                let Some(share) = shares.take(account(from.address), Instant::now()) else {
                    continue;
                };
                let (responder, closed) = (Arc::clone(&task.responder), task.closed.clone());
                let rng = StdRng::from_rng(&mut task.rng);
                task.tasks.spawn(async move {
                    let ended = tokio::select! {
                        () = closed.cancelled() => return,
                        () = share.revoked() => return Counters::count(&responder.counters.closed),
                        ended = serve_connection(&responder, stream, (&from, &share), rng) => ended,
                    };
                    if let Err(error) = ended {
                        log::debug!("DNS connection from {}: {error}", from.address);
                    }
                });
            }
            Err(error) => {
                log::warn!("cannot accept a DNS connection: {error}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Responds to the queries of a connection, each as soon as it is resolved (RFC 7766, 6.2.1.1)
async fn serve_connection(
    responder: &Responder,
    stream: TcpStream,
    (from, connection): (&Asker, &Share),
    rng: StdRng,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let (reader, mut writer) = stream.into_split();
    let most = if from.is_accepted() { usize::MAX } else { 1 };
    let queries = stream::unfold((reader, rng), |(mut reader, mut rng)| async move {
        let query = match tokio::time::timeout(IDLE, read(&mut reader)).await.ok()? {
            Ok(query) => query,
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return None,
            Err(error) => {
                log::debug!("cannot read a DNS query from {}: {error}", from.address);
                return None;
            }
        };
        connection.mark_used();
        let reply = match responder.handle(&query, from, Transport::Tcp, &mut rng) {
            Outcome::Reply(reply) => future::ready(Some(reply)).boxed(),
            Outcome::Pending(pending, share) => {
                let mut rng = StdRng::from_rng(&mut rng);
                async move {
                    responder
                        .finish(pending, share, &query, Transport::Tcp, &mut rng)
                        .await
                }
                .boxed()
            }
            Outcome::Drop => return None,
        };
        Some((reply, (reader, rng)))
    });
    let mut replies = queries.take(most).buffer_unordered(MAX_PIPELINED).boxed();
    while let Some(Some(reply)) = replies.next().await {
        tokio::time::timeout(IDLE, write(&mut writer, &reply)).await??;
        connection.mark_used();
    }
    Ok(())
}
