//! TCP connections of the mesh, with a read task and a write task each.
//!
//! The read task waits while the control task is behind, so that TCP slows the peer down. The queue of each write task
//! is bounded, as is their sum; a peer that does not read loses its connection when they are full, which the mesh
//! handles as any other loss.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use gossip::{ConnId, Disconnect};
use model::{Bucket, Rate};
use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio_util::task::TaskTracker;

use crate::driver::control_task::Input;
use crate::driver::dial::ShortLived;

/// Maximum number of messages in the queue to one peer; a newcomer gets several for each host of the network at once
const WRITE_QUEUE: usize = 16 * gossip::MAX_PEERS;
/// Maximum size of the queue to one peer: twice the largest table that peers exchange
const WRITE_QUEUE_BYTES: usize = 32 << 20;
/// Size up to which queued messages share one write, and so one wake-up of the peer
const WRITE_BATCH: usize = 64 << 10;
/// Maximum size of all queues; above it, the connection with the longest queue is closed
const ALL_QUEUES_BYTES: usize = 48 << 20;
/// Rate limit for bytes from one peer: the largest table at any speed, then as much as a tenth of a CPU can check; TCP
/// delays the rest
const READ: Rate = Rate {
    per_second: 8e6,
    burst: 32e6,
};
/// Longest delay after a read
const MAX_READ_DELAY: Duration = Duration::from_secs(1);
/// Time limit for the acknowledgment of sent data; heartbeats prove only that the data path works
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for a closing connection to send its queue
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Time limit for the peers to close their ends when this weaved stops
const FAREWELL_TIMEOUT: Duration = Duration::from_millis(400);

/// Size of the queue to one peer, which is also part of the total
#[derive(Debug)]
struct Backlog {
    bytes: AtomicUsize,
    of_all: Arc<AtomicUsize>,
}

impl Backlog {
    fn new(of_all: &Arc<AtomicUsize>) -> Arc<Self> {
        Arc::new(Self {
            bytes: AtomicUsize::new(0),
            of_all: Arc::clone(of_all),
        })
    }

    fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.of_all.fetch_add(bytes, Ordering::Relaxed);
    }

    fn subtract(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.of_all.fetch_sub(bytes, Ordering::Relaxed);
    }

    fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        self.of_all.fetch_sub(self.bytes(), Ordering::Relaxed);
    }
}

/// Queue to the write task of one peer
#[derive(Debug)]
struct Writer {
    sender: mpsc::Sender<Vec<u8>>,
    backlog: Arc<Backlog>,
    /// Dropped with this writer, which starts the time limit of the write task
    _open: oneshot::Sender<()>,
    tasks: [AbortHandle; 2],
}

impl Writer {
    /// Queues bytes; returns false if the queue is full
    fn send(&self, bytes: Vec<u8>) -> bool {
        let len = bytes.len();
        if self.backlog.bytes().saturating_add(len) > WRITE_QUEUE_BYTES {
            return false;
        }
        self.backlog.add(len);
        let is_sent = self.sender.try_send(bytes).is_ok();
        if !is_sent {
            self.backlog.subtract(len);
        }
        is_sent
    }
}

/// Error of the write task, for the read task: the kernel reports it only once, and an end of file afterward
type WriteFailure = Arc<OnceLock<Disconnect>>;

/// Open connections; their read tasks report to the control task
#[derive(Debug)]
pub(crate) struct Connections {
    writers: BTreeMap<ConnId, Writer>,
    /// Remote address and start of each outgoing connection
    dialed: BTreeMap<ConnId, (SocketAddr, Instant)>,
    short_lived: ShortLived,
    /// Size of all queues
    queued: Arc<AtomicUsize>,
    inputs: mpsc::Sender<Input>,
    tasks: TaskTracker,
}

impl Connections {
    /// Returns an empty set; read tasks send to `inputs`
    pub(crate) fn new(inputs: mpsc::Sender<Input>) -> Self {
        Self {
            writers: BTreeMap::new(),
            dialed: BTreeMap::new(),
            short_lived: ShortLived::default(),
            queued: Arc::default(),
            inputs,
            tasks: TaskTracker::new(),
        }
    }

    /// Starts the tasks for the connection that the mesh knows as `conn`
    pub(crate) fn adopt(&mut self, conn: ConnId, stream: TcpStream) {
        let _best_effort = stream.set_nodelay(true);
        let _best_effort = SockRef::from(&stream).set_tcp_user_timeout(Some(ACKNOWLEDGE_TIMEOUT));
        let (reader, writer) = stream.into_split();
        let (sender, queue) = mpsc::channel(WRITE_QUEUE);
        let backlog = Backlog::new(&self.queued);
        let (open, closed) = oneshot::channel();
        let failure = WriteFailure::default();
        let reading = read(conn, reader, Arc::clone(&failure), self.inputs.clone());
        let reader = tokio::spawn(reading);
        let reading = reader.abort_handle();
        let waiting = Arc::clone(&backlog);
        let all = self.tasks.clone();
        let writing = self.tasks.spawn(async move {
            match write(writer, queue, &waiting, closed).await {
                // A peer sends frames to the sleeve until it has read the goodbye, so the sleeve has to run as long.
                Ok(()) if all.is_closed() => drop(tokio::time::timeout(FAREWELL_TIMEOUT, reader).await),
                Ok(()) => reader.abort(),
                // The peer has closed the connection, or the read task has the cause.
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
                Err(error) => drop(failure.set(disconnect_of(&error))),
            }
        });
        let tasks = [reading, writing.abort_handle()];
        let writer = Writer {
            sender,
            backlog,
            _open: open,
            tasks,
        };
        self.writers.insert(conn, writer);
    }

    /// Like [`Connections::adopt`], for an outgoing connection to `remote`
    pub(crate) fn adopt_dialed(&mut self, conn: ConnId, stream: TcpStream, remote: SocketAddr) {
        self.dialed.insert(conn, (remote, Instant::now()));
        self.adopt(conn, stream);
    }

    /// Returns the addresses whose last outgoing connection ended at once
    pub(crate) fn short_lived(&self) -> ShortLived {
        self.short_lived.clone()
    }

    /// Queues bytes
    ///
    /// # Errors
    ///
    /// If a queue is full or the connection is closed; the error names the connection that the caller must abort.
    pub(crate) fn send(&mut self, conn: ConnId, bytes: Vec<u8>) -> Result<(), ConnId> {
        if !self.writers.get(&conn).is_some_and(|writer| writer.send(bytes)) {
            return Err(conn);
        }
        if self.queued.load(Ordering::Relaxed) <= ALL_QUEUES_BYTES {
            return Ok(());
        }
        let longest = self
            .writers
            .iter()
            .max_by_key(|(_, writer)| writer.backlog.bytes());
        longest.map_or(Ok(()), |(longest, _)| Err(*longest))
    }

    /// Closes a connection without sending its queue
    pub(crate) fn abort(&mut self, conn: ConnId) {
        if let Some(writer) = self.remove(conn) {
            writer.tasks.iter().for_each(AbortHandle::abort);
        }
    }

    /// Sends the queue of a connection, then closes it
    pub(crate) fn close(&mut self, conn: ConnId) {
        self.remove(conn);
    }

    /// Sends all queues, then closes all connections
    pub(crate) async fn close_all(mut self) {
        self.writers.clear();
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn remove(&mut self, conn: ConnId) -> Option<Writer> {
        if let Some((remote, start)) = self.dialed.remove(&conn) {
            self.short_lived.ended(remote, start.elapsed());
        }
        self.writers.remove(&conn)
    }
}

async fn read(conn: ConnId, mut reader: OwnedReadHalf, failure: WriteFailure, inputs: mpsc::Sender<Input>) {
    let mut buffer = vec![0; 16 * 1024];
    let mut allowance = Bucket::full(READ, Instant::now());
    let why = loop {
        // Even a timer that is due costs a wake-up.
        let turn = allowance.ready_at(0.0, READ);
        if turn > Instant::now() {
            tokio::time::sleep_until(turn.into()).await;
        }
        match reader.read(&mut buffer).await {
            Ok(0) => break failure.get().copied().unwrap_or(Disconnect::Eof),
            Ok(len) => {
                allowance.charge(len as f64, READ, MAX_READ_DELAY, Instant::now());
                if inputs
                    .send(Input::Bytes {
                        conn,
                        bytes: buffer[..len].to_vec(),
                    })
                    .await
                    .is_err()
                {
                    return;
                }
            }
            Err(error) => break disconnect_of(&error),
        }
    };
    let _stopping = inputs.send(Input::Disconnected { conn, why }).await;
}

fn disconnect_of(error: &io::Error) -> Disconnect {
    use io::ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
    // The kernel reports a timeout with the last ICMP error, if there was one.
    if matches!(error.kind(), TimedOut | HostUnreachable | NetworkUnreachable) {
        Disconnect::TimedOut
    } else {
        Disconnect::Reset
    }
}

async fn write(
    mut writer: OwnedWriteHalf,
    mut queue: mpsc::Receiver<Vec<u8>>,
    backlog: &Backlog,
    closed: oneshot::Receiver<()>,
) -> io::Result<()> {
    let all = async {
        while let Some(mut bytes) = queue.recv().await {
            while bytes.len() < WRITE_BATCH
                && let Ok(more) = queue.try_recv()
            {
                bytes.extend(more);
            }
            let result = writer.write_all(&bytes).await;
            backlog.subtract(bytes.len());
            result?;
        }
        let _gone = writer.shutdown().await;
        Ok(())
    };
    // A peer that does not read must not occupy memory forever.
    let flush_limit = async {
        let _closed = closed.await;
        tokio::time::sleep(FLUSH_TIMEOUT).await;
    };
    tokio::select! {
        written = all => written,
        () = flush_limit => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::testing::mesh;

    async fn socket_pair() -> (TcpStream, TcpStream) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let dialed = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        (dialed, accepted)
    }

    /// Returns a connection to a peer that never reads
    async fn adopt(connections: &mut Connections, conn: ConnId) -> TcpStream {
        let (dialed, accepted) = socket_pair().await;
        connections.adopt(conn, dialed);
        accepted
    }

    /// Returns connection ids, which only a mesh can create
    fn conns(count: u8) -> Vec<ConnId> {
        let (mut mesh, now) = (mesh(), Instant::now());
        let address = |last| SocketAddr::from(([192, 0, 2, last], 6783));
        let accept = |n| mesh.accepted(address(100), address(n), now).unwrap();
        (0..count).map(accept).collect()
    }

    /// Returns the reported end of a connection whose peer reads nothing
    async fn end_of(peer_closes: bool, writes_first: bool) -> Disconnect {
        let (dialed, mut peer) = socket_pair().await;
        let socket = SockRef::from(&dialed).try_clone().unwrap();
        dialed.writable().await.unwrap();
        while dialed.try_write(&vec![0; 1 << 20]).is_ok() {}
        let (inputs, mut received) = mpsc::channel(1);
        let (mut connections, conn) = (Connections::new(inputs.clone()), conns(1)[0]);
        connections.adopt(conn, dialed);
        // With a full queue, the read task waits until the write task has got the error.
        let full = writes_first.then(|| inputs.try_reserve().unwrap());
        if writes_first {
            peer.write_all(b"last words").await.unwrap();
            while socket.peek(&mut [std::mem::MaybeUninit::uninit()]).is_ok() {
                tokio::task::yield_now().await;
            }
            connections.send(conn, vec![0; 16 << 20]).unwrap();
        }
        socket
            .set_tcp_user_timeout(Some(Duration::from_millis(100)))
            .unwrap();
        // Closing a socket with unread data sends a reset.
        let _peer = (!peer_closes).then_some(peer);
        if writes_first {
            connections.writers[&conn].sender.closed().await;
            drop(full);
            assert!(matches!(received.recv().await, Some(Input::Bytes { .. })));
        }
        match received.recv().await {
            Some(Input::Disconnected { why, .. }) => why,
            _ => panic!("the end of the connection is not reported"),
        }
    }

    #[tokio::test]
    async fn tells_a_timeout_from_a_reset() {
        for writes_first in [false, true] {
            for expected in [Disconnect::TimedOut, Disconnect::Reset] {
                let end = end_of(expected == Disconnect::Reset, writes_first);
                let end = tokio::time::timeout(Duration::from_secs(30), end).await;
                assert_eq!(end, Ok(expected), "the write task is first: {writes_first}");
            }
        }
    }

    #[tokio::test]
    async fn limits_memory_for_peers_that_do_not_read() {
        let (inputs, _inputs) = mpsc::channel(10);
        let mut connections = Connections::new(inputs);
        let conns = conns(20);
        let mut peers = Vec::new();
        for conn in &conns {
            peers.push(adopt(&mut connections, *conn).await);
        }
        let mut given_up = Vec::new();
        for _piece in 0..40 {
            for conn in &conns {
                if let Err(stuck) = connections.send(*conn, vec![0; 1 << 20]) {
                    connections.abort(stuck);
                    given_up.push(stuck);
                }
                tokio::task::yield_now().await;
                assert!(connections.queued.load(Ordering::Relaxed) <= ALL_QUEUES_BYTES + (2 << 20));
            }
        }
        assert!(conns.iter().all(|conn| given_up.contains(conn)));
        queues_are_dropped(&connections, Duration::from_millis(50)).await;
    }

    /// Fails unless the queues are empty after this time, on a clock that advances only while all tasks wait
    async fn queues_are_dropped(connections: &Connections, limit: Duration) {
        tokio::time::pause();
        tokio::time::sleep(limit).await;
        assert_eq!(connections.queued.load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn drops_queue_of_a_closed_connection_after_the_time_limit() {
        let (inputs, _inputs) = mpsc::channel(10);
        let mut connections = Connections::new(inputs);
        let conn = conns(1)[0];
        let _peer = adopt(&mut connections, conn).await;
        let taken = (0..100).take_while(|_| connections.send(conn, vec![0; 1 << 20]).is_ok());
        assert!(taken.count() <= WRITE_QUEUE_BYTES >> 20);
        connections.close(conn);
        queues_are_dropped(&connections, FLUSH_TIMEOUT + Duration::from_millis(300)).await;
    }
}
