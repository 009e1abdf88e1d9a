//! Outgoing connections to peers.
//!
//! A name can have several addresses: those of one host, some of them dead, or those of all hosts of the network.
//! Attempts start one after the other and overlap, and the first connection wins (RFC 8305).

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use model::{Target, unspecified_like};
use tokio::net::{TcpSocket, TcpStream};

/// Time limit for a connection attempt; a host that drops the packets never responds
const DIAL_TIMEOUT: Duration = Duration::from_secs(4);
/// Head start of an attempt before the next address is tried
const HEAD_START: Duration = Duration::from_millis(250);
/// A connection that ends sooner has probably failed its handshake
const SHORT_LIFE: Duration = Duration::from_secs(15);
/// Maximum number of addresses that are tried for one name, and that are remembered
const MAX_ADDRESSES: usize = 64;
/// Maximum number of failed attempts in a message
const MAX_REPORTED: usize = 3;

/// Length of the headers that the size of a segment leaves out
const IPV6_AND_TCP_HEADERS: u32 = 60;

/// Addresses whose last connection ended at once, the latest last; other addresses of their names come first
#[derive(Debug, Clone, Default)]
pub(crate) struct ShortLived(VecDeque<SocketAddr>);

impl ShortLived {
    /// Records the end of an outgoing connection
    pub(crate) fn ended(&mut self, address: SocketAddr, lifetime: Duration) {
        self.0.retain(|known| *known != address);
        if lifetime < SHORT_LIFE {
            self.0.push_back(address);
        }
        if self.0.len() > MAX_ADDRESSES {
            self.0.pop_front();
        }
    }
}

/// A failed dial
#[derive(Debug)]
pub(crate) struct DialError {
    /// Cause, for operators
    pub(crate) message: String,
    /// The other host's TCP stack has not replied, not even with a refusal
    pub(crate) is_unanswered: bool,
}

impl From<String> for DialError {
    fn from(message: String) -> Self {
        Self {
            message,
            is_unanswered: false,
        }
    }
}

/// Connects to `target` from the host that listens on `own`
pub(crate) async fn dial(
    target: Target,
    own: SocketAddr,
    short_lived: ShortLived,
) -> Result<TcpStream, DialError> {
    if let Some(address) = target.address(own.port()) {
        return connect(address, own.ip()).await;
    }
    let port = target.port.unwrap_or_else(|| own.port());
    let found = tokio::net::lookup_host((target.host.as_str(), port))
        .await
        .map_err(|error| format!("cannot resolve {}: {error}", target.host))?;
    let mut addresses = candidates(found.collect(), own, &short_lived).into_iter();
    let (mut attempts, mut errors) = (FuturesUnordered::new(), Vec::new());
    loop {
        attempts.extend(addresses.next().map(|address| connect(address, own.ip())));
        match tokio::time::timeout(HEAD_START, attempts.next()).await {
            Ok(Some(Ok(stream))) => return Ok(stream),
            Ok(Some(Err(error))) => errors.push(error),
            Ok(None) if errors.is_empty() => return Err(format!("{} has no address", target.host).into()),
            Ok(None) => break,
            Err(_no_reply_yet) => {}
        }
    }
    let is_unanswered = errors.iter().all(|error| error.is_unanswered);
    let mut messages = Vec::from_iter(errors.into_iter().map(|error| error.message));
    // The log repeats a message only if it has changed.
    messages.sort();
    messages.truncate(MAX_REPORTED);
    Err(DialError {
        message: messages.join("; "),
        is_unanswered,
    })
}

/// Returns the addresses of a name in the order of their attempts
fn candidates(mut found: Vec<SocketAddr>, own: SocketAddr, short_lived: &ShortLived) -> Vec<SocketAddr> {
    let mut prefer = |is_better: &dyn Fn(&SocketAddr) -> bool| {
        if found.iter().any(is_better) {
            found.retain(is_better);
        }
    };
    // The sleeve has sockets of the listener's IP version only, unless that is `::`.
    if !(own.is_ipv6() && own.ip().is_unspecified()) {
        prefer(&|address| address.is_ipv4() == own.is_ipv4());
    }
    prefer(&|address| !is_own(*address, own));
    // With the same order everywhere, hosts that share one name meet at one of them instead of forming pairs. IPv4,
    // which has the shorter headers, sorts first.
    found.sort_by_key(|address| (short_lived.0.iter().position(|known| known == address), *address));
    found.dedup();
    found.truncate(MAX_ADDRESSES);
    found
}

/// Returns true if a connection to the address would reach this host's listener
fn is_own(address: SocketAddr, own: SocketAddr) -> bool {
    // The kernel sends to an address of this host from that address.
    let source = || {
        let socket = UdpSocket::bind((unspecified_like(address.ip()), 0))?;
        socket.connect(address)?;
        socket.local_addr()
    };
    let is_local = || address.ip().is_loopback() || source().is_ok_and(|source| source.ip() == address.ip());
    address == own || address.port() == own.port() && own.ip().is_unspecified() && is_local()
}

/// Keeps the segments of a socket's connections within 576 bytes, the narrowest path that the sleeve uses
///
/// A narrow path whose routers send no ICMP errors drops longer ones, and the connection is what measures that path.
pub(crate) fn limit_segments(socket: &TcpSocket) {
    let _best_effort = socket2::SockRef::from(socket).set_tcp_mss(576 - IPV6_AND_TCP_HEADERS);
}

async fn connect(address: SocketAddr, from: IpAddr) -> Result<TcpStream, DialError> {
    let connect = async {
        let socket = if address.is_ipv4() {
            TcpSocket::new_v4()
        } else {
            TcpSocket::new_v6()
        }?;
        limit_segments(&socket);
        if !from.is_unspecified() && from.is_ipv4() == address.is_ipv4() {
            socket.bind(SocketAddr::new(from, 0))?;
        }
        socket.connect(address).await
    };
    let (cause, is_unanswered) = match tokio::time::timeout(DIAL_TIMEOUT, connect).await {
        Ok(Ok(stream)) => return Ok(stream),
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
            ("connection refused (is weaved running there?)".to_owned(), false)
        }
        // firewalld rejects a closed port with an ICMP error that the kernel reports in this way.
        Ok(Err(error)) => (error.to_string(), error.kind() == io::ErrorKind::HostUnreachable),
        Err(_elapsed) => {
            let seconds = DIAL_TIMEOUT.as_secs();
            let port = address.port();
            (
                format!("no reply within {seconds} s (is TCP port {port} open there?)"),
                true,
            )
        }
    };
    Err(DialError {
        message: format!("cannot connect to {address}: {cause}"),
        is_unanswered,
    })
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use testkit::{on_a_host, run, sh};

    use super::*;

    /// Returns the address of a connection to a name with these addresses
    async fn reached(addresses: &[&str], own: &str, short_lived: &ShortLived) -> Result<String, String> {
        let lines: String = addresses
            .iter()
            .map(|address| format!("{address} peers\n"))
            .collect();
        std::fs::write("/run/hosts", lines).unwrap();
        run("mount", &["--bind", "/run/hosts", "/etc/hosts"]);
        let stream = dial(
            "peers".parse().unwrap(),
            own.parse().unwrap(),
            short_lived.clone(),
        )
        .await
        .map_err(|error| error.message)?;
        Ok(stream.peer_addr().unwrap().to_string())
    }

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn tries_all_addresses_of_a_name() {
        on_a_host(|_links| async move {
            sh("ip link set lo up; ip link add d0 up type veth peer d1; ip link set d1 up");
            sh(
                "ip address add 10.0.0.1/24 dev d0; ip address add 10.0.0.7/24 dev d0; ip address add 10.0.0.8/24 dev d0",
            );
            let [own, silent, refusing, alive, second] =
                ["10.0.0.1", "10.0.0.2", "10.0.0.7", "10.0.0.8", "127.0.0.9"];
            let _listeners = [own, alive, second].map(|address| TcpListener::bind((address, 6783)).unwrap());
            let (listener, mut short_lived) = ("10.0.0.1:6783", ShortLived::default());

            let all = [own, silent, refusing, alive, second];
            assert_eq!(
                reached(&all, listener, &short_lived).await.unwrap(),
                "10.0.0.8:6783"
            );
            short_lived.ended("10.0.0.8:6783".parse().unwrap(), Duration::ZERO);
            assert_eq!(
                reached(&all, listener, &short_lived).await.unwrap(),
                "127.0.0.9:6783"
            );
            assert_eq!(reached(&[own], listener, &short_lived).await.unwrap(), listener);
            let error = reached(&[refusing, "127.0.0.2"], listener, &short_lived)
                .await
                .unwrap_err();
            assert!(error.contains(refusing) && error.contains("127.0.0.2"), "{error}");
        });
    }

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn leaves_out_this_host_and_versions_of_ip_without_a_sleeve() {
        on_a_host(|_links| async move {
            sh("ip link set lo up; ip address add 10.0.0.1/32 dev lo");
            let found = [
                "[fd00::2]:6783",
                "127.0.1.1:6783",
                "10.0.0.1:6783",
                "10.0.0.2:6783",
            ];
            let found = found.map(|address| address.parse().unwrap());
            let of = |own: &str| candidates(found.to_vec(), own.parse().unwrap(), &ShortLived::default());
            assert_eq!(of("0.0.0.0:6783"), [found[3]]);
            assert_eq!(of("[::]:6783"), [found[3], found[0]]);
            assert_eq!(of("[fd00::1]:6783"), [found[0]]);
        });
    }
}
