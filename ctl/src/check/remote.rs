//! Requests to other machines: hosts that are not peers yet, and DNS servers.

use std::io::{self, Read as _};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _, UdpSocket};
use std::time::Duration;

use gossip::Prologue;
use model::{Target, unspecified_like};

use super::port_test::{self, GREETING, PortTest};

/// Time limit for a connection attempt, and for the first bytes
const DIAL: Duration = Duration::from_secs(3);

/// Time limit for a DNS response
const DNS_TIMEOUT: Duration = Duration::from_secs(2);

/// Header of a recursive query, and its end for the type NS (RFC 1035 section 4.1)
const QUERY: ([u8; 12], [u8; 5]) = ([0x77, 0x63, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0], [0, 0, 2, 0, 1]);

/// Reaction of a DNS server to a query
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DnsReply {
    /// Records, or the statement that there are none
    Answer,
    Refusal,
    Failure,
    Silence,
}

/// Program on the control port of another host
#[derive(Debug)]
pub(super) enum Remote {
    Weaved(Prologue),
    /// `weavectl check --listen`
    Listener(PortTest),
}

/// Identifies the program on the control port of a host; the error has the cause and the remedy
pub(super) fn dial(peer: &Target, default_port: u16) -> Result<Remote, String> {
    let remedy = "look for another program on the port";
    identify(&connect(peer, default_port)?)
        .map_err(|error| format!("accepts connections, but does not respond as weaved ({error}): {remedy}"))
}

fn identify(mut stream: &TcpStream) -> io::Result<Remote> {
    stream.set_read_timeout(Some(DIAL))?;
    let (mut received, mut byte) = (Vec::new(), [0]);
    while received != GREETING {
        stream.read_exact(&mut byte)?;
        received.extend(byte);
        if !GREETING.starts_with(&received)
            && let Some((prologue, _length)) = Prologue::parse(&received).map_err(io::Error::other)?
        {
            return Ok(Remote::Weaved(prologue));
        }
    }
    port_test::run(stream).map(Remote::Listener)
}

fn connect(peer: &Target, default_port: u16) -> Result<TcpStream, String> {
    let port = peer.port.unwrap_or(default_port);
    let addresses = (peer.host.as_str(), port).to_socket_addrs();
    let addresses = addresses.map_err(|error| format!("cannot resolve {}: {error}", peer.host))?;
    let mut error = format!("{} has no address", peer.host);
    for address in addresses {
        match TcpStream::connect_timeout(&address, DIAL) {
            Ok(stream) => return Ok(stream),
            Err(refused) if refused.kind() == io::ErrorKind::ConnectionRefused => {
                error =
                    format!("{address} refuses connections: start weaved there, or weavectl check --listen");
            }
            Err(failed) if failed.kind() == io::ErrorKind::TimedOut => {
                error = format!(
                    "{address} does not respond within {} s: open TCP port {port} in its firewall",
                    DIAL.as_secs()
                );
            }
            Err(failed) => error = format!("cannot connect to {address}: {failed}"),
        }
    }
    Err(error)
}

/// Asks each DNS server for the name servers of a zone, all at once
pub(super) fn query_all(servers: &[String], zone: &str) -> Vec<(SocketAddr, DnsReply)> {
    let labels = zone.split('.').filter(|label| !label.is_empty());
    let name = labels.flat_map(|label| [label.len() as u8].into_iter().chain(label.bytes()));
    let message: Vec<u8> = QUERY.0.into_iter().chain(name).chain(QUERY.1).collect();
    let message = message.as_slice();
    std::thread::scope(|scope| {
        let servers = servers.iter().filter_map(|server| server.parse().ok());
        let ask = |server| scope.spawn(move || (server, query(server, message).unwrap_or(DnsReply::Silence)));
        let queries: Vec<_> = servers.map(ask).collect();
        queries
            .into_iter()
            .filter_map(|query| query.join().ok())
            .collect()
    })
}

/// Sends a query, and repeats it once: a single datagram may be lost
fn query(server: SocketAddr, message: &[u8]) -> io::Result<DnsReply> {
    let socket = UdpSocket::bind((unspecified_like(server.ip()), 0))?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(DNS_TIMEOUT))?;
    let mut header = [0xff; 4];
    let mut exchange = || socket.send(message).and_then(|_sent| socket.recv(&mut header));
    exchange().or_else(|_lost| exchange())?;
    Ok(match header[3] & 0xf {
        0 | 3 => DnsReply::Answer,
        5 => DnsReply::Refusal,
        _ => DnsReply::Failure,
    })
}
