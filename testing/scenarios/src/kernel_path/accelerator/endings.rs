//! The end of a connection, and the end of weaved, leave conntrack as it would be without the accelerator.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::judge::chatter::Protocol::{Tcp, Udp};
use lab::judge::pool::{Pool, Shape};
use lab::parallel::at_once;
use lab::topology::{Host, Lab};
use lab::wait::{Look, PATIENCE, wait_for, wait_until};
use socket2::{Domain, SockRef, Socket, Type};

use super::all_hold;
use super::stage::{SERVICES, Stage, WHEN_BUSY};
use super::ways::forwarded;

/// Seconds for which conntrack keeps a connection with data that seems unacknowledged
const SHORT_TIMEOUT: u32 = 300;

/// Seconds for which it keeps an exchange of datagrams that it does not take for a stream
const DATAGRAM_TIMEOUT: u32 = 30;

/// Connections of a step whose outcome depends on which segments are judged
const SAMPLES: usize = 16;

/// The type of service that MySQL sets after the handshake
const THROUGHPUT: u32 = 8;

/// Requests of a connection in one measurement; together, they exceed the first window of TCP
const REQUESTS: u64 = 200;
const REQUEST_BYTES: usize = 500;

/// More than the buffer of a receiver takes, and less than both buffers
const UPLOAD_BYTES: usize = 200_000;

/// Time after the end of a connection in which weaved looks at it again
const AFTERMATH: Duration = Duration::from_secs(12);

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    all_hold([
        stage.reused_port().context("reused port"),
        stage.closed_connections().context("closed connections"),
        stage.reset_uploads().context("reset uploads"),
        stage.full_windows().context("full windows"),
        stage.short_udp_streams().context("short UDP streams"),
        stage.idle_pools_outlive(Host::stop).context("stop"),
        stage.idle_pools_outlive(Host::kill_weaved).context("kill -9"),
    ])
}

impl Stage {
    /// The handshake of each connection has another type of service than the lease of the one before
    fn reused_port(&self) -> Result<()> {
        let listener = self.listen()?;
        let source = self.new_port();
        for number in 1..=3 {
            let [mut client, server] = self
                .leased_connection(&listener, source)
                .with_context(|| format!("connection {number}"))?;
            // The end that closes first keeps the port.
            drop(server);
            client.read_to_end(&mut Vec::new())?;
            drop(client);
            wait_until("the port is free", PATIENCE, || {
                let list = ["ss", "-Htan", "sport", &source.to_string()];
                Ok(self.sites[0].container.namespace().output(&list)?.is_empty())
            })?;
        }
        Ok(())
    }

    /// `check` does not take a closed or half-closed connection for one of IPVS
    fn closed_connections(&self) -> Result<()> {
        let listener = self.listen()?;
        self.leased_connection(&listener, 0)?;
        let [mut client, mut server] = self.leased_connection(&listener, 0)?;
        client.shutdown(Shutdown::Write)?;
        let closed = Instant::now();
        while closed.elapsed() < AFTERMATH {
            for _request in 0..REQUESTS {
                server.write_all(&[0])?;
                client.read_exact(&mut [0])?;
            }
            let verdict = self.check()?;
            ensure!(!verdict.contains("IPVS"), "{verdict}");
            std::thread::sleep(AFTERMATH / 24);
        }
        Ok(())
    }

    /// After a reset, the next connection from the same port is translated anew, by the present rules
    fn reset_uploads(&self) -> Result<()> {
        let listener = self.listen()?;
        let connections = self.samples(&listener)?;
        for _round in 0..100 {
            for [client, server] in &connections {
                transfer(client, server, 20)?;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        for [client, _server] in connections {
            SockRef::from(&client).set_linger(Some(Duration::ZERO))?;
            drop(client);
        }
        let port = listener.local_addr()?.port();
        let list = format!("conntrack -L -p tcp --dport {port} --state ESTABLISHED");
        // The entries would end by themselves after ten seconds.
        wait_until("conntrack has closed them", WHEN_BUSY, || {
            Ok(self.sites[0].host.sh(&list)?.is_empty())
        })
        .map(drop)
    }

    /// Conntrack shortens the timeout while the last window that it has seen is zero
    fn full_windows(&self) -> Result<()> {
        let listener = self.listen()?;
        let connections = self.samples(&listener)?;
        at_once(&connections, |[client, server]| {
            SockRef::from(client).set_send_buffer_size(UPLOAD_BYTES)?;
            let [mut client, mut server] = [client, server];
            for part in vec![0; UPLOAD_BYTES].chunks(1000) {
                client.write_all(part)?;
                std::thread::sleep(Duration::from_millis(1));
            }
            std::thread::sleep(Duration::from_secs(3));
            server.read_exact(&mut vec![0; UPLOAD_BYTES])?;
            for _request in 0..30 {
                transfer(client, server, REQUEST_BYTES)?;
                transfer(server, client, REQUEST_BYTES)?;
                std::thread::sleep(Duration::from_millis(100));
            }
            Ok(())
        })?;
        let port = listener.local_addr()?.port();
        let look = || outlast(&self.sites[0].host, "tcp", port, SHORT_TIMEOUT).map(Look::Done);
        wait_for("the idle connections have the long timeout", WHEN_BUSY, look).map(drop)
    }

    /// Conntrack knows a stream by a datagram that it sees more than two seconds after the first
    fn short_udp_streams(&self) -> Result<()> {
        let pool = self.pool(SERVICES[1].into(), Shape::slow(Udp))?;
        pool.passes(26)?;
        pool.drain()?;
        outlast(
            &self.sites[0].host,
            "udp",
            pool.destination.port(),
            DATAGRAM_TIMEOUT,
        )
    }

    fn samples(&self, listener: &TcpListener) -> Result<Vec<[TcpStream; 2]>> {
        (0..SAMPLES).map(|_number| self.connect(listener, 0)).collect()
    }

    pub(super) fn listen(&self) -> Result<TcpListener> {
        let far = &self.sites[1];
        far.container
            .namespace()
            .enter(|| Ok(TcpListener::bind((far.address, self.new_port()))?))
    }

    /// Connects from a port to a Service; returns the client and the server
    fn connect(&self, listener: &TcpListener, source: u16) -> Result<[TcpStream; 2]> {
        let near = &self.sites[0];
        let service = SocketAddr::from((SERVICES[1], listener.local_addr()?.port()));
        let socket = near
            .container
            .namespace()
            .enter(|| Ok(Socket::new(Domain::IPV4, Type::STREAM, None)?))?;
        socket.bind(&SocketAddr::from((near.address, source)).into())?;
        socket.connect_timeout(&service.into(), PATIENCE)?;
        let client = TcpStream::from(socket);
        let (server, _from) = listener.accept()?;
        for end in [&client, &server] {
            SockRef::from(end).set_tos_v4(THROUGHPUT)?;
            end.set_nodelay(true)?;
            end.set_read_timeout(Some(PATIENCE))?;
        }
        Ok([client, server])
    }

    /// Also talks until the filter is skipped
    pub(super) fn leased_connection(&self, listener: &TcpListener, source: u16) -> Result<[TcpStream; 2]> {
        let near = &self.sites[0];
        let [client, server] = self.connect(listener, source)?;
        let talk = || {
            for (from, to) in [(&client, &server), (&server, &client)].repeat(REQUESTS as usize) {
                transfer(from, to, REQUEST_BYTES)?;
            }
            anyhow::Ok(())
        };
        wait_until("the connection skips the filter", PATIENCE, || {
            let before = forwarded(&near.host)?;
            talk()?;
            Ok(2 * (forwarded(&near.host)? - before) < REQUESTS)
        })?;
        // Conntrack has missed more than a window, and must accept the next packets.
        self.end_leases()?;
        talk()?;
        Ok([client, server])
    }

    fn idle_pools_outlive(&self, end: fn(&Host) -> Result<()>) -> Result<()> {
        let host = &self.sites[0].host;
        let one_way = Shape {
            has_replies: false,
            ..Shape::slow(Tcp)
        };
        let mut pools = vec![self.pool(SERVICES[1].into(), Shape::slow(Udp))?];
        for shape in [Shape::slow(Tcp), one_way] {
            for address in [SERVICES[1], self.sites[1].address] {
                pools.push(self.pool(address.into(), shape)?);
            }
        }
        self.wait_skipped(&pools)?;
        let (running, idle) = pools.split_first().context("no pool")?;
        // Conntrack sees some segments of each connection, and not all of their acknowledgments.
        self.end_leases()?;
        running.passes(25)?;
        idle.iter().try_for_each(Pool::drain)?;
        // The delayed acknowledgments still find their leases.
        running.passes(3)?;
        end(host)?;
        running.passes(10)?;
        let timeouts = all_hold(
            idle.iter()
                .map(|pool| outlast(host, "tcp", pool.destination.port(), SHORT_TIMEOUT)),
        );
        idle.iter().try_for_each(Pool::last_round)?;
        host.launch(&self.launch)?;
        self.wait_skipped(&pools[..1])?;
        running.drain().and(timeouts)
    }
}

fn transfer(mut from: &TcpStream, mut to: &TcpStream, bytes: usize) -> Result<()> {
    from.write_all(&vec![0; bytes])?;
    Ok(to.read_exact(&mut vec![0; bytes])?)
}

/// Fails unless conntrack has entries for a server's port, and keeps each for more than these seconds
fn outlast(host: &Host, protocol: &str, port: u16, seconds: u32) -> Result<()> {
    let entries = host.sh(&format!("conntrack -L -p {protocol} --dport {port}"))?;
    ensure!(!entries.is_empty(), "port {port} has no entries");
    for entry in entries.lines() {
        let timeout: u32 = entry.split_whitespace().nth(2).context("no timeout")?.parse()?;
        ensure!(timeout > seconds, "an entry ends soon: {entry}");
    }
    Ok(())
}
