//! Test of the ports between two hosts before one of them joins: `check PEER` on one, `check --listen` on the other.
//!
//! ```text
//!  check PEER                                   check --listen
//!      ├── TCP to the control port ────────────────►│
//!      │◄─ GREETING ────────────────────────────────┤
//!      ├── Request (a line of JSON) ───────────────►│
//!      │◄─ datagrams of several sizes, both ports ─►│   each starts with the token of the request
//!      │◄─ TCP to the control port ─────────────────┤
//!      │◄─ Reply (a line of JSON) ──────────────────┤
//! ```
//! Datagrams leave from other ports than those under test, so that a stateful firewall takes none for a reply. The
//! listener sends only to the address of the TCP connection, and only to its own port numbers.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use model::unspecified_like;
use nix::sys::socket::{getsockopt, setsockopt, sockopt};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::print;

/// First bytes of a listener
pub(super) const GREETING: &[u8] = b"port test 1\n";

/// Sizes of the IP packets: a small one, and usual MTUs
const SIZES: [u16; 13] = [
    100, 576, 1280, 1300, 1350, 1400, 1420, 1450, 1460, 1480, 1492, 1500, 9000,
];
/// Number of packets of each size
const ROUNDS: u32 = 3;
/// Time between two rounds
const PAUSE: Duration = Duration::from_millis(200);
/// Time for which packets are received
const WINDOW: Duration = Duration::from_millis(1500);
/// Time limit for a message
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a message
const MAX_MESSAGE: u64 = 1024;

/// Result of a test; the arrays have the sleeve's port, then that of VXLAN
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PortTest {
    /// Control port
    pub(super) port: u16,
    /// Datagrams to the other host
    pub(super) outbound: [Arrival; 2],
    /// Datagrams from the other host
    pub(super) inbound: [Arrival; 2],
    /// The other host can connect to the control port of this one
    pub(super) tcp_inbound: bool,
    /// Address of this host as the other one sees it, if NAT changes it
    pub(super) translated: Option<IpAddr>,
    /// Largest tested packet that the route of this host accepts
    pub(super) largest_sent: u16,
}

/// Datagrams at one port
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Arrival {
    /// The port is in use, as by a running weaved
    Untested,
    Lost,
    /// Size of the largest IP packet that arrived
    UpTo(u16),
}

#[derive(Debug, Serialize, Deserialize)]
struct Request {
    token: u64,
    /// Ports on which the client receives
    receives: [bool; 2],
}

#[derive(Debug, Serialize, Deserialize)]
struct Reply {
    arrived: [Arrival; 2],
    connected: bool,
    client: IpAddr,
}

/// Responds to tests, one at a time, until the process ends
pub(super) fn listen(port: u16) -> Result<()> {
    let any = [IpAddr::from(Ipv6Addr::UNSPECIFIED), Ipv4Addr::UNSPECIFIED.into()]
        .map(|any| SocketAddr::new(any, port));
    let listener = TcpListener::bind(&any[..]).with_context(|| {
        format!("cannot listen on TCP port {port} (--listen is for a host without a running weaved)")
    })?;
    print::text(&format_args!(
        "listening on port {port} until Ctrl-C; on the other host, run: weavectl check ADDRESS-OF-THIS-HOST\n"
    ))?;
    loop {
        let (stream, client) = listener.accept().context("cannot accept a connection")?;
        let client = client.ip().to_canonical();
        match respond(&stream, SocketAddr::new(client, port)) {
            Ok(()) => print::text(&format_args!("{client}: tested; the result is shown there\n"))?,
            Err(error) => print::warning(&format!("{client} connected, but completed no test: {error}")),
        }
    }
}

fn respond(mut stream: &TcpStream, client: SocketAddr) -> io::Result<()> {
    let ports = Ports::bind(stream, client)?;
    stream.write_all(GREETING)?;
    let Request { token, receives } = read(stream)?;
    let (arrived, _largest_sent) = ports.exchange(token, receives);
    let connected = TcpStream::connect_timeout(&client, WINDOW).is_ok();
    write(
        stream,
        &Reply {
            arrived,
            connected,
            client: client.ip(),
        },
    )
}

/// Runs a test on a connection whose greeting was read
pub(super) fn run(stream: &TcpStream) -> io::Result<PortTest> {
    let remote = stream.peer_addr()?;
    let ports = Ports::bind(stream, remote)?;
    // If this fails, weaved has the port and accepts the connection.
    let _listener = TcpListener::bind((unspecified_like(remote.ip()), remote.port()));
    let token = RandomState::new().hash_one(remote);
    write(
        stream,
        &Request {
            token,
            receives: ports.sockets.each_ref().map(Option::is_some),
        },
    )?;
    let (inbound, largest_sent) = ports.exchange(token, [true; 2]);
    let reply: Reply = read(stream)?;
    Ok(PortTest {
        port: remote.port(),
        outbound: reply.arrived,
        inbound,
        tcp_inbound: reply.connected,
        translated: (reply.client != ports.local).then_some(reply.client),
        largest_sent,
    })
}

/// Returns the port of the sleeve and that of VXLAN
pub(super) const fn udp_ports(control: u16) -> [u16; 2] {
    [control, control.saturating_add(1)]
}

/// UDP ports of one side
struct Ports {
    local: IpAddr,
    /// Address and control port of the other side
    remote: SocketAddr,
    sockets: [Option<UdpSocket>; 2],
}

impl Ports {
    fn bind(stream: &TcpStream, remote: SocketAddr) -> io::Result<Self> {
        let local = stream.local_addr()?.ip().to_canonical();
        let sockets = udp_ports(remote.port()).map(|port| UdpSocket::bind((local, port)).ok());
        Ok(Self {
            local,
            remote,
            sockets,
        })
    }

    /// Sends to the `wanted` ports while receiving; also returns the largest size that was sent
    fn exchange(&self, token: u64, wanted: [bool; 2]) -> ([Arrival; 2], u16) {
        thread::scope(|scope| {
            let receivers = self.sockets.each_ref().map(|socket| {
                scope.spawn(move || {
                    socket
                        .as_ref()
                        .map_or(Arrival::Untested, |socket| self.receive(socket, token))
                })
            });
            let mut largest = 0;
            for _round in 0..ROUNDS {
                for (port, _) in udp_ports(self.remote.port())
                    .into_iter()
                    .zip(wanted)
                    .filter(|(_, wanted)| *wanted)
                {
                    let sent = SIZES
                        .into_iter()
                        .filter(|size| self.send(port, *size, token).is_ok());
                    largest = sent.fold(largest, u16::max);
                }
                thread::sleep(PAUSE);
            }
            (
                receivers.map(|receiver| receiver.join().unwrap_or(Arrival::Untested)),
                largest,
            )
        })
    }

    /// Sends an IP packet of this size; fails instead of fragmenting it
    fn send(&self, port: u16, size: u16, token: u64) -> io::Result<()> {
        let socket = UdpSocket::bind((self.local, 0))?;
        socket.connect((self.remote.ip(), port))?;
        if self.local.is_ipv6() {
            setsockopt(&socket, sockopt::Ipv6DontFrag, &true)?;
        } else if getsockopt(&socket, sockopt::IpMtu)? < size.into() {
            // Up to this size, the kernel sets DF by default.
            return Err(nix::Error::EMSGSIZE.into());
        }
        let mut datagram = token.to_be_bytes().to_vec();
        datagram.resize((size - self.headers()).into(), 0);
        socket.send(&datagram).map(drop)
    }

    fn receive(&self, socket: &UdpSocket, token: u64) -> Arrival {
        let (start, mut buffer, mut largest) = (Instant::now(), vec![0; u16::MAX.into()], None);
        // A time limit of zero is an error.
        while socket
            .set_read_timeout(Some(WINDOW.saturating_sub(start.elapsed())))
            .is_ok()
        {
            if let Ok(length) = socket.recv(&mut buffer)
                && buffer[..length].starts_with(&token.to_be_bytes())
            {
                largest = largest.max(u16::try_from(length).ok());
            }
        }
        largest.map_or(Arrival::Lost, |length| {
            Arrival::UpTo(length.saturating_add(self.headers()))
        })
    }

    /// Returns the size of the IP and UDP headers
    const fn headers(&self) -> u16 {
        if self.local.is_ipv6() { 48 } else { 28 }
    }
}

fn read<T: DeserializeOwned>(stream: &TcpStream) -> io::Result<T> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut line = String::new();
    BufReader::new(stream.take(MAX_MESSAGE)).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

fn write(mut stream: &TcpStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all((serde_json::to_string(message)? + "\n").as_bytes())
}
