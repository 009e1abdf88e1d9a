//! The end of a connection, and the end of weaved, leave conntrack as it would be without the accelerator.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::judge::chatter::Protocol::{Tcp, Udp};
use lab::judge::pool::{Pool, Shape};
use lab::topology::{Host, Lab};
use lab::wait::{Look, PATIENCE, wait_for, wait_until};
use socket2::{Domain, SockRef, Socket, Type};

use super::all_hold;
use super::stage::{SERVICES, Stage};
use super::ways::forwarded;

/// Seconds for which conntrack keeps a connection with data that seems unacknowledged
const SHORT_TIMEOUT: u32 = 300;

/// Seconds for which it keeps an exchange of datagrams that it does not take for a stream
const DATAGRAM_TIMEOUT: u32 = 30;

/// The type of service that MySQL sets after the handshake
const THROUGHPUT: u32 = 8;

/// Requests of a connection in one measurement; together, they exceed the first window of TCP
const REQUESTS: u64 = 200;
const REQUEST_BYTES: usize = 500;

/// Time after the end of a connection in which weaved looks at it again
const AFTERMATH: Duration = Duration::from_secs(12);

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    // The next process makes the corrections that a killed one owes, even one that does not accelerate.
    let kill_and_launch = |host: &Host| {
        host.kill_weaved()?;
        host.launch(&stage.launch.clone().flag("--accelerator=off"))?;
        Ok(())
    };
    all_hold([
        stage.reused_port().context("reused port"),
        stage.closed_connections().context("closed connections"),
        stage.short_udp_streams().context("short UDP streams"),
        stage.idle_pools_outlive(Host::stop).context("stop"),
        stage.idle_pools_outlive(kill_and_launch).context("kill -9"),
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

    pub(super) fn listen(&self) -> Result<TcpListener> {
        let far = &self.sites[1];
        far.container
            .namespace()
            .enter(|| Ok(TcpListener::bind((far.address, self.new_port()))?))
    }

    /// Connects from a port to a Service; returns the client and the server
    pub(super) fn connect(&self, listener: &TcpListener, source: u16) -> Result<[TcpStream; 2]> {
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

    fn idle_pools_outlive(&self, end: impl Fn(&Host) -> Result<()>) -> Result<()> {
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
        let is_kept = |pool: &Pool| outlast(host, "tcp", pool.destination.port(), SHORT_TIMEOUT);
        let timeouts = wait_for("they have the long timeout", PATIENCE, || {
            all_hold(idle.iter().map(is_kept)).map(Look::Done)
        });
        idle.iter().try_for_each(Pool::last_round)?;
        if host.status().is_ok() {
            host.stop()?;
        }
        host.launch(&self.launch.clone().flag("--accelerator=on"))?;
        self.wait_skipped(&pools[..1])?;
        running.drain()?;
        timeouts.map(drop)
    }
}

pub(super) fn transfer(mut from: &TcpStream, mut to: &TcpStream, bytes: usize) -> Result<()> {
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
