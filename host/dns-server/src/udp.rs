//! DNS over UDP.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dns::Transport;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::net::UdpSocket;

use super::datagrams::{self, Ends};
use super::responder::{Counters, Outcome, Responder, Task};

/// Maximum size of a query; a response to a longer one would not fit into the advertised size
const MAX_QUESTION_BYTES: usize = 4096;

/// Maximum number of queries before other tasks of the runtime run
const BUDGET: usize = 64;

/// Delay after an error of the socket
const PAUSE: Duration = Duration::from_millis(100);

/// Serves a socket until it is to be closed
pub(super) async fn serve(mut task: Task, socket: UdpSocket) {
    let socket = Arc::new(socket);
    let mut buffer = [0; MAX_QUESTION_BYTES];
    let mut control = datagrams::control_buffer();
    let mut counted_drops = 0;
    loop {
        // Both branches are cancel-safe: a datagram is read only when it is handled.
        let readable = tokio::select! {
            () = task.closed.cancelled() => return,
            readable = socket.readable() => readable,
        };
        let turn = readable.and_then(|()| handle_some(&mut task, &socket, &mut buffer, &mut control));
        match turn {
            // The buffer was not full.
            Ok(0 | 1) => {}
            Ok(_several) => {
                let drops = sys::socket_drops(&socket);
                let new = drops.saturating_sub(std::mem::replace(&mut counted_drops, drops));
                task.responder
                    .counters
                    .overflowed
                    .fetch_add(new, Ordering::Relaxed);
            }
            Err(error) => {
                log::debug!("DNS socket: {error}");
                tokio::time::sleep(PAUSE).await;
            }
        }
        tokio::task::yield_now().await;
    }
}

/// Handles waiting queries; returns their number
fn handle_some(
    task: &mut Task,
    socket: &Arc<UdpSocket>,
    buffer: &mut [u8],
    control: &mut [u8],
) -> io::Result<usize> {
    for handled in 0..BUDGET {
        let (length, from) = match datagrams::receive(socket, buffer, control) {
            Ok(received) => received,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(handled),
            Err(error) => return Err(error),
        };
        let query = &buffer[..length];
        let asker = task.asker(from.client.ip());
        match task
            .responder
            .handle(query, &asker, Transport::Udp, &mut task.rng)
        {
            Outcome::Reply(reply) => send(&task.responder, socket, &reply, &from),
            Outcome::Pending(pending, share) => {
                let (responder, closed) = (Arc::clone(&task.responder), task.closed.clone());
                let (socket, query) = (Arc::clone(socket), query.to_vec());
                let mut rng = StdRng::from_rng(&mut task.rng);
                task.tasks.spawn(async move {
                    let reply = tokio::select! {
                        () = closed.cancelled() => return,
                        reply = responder.finish(pending, share, &query, Transport::Udp, &mut rng) => reply,
                    };
                    if let Some(reply) = reply {
                        send(&responder, &socket, &reply, &from);
                    }
                });
            }
            Outcome::Drop => {}
        }
    }
    Ok(BUDGET)
}

/// Sends a response, or drops it if the socket buffer is full; the client will repeat the query
fn send(responder: &Responder, socket: &UdpSocket, reply: &[u8], to: &Ends) {
    if let Err(error) = datagrams::send(socket, reply, to) {
        Counters::count(&responder.counters.dropped);
        log::debug!("cannot send a DNS response to {}: {error}", to.client);
    }
}
