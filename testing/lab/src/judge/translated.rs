//! Connections through a translated address, and the source that their server sees.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::transfer::{accept, pattern};
use crate::namespace::Namespace;
use crate::wait::{Look, PATIENCE, scaled, wait_for};

/// Port of the server, to which the addresses lead
pub const PORT: u16 = 80;

/// Time limit for an attempt that is repeated, or expected to fail
const ATTEMPT: Duration = Duration::from_secs(2);

/// Waits until a connection to this address works, and arrives at the server with the expected source
pub fn sees(client: &Namespace, address: &str, server: &Namespace, expected: &str) -> Result<()> {
    let look = || {
        let source = try_source(client, address, server)?;
        ensure!(source == expected, "the server sees {source}, not {expected}");
        Ok(Look::Done(()))
    };
    wait_for(&format!("{} reaches {address}", client.name()), PATIENCE, look).map(drop)
}

/// Connects, and has the server send 1 MiB; returns the source that the server sees
pub fn source(client: &Namespace, address: &str, server: &Namespace) -> Result<String> {
    download(connect(client, address, server)?)
}

/// [`source`] with little time to connect, for an attempt that is repeated or expected to fail
pub fn try_source(client: &Namespace, address: &str, server: &Namespace) -> Result<String> {
    download(connect_within(ATTEMPT, client, address, server)?)
}

fn download((mut near, mut far): (TcpStream, TcpStream)) -> Result<String> {
    let (sent, mut received) = (pattern(1 << 20), Vec::new());
    let source = far.peer_addr()?.ip().to_string();
    std::thread::scope(|scope| {
        let sent = &sent;
        scope.spawn(move || far.write_all(sent));
        near.read_to_end(&mut received)
    })?;
    ensure!(
        received == sent,
        "{} of {} bytes have arrived",
        received.len(),
        sent.len()
    );
    Ok(source)
}

/// Returns the ends of a new connection at the client and at the server
pub fn connect(client: &Namespace, address: &str, server: &Namespace) -> Result<(TcpStream, TcpStream)> {
    connect_within(PATIENCE, client, address, server)
}

fn connect_within(
    limit: Duration,
    client: &Namespace,
    address: &str,
    server: &Namespace,
) -> Result<(TcpStream, TcpStream)> {
    let listener = server.enter(|| Ok(TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))?))?;
    let near = client.enter(|| Ok(TcpStream::connect_timeout(&address.parse()?, scaled(limit))?))?;
    let far = accept(&listener, scaled(limit))?;
    for end in [&near, &far] {
        end.set_read_timeout(Some(scaled(PATIENCE)))?;
        end.set_write_timeout(Some(scaled(PATIENCE)))?;
    }
    Ok((near, far))
}

/// Exchanges a datagram of several fragments; returns the source that the server sees
pub fn udp_source(client: &Namespace, address: &str, server: &Namespace) -> Result<String> {
    udp_source_within(PATIENCE, client, address, server)
}

/// [`udp_source`] with little time, for an attempt that is repeated
pub fn try_udp_source(client: &Namespace, address: &str, server: &Namespace) -> Result<String> {
    udp_source_within(ATTEMPT, client, address, server)
}

fn udp_source_within(
    limit: Duration,
    client: &Namespace,
    address: &str,
    server: &Namespace,
) -> Result<String> {
    let bind = |namespace: &Namespace, port| {
        let socket = namespace.enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))?))?;
        socket.set_read_timeout(Some(scaled(limit)))?;
        anyhow::Ok(socket)
    };
    let (near, far) = (bind(client, 0)?, bind(server, PORT)?);
    // A connected socket takes only a reply from the address that it has asked.
    near.connect(address)?;
    let (sent, mut buffer) = (pattern(4000), [0; 8000]);
    near.send(&sent)?;
    let (length, source) = far
        .recv_from(&mut buffer)
        .context("the request has not arrived")?;
    far.send_to(&buffer[..length], source)?;
    let length = near.recv(&mut buffer).context("the reply has not arrived")?;
    ensure!(buffer[..length] == sent, "the reply differs");
    Ok(source.ip().to_string())
}
