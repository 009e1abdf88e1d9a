//! `ss`: sockets of a namespace.

use std::net::SocketAddrV4;

use anyhow::{Context as _, Result};

use crate::namespace::Namespace;

/// The UDP sockets of one port
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Udp {
    /// Unread bytes
    pub waiting: u64,
    /// Datagrams dropped because the queue was full
    pub dropped: u64,
}

/// Returns the UDP sockets of a namespace with this port
pub fn udp(namespace: &Namespace, port: u16) -> Result<Udp> {
    let port = format!("sport = :{port}");
    let text = namespace.output(&["ss", "-HOuanm", &port])?;
    let mut found = Udp::default();
    for line in text.lines() {
        let (waiting, dropped) = parse(line).with_context(|| format!("unexpected output of ss: {line:?}"))?;
        found.waiting += waiting;
        found.dropped += dropped;
    }
    Ok(found)
}

/// Returns true if a socket, or the kernel itself, receives UDP on this port
pub fn is_bound(namespace: &Namespace, port: u16) -> Result<bool> {
    let port = format!("sport = :{port}");
    let text = namespace.output(&["ss", "-HOuan", &port])?;
    Ok(!text.trim().is_empty())
}

/// "UNCONN 0 0 0.0.0.0:6783 0.0.0.0:* skmem:(r0,rb212992,t0,tb212992,f0,w0,o0,bl0,d17)"
fn parse(line: &str) -> Option<(u64, u64)> {
    let waiting = line.split_whitespace().nth(1)?.parse().ok()?;
    let memory = line.split_once("skmem:(")?.1;
    let (_before, dropped) = memory.split_once(')')?.0.rsplit_once(",d")?;
    Some((waiting, dropped.parse().ok()?))
}

/// Endpoints of a TCP connection
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tcp {
    /// Local endpoint in the namespace
    pub local: SocketAddrV4,
    /// Remote endpoint
    pub remote: SocketAddrV4,
}

/// Returns the established IPv4 connections of a namespace with this port at either end
pub fn tcp(namespace: &Namespace, port: u16) -> Result<Vec<Tcp>> {
    let filter = format!("sport = :{port} or dport = :{port}");
    let line = ["ss", "-4HOtn", "state", "established", &filter];
    let text = namespace.output(&line)?;
    let connection = |line| parse_tcp(line).with_context(|| format!("unexpected output of ss: {line:?}"));
    text.lines().map(connection).collect()
}

/// "0 0 192.168.101.1:6783 192.168.101.2:56484"
fn parse_tcp(line: &str) -> Option<Tcp> {
    let mut words = line.split_whitespace().skip(2);
    Some(Tcp {
        local: words.next()?.parse().ok()?,
        remote: words.next()?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_queue_and_drops() {
        let line = "UNCONN 768    0      0.0.0.0:6783  0.0.0.0:*    \
                    skmem:(r2304,rb212992,t0,tb212992,f1792,w0,o0,bl0,d17)";
        assert_eq!(parse(line), Some((768, 17)));
        assert_eq!(parse("UNCONN 0 0"), None);
    }

    #[test]
    fn parses_both_endpoints() {
        let found = parse_tcp("0      0        192.168.101.1:6783   192.168.101.2:56484").unwrap();
        assert_eq!((found.local.port(), found.remote.port()), (6783, 56484));
        assert_eq!(parse_tcp("0 0 *:6783"), None);
    }
}
