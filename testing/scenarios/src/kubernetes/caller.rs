//! A client that calls a web server every 100 ms, each time by a new connection.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use lab::namespace::Namespace;
use lab::wait::scaled;

const INTERVAL: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The client; it ends on drop
pub(super) struct Caller {
    alive: mpsc::Sender<()>,
    calls: JoinHandle<Result<Vec<Call>>>,
}

/// The duration of a call, or its error
type Call = Result<Duration>;

impl Caller {
    pub(super) fn start(namespace: &Namespace, server: SocketAddr) -> Self {
        let (alive, is_alive) = mpsc::channel();
        let namespace = namespace.clone();
        let repeat = move || {
            let mut calls = Vec::new();
            while is_alive.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let begun = Instant::now();
                calls.push(call(server).map(|()| begun.elapsed()));
            }
            Ok(calls)
        };
        let calls = thread::spawn(move || namespace.enter(repeat));
        Self { alive, calls }
    }

    /// Ends the client; fails if a call has failed
    pub(super) fn finish(self, title: &str) -> Result<()> {
        drop(self.alive);
        let calls = self
            .calls
            .join()
            .map_err(|_panic| anyhow!("the client has panicked"))??;
        let failures: Vec<_> = calls
            .iter()
            .enumerate()
            .filter(|(_number, call)| call.is_err())
            .collect();
        ensure!(
            !calls.is_empty() && failures.is_empty(),
            "{title}: of {} calls, {failures:?}",
            calls.len()
        );
        // A lost SYN, which the client repeats, shows as a second or more.
        let longest = calls.iter().flatten().max().copied().unwrap_or_default();
        println!(
            "{title}: 0 of {} calls have failed; the longest took {longest:.0?}",
            calls.len()
        );
        Ok(())
    }
}

/// Makes one call from the namespace of this thread
pub(super) fn call(server: SocketAddr) -> Result<()> {
    let mut stream = TcpStream::connect_timeout(&server, scaled(TIMEOUT))?;
    stream.set_read_timeout(Some(scaled(TIMEOUT)))?;
    stream.write_all(b"GET /etc/hostname HTTP/1.0\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    ensure!(response.contains(" 200 OK"), "the response is {response:?}");
    Ok(())
}
