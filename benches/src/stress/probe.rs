//! Small datagrams and their echoes, at a pace that does not depend on the replies.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use lab::namespace::Namespace;

use crate::series::Series;

/// Time for the last echoes
const LINGER: Duration = Duration::from_secs(1);

/// A client and its server
pub(crate) struct Probe {
    client: UdpSocket,
    server: UdpSocket,
    interval: Duration,
}

/// The observations of the client
pub(crate) struct Echoes {
    pub(crate) lost: usize,
    pub(crate) longest_silence_ms: f64,
    pub(crate) median_ms: f64,
}

impl Probe {
    pub(crate) fn open(
        from: &Namespace,
        to: &Namespace,
        address: Ipv4Addr,
        interval: Duration,
    ) -> Result<Self> {
        let server = to.enter(|| Ok(UdpSocket::bind((address, 0))?))?;
        let client = from.enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?))?;
        client.connect(server.local_addr()?)?;
        for socket in [&client, &server] {
            socket.set_read_timeout(Some(LINGER))?;
        }
        Ok(Self {
            client,
            server,
            interval,
        })
    }

    /// Sends datagrams for as long as `event` runs
    pub(crate) fn during<T>(&self, event: impl FnOnce() -> Result<T>) -> Result<(Echoes, T)> {
        let has_ended = AtomicBool::new(false);
        let begun = Instant::now();
        let mut sent = 0_usize;
        let mut arrivals = vec![Duration::ZERO];
        let mut round_trips = Series::default();
        let (outcome, length) = thread::scope(|scope| {
            scope.spawn(|| {
                receive(&self.server, &has_ended, |stamp, from| {
                    drop(self.server.send_to(&stamp, from))
                })
            });
            scope.spawn(|| {
                receive(&self.client, &has_ended, |stamp, _from| {
                    let now = begun.elapsed();
                    arrivals.push(now);
                    round_trips.push((now.as_secs_f64() - f64::from_ne_bytes(stamp)) * 1e3);
                })
            });
            scope.spawn(|| {
                while !has_ended.load(Ordering::Relaxed) {
                    let _counts_as_lost = self.client.send(&begun.elapsed().as_secs_f64().to_ne_bytes());
                    sent += 1;
                    thread::sleep(self.interval);
                }
            });
            let outcome = event();
            has_ended.store(true, Ordering::Relaxed);
            (outcome, begun.elapsed())
        });
        let outcome = outcome?;
        arrivals.push(length);
        let silences = arrivals.windows(2).map(|pair| pair[1].saturating_sub(pair[0]));
        let echoes = Echoes {
            lost: sent.saturating_sub(round_trips.count()),
            longest_silence_ms: silences.max().unwrap_or_default().as_secs_f64() * 1e3,
            median_ms: round_trips.median().context("no echo has arrived")?,
        };
        Ok((echoes, outcome))
    }
}

fn receive(socket: &UdpSocket, has_ended: &AtomicBool, mut take: impl FnMut([u8; 8], std::net::SocketAddr)) {
    let mut stamp = [0; 8];
    loop {
        match socket.recv_from(&mut stamp) {
            Ok((_length, from)) => take(stamp, from),
            Err(_timeout) if has_ended.load(Ordering::Relaxed) => return,
            Err(_timeout) => {}
        }
    }
}
