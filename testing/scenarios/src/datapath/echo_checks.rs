//! Checks of a Service and its pod from one client, which an echo server answers.
//!
//! Client and server share only the network, so each can also run as `weave-lab in-pod` in a virtual machine.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Subcommand};
use lab::namespace::enter;
use lab::wait::{PATIENCE, scaled};
use socket2::{Domain, Socket, Type};

/// Port of the echo server, for TCP and UDP
pub(crate) const ECHO: u16 = 7;
/// Port on which no pod listens
pub(crate) const CLOSED: u16 = 9;
/// Bytes of a datagram that needs fragments
const LARGE: usize = 5000;
/// Limit of the kernel's connections; it holds for all namespaces
const TABLE_SIZE: &str = "/proc/sys/net/netfilter/nf_conntrack_max";

/// Part of a pod in these checks
#[derive(Debug, Subcommand)]
pub(crate) enum InPod {
    /// Be the echo server in this network namespace
    Serve { namespace: PathBuf },
    /// Share two ports, from this one on, between the Service and its pod
    Check {
        #[command(flatten)]
        client: Client,
        first_port: u16,
    },
    /// Talk while the conntrack table of this kernel is full
    FillTable(Client),
}

/// A client, and the two addresses of its server
#[derive(Debug, Args)]
pub(crate) struct Client {
    /// Path of its network namespace
    pub(super) namespace: PathBuf,
    pub(super) service: Ipv4Addr,
    pub(super) pod: Ipv4Addr,
}

/// A TCP connection to the echo server
pub(super) struct Connection(TcpStream);

impl InPod {
    pub(crate) fn run(self) -> Result<ExitCode> {
        match self {
            Self::Serve { namespace } => {
                serve(&namespace)?;
                loop {
                    std::thread::park();
                }
            }
            Self::Check { client, first_port } => client.check(first_port)?,
            Self::FillTable(client) => client.outlasts_a_full_table()?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Starts the echo server in a network namespace, for as long as this process runs
pub(super) fn serve(namespace: &Path) -> Result<()> {
    let address = (Ipv4Addr::UNSPECIFIED, ECHO);
    let listener = enter(namespace, || Ok(TcpListener::bind(address)?))?;
    let datagrams = enter(namespace, || Ok(UdpSocket::bind(address)?))?;
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || std::io::copy(&mut &stream, &mut &stream));
        }
    });
    std::thread::spawn(move || {
        let mut datagram = [0; LARGE];
        while let Ok((length, source)) = datagrams.recv_from(&mut datagram) {
            let _forbidden = datagrams.send_to(&datagram[..length], source);
        }
    });
    Ok(())
}

impl Client {
    /// Checks clashing ports in both orders, fragments, resets and ICMP errors; uses two ports
    pub(super) fn check(&self, first_port: u16) -> Result<()> {
        let orders = [[self.service, self.pod], [self.pod, self.service]];
        for (port, addresses) in (first_port..).zip(orders) {
            self.shares_a_port(port, addresses)
                .with_context(|| format!("from one port to {addresses:?}"))?;
            for address in addresses {
                self.is_refused(port, address)
                    .with_context(|| format!("to a closed port of {address}"))?;
            }
        }
        Ok(())
    }

    /// Lowers the limit of the whole kernel, so it needs a guest
    pub(super) fn outlasts_a_full_table(&self) -> Result<()> {
        let mut older = [self.connect(0, self.service)?, self.connect(0, self.pod)?];
        older.iter_mut().try_for_each(Connection::talk)?;
        let new = self.stream_socket(0)?;
        let target = SocketAddr::from((self.service, ECHO)).into();
        let usual = std::fs::read_to_string(TABLE_SIZE)?;
        std::fs::write(TABLE_SIZE, "1")?;
        let connected = new.connect_timeout(&target, Duration::from_millis(300));
        let talked = older.iter_mut().try_for_each(Connection::talk);
        std::fs::write(TABLE_SIZE, usual)?;
        // The kernel may make room for it, by removing an entry without replies.
        println!("a new connection beside a full table: {connected:?}");
        talked.context("with a full table")
    }

    /// Connects from a port, or from any if that is 0
    pub(super) fn connect(&self, port: u16, address: Ipv4Addr) -> Result<Connection> {
        let socket = self.stream_socket(port)?;
        socket
            .connect_timeout(&SocketAddr::from((address, ECHO)).into(), patience())
            .with_context(|| format!("cannot connect to {address}"))?;
        socket.set_read_timeout(Some(patience()))?;
        Ok(Connection(socket.into()))
    }

    /// Uses two TCP connections from one port at once, and one UDP socket for both addresses
    fn shares_a_port(&self, port: u16, addresses: [Ipv4Addr; 2]) -> Result<()> {
        let mut connections = Vec::new();
        for address in addresses {
            connections.push(self.connect(port, address)?);
        }
        let socket = self.datagram_socket(port)?;
        for length in [1, 1, LARGE] {
            connections.iter_mut().try_for_each(Connection::talk)?;
            for address in addresses {
                socket.send_to(&vec![0; length], (address, ECHO))?;
                let (answered, answering) = socket
                    .recv_from(&mut [0; LARGE])
                    .with_context(|| format!("no answer to {length} bytes for {address}"))?;
                ensure!(answering.ip() == address, "{answering} answers for {address}");
                ensure!(answered == length, "{answered} of {length} bytes return");
            }
        }
        Ok(())
    }

    /// Checks that both a reset and an ICMP error reach the client
    fn is_refused(&self, port: u16, address: Ipv4Addr) -> Result<()> {
        let closed = SocketAddr::from((address, CLOSED));
        let by_tcp = self
            .stream_socket(port)?
            .connect_timeout(&closed.into(), patience());
        let socket = self.datagram_socket(port)?;
        socket.connect(closed)?;
        socket.send(b"?")?;
        let by_udp = socket.recv(&mut [0]).map(drop);
        for (protocol, result) in [("TCP", by_tcp), ("UDP", by_udp)] {
            let error = result.err().map(|error| error.kind());
            ensure!(
                error == Some(ErrorKind::ConnectionRefused),
                "{protocol} ends with {error:?}"
            );
        }
        Ok(())
    }

    fn stream_socket(&self, port: u16) -> Result<Socket> {
        let open = || Ok(Socket::new(Domain::IPV4, Type::STREAM, None)?);
        let socket = enter(&self.namespace, open)?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)).into())?;
        Ok(socket)
    }

    fn datagram_socket(&self, port: u16) -> Result<UdpSocket> {
        let open = || Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))?);
        let socket = enter(&self.namespace, open)?;
        socket.set_read_timeout(Some(patience()))?;
        Ok(socket)
    }
}

impl Connection {
    pub(super) fn talk(&mut self) -> Result<()> {
        self.0.write_all(b"?")?;
        self.0.read_exact(&mut [0]).context("no reply")
    }
}

fn patience() -> Duration {
    scaled(PATIENCE)
}
