//! Listening sockets of the DNS server, for UDP and TCP on each address.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, UdpSocket};
use tokio_util::sync::CancellationToken;

/// Maximum number of connections that wait to be accepted
const BACKLOG: i32 = 64;

/// Size of the receive buffer, for some thousand queries
const RECEIVE_BUFFER: usize = 1 << 20;

/// Number of ports that the kernel may propose for port 0
const PORT_ATTEMPTS: usize = 32;

/// Sockets by their requested address
#[derive(Debug, Default)]
pub(super) struct Listeners(BTreeMap<SocketAddr, Listener>);

#[derive(Debug)]
struct Listener {
    bound: SocketAddr,
    /// None once they are served
    sockets: Option<(UdpSocket, TcpListener)>,
    closed: CancellationToken,
}

/// Sockets to serve until the token is cancelled
pub(super) type Start = (SocketAddr, UdpSocket, TcpListener, CancellationToken);

impl Listeners {
    /// Closes sockets of other addresses and binds the missing ones; returns the errors
    pub(super) fn bind(&mut self, wanted: &[SocketAddr]) -> Vec<BindError> {
        self.0.retain(|address, listener| {
            let is_wanted = wanted.contains(address);
            if !is_wanted {
                listener.closed.cancel();
            }
            is_wanted
        });
        let mut errors = Vec::new();
        for address in wanted {
            if self.0.contains_key(address) {
                continue;
            }
            match sockets(*address) {
                Ok((bound, udp, tcp)) => {
                    let listener = Listener {
                        bound,
                        sockets: Some((udp, tcp)),
                        closed: CancellationToken::new(),
                    };
                    self.0.insert(*address, listener);
                }
                Err(error) => errors.push(BindError::new(*address, error)),
            }
        }
        errors
    }

    /// Returns bound sockets that are not served yet
    pub(super) fn start(&mut self, stop: &CancellationToken) -> Vec<Start> {
        let start = |listener: &mut Listener| {
            let (udp, tcp) = listener.sockets.take()?;
            listener.closed = stop.child_token();
            Some((listener.bound, udp, tcp, listener.closed.clone()))
        };
        self.0.values_mut().filter_map(start).collect()
    }

    /// Returns the bound addresses
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.0.values().map(|listener| listener.bound).collect()
    }
}

/// Reason for which an address cannot be bound
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another program uses it
    #[error("DNS address {0} is in use; choose another with --dns-listen-address, or add --no-dns")]
    InUse(SocketAddr),
    /// The kernel refused
    #[error(
        "cannot listen on DNS address {address}; choose another with --dns-listen-address, or add --no-dns"
    )]
    Refused {
        /// The address
        address: SocketAddr,
        /// Cause
        source: io::Error,
    },
}

impl BindError {
    pub(super) const fn address(&self) -> SocketAddr {
        match self {
            Self::InUse(address) | Self::Refused { address, .. } => *address,
        }
    }

    fn new(address: SocketAddr, source: io::Error) -> Self {
        match source.kind() == io::ErrorKind::AddrInUse {
            true => Self::InUse(address),
            false => Self::Refused { address, source },
        }
    }
}

pub(super) fn sockets(address: SocketAddr) -> io::Result<(SocketAddr, UdpSocket, TcpListener)> {
    for _attempt in 1..PORT_ATTEMPTS {
        match bind_both(address) {
            // The kernel has chosen a port that is free only for UDP.
            Err(error) if address.port() == 0 && error.kind() == io::ErrorKind::AddrInUse => {}
            result => return result,
        }
    }
    bind_both(address)
}

fn bind_both(address: SocketAddr) -> io::Result<(SocketAddr, UdpSocket, TcpListener)> {
    let udp = socket(address, Type::DGRAM)?;
    let udp = UdpSocket::from_std(udp.into())?;
    // TCP uses the same port, even if the kernel selected it.
    let bound = udp.local_addr()?;
    let tcp = socket(bound, Type::STREAM)?;
    Ok((bound, udp, TcpListener::from_std(tcp.into())?))
}

/// Returns a socket for queries
pub(super) fn socket(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let domain = Domain::for_address(address);
    let socket = Socket::new(domain, kind.nonblocking().cloexec(), None)?;
    // The address may appear later, with a bridge or with an exposed host.
    match address {
        SocketAddr::V4(_) => socket.set_freebind_v4(true)?,
        SocketAddr::V6(_) => {
            socket.set_only_v6(true)?;
            socket.set_freebind_v6(true)?;
        }
    }
    if kind == Type::STREAM {
        // Connections of the previous run may still occupy the port.
        socket.set_reuse_address(true)?;
    } else {
        sys::set_receive_buffer(&socket, RECEIVE_BUFFER)?;
        super::datagrams::learn_destinations(&socket, address)?;
    }
    socket.bind(&address.into())?;
    if kind == Type::STREAM {
        socket.listen(BACKLOG)?;
    }
    Ok(socket)
}
