//! Requests and their replies in one thread, with only the system calls that both ends need.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::os::linux::net::TcpStreamExt as _;
use std::time::Duration;

use anyhow::{Result, ensure};
use nix::sys::socket::{setsockopt, sockopt};
use nix::sys::time::TimeVal;

use super::clock;
use super::network::{Network, PODS_PER_NODE, Pair};
use super::sampling::{Load, Work};
use super::shape::{Destination, Pattern, SHORT_MESSAGE, Shape};

/// Requests in a tick; they cost about as much as those of a pool, so that an idle weaved weighs the same in each
const BUSY_REQUESTS: usize = 500;
/// Ticks after which busy datagrams come from a new port
const TICKS_OF_PORT: usize = 5;
const CONNECTIONS_OF_CLIENT: usize = 3;
const QUERIES_OF_CLIENT: usize = 6;

/// Longest write; the other end reads it before the next one, as a client that keeps up does
const WRITE_BYTES: usize = 128 << 10;
const QUERY_BYTES: usize = 40;
const RESPONSE_BYTES: usize = 100;
const TIMEOUT_SECONDS: u8 = 10;
const TIMEOUT: Option<Duration> = Some(Duration::from_secs(TIMEOUT_SECONDS as u64));

/// The sockets of a pattern in one network; it moves its thread from pod to pod
pub(super) struct Generator<'a> {
    network: &'a Network,
    sockets: Sockets<'a>,
    port: u16,
    message: Message,
    has_interrupts: bool,
    done: Work,
}

/// The lengths of a request and of its reply, and room for one write
struct Message {
    lengths: [usize; 2],
    buffer: Vec<u8>,
}

enum Sockets<'a> {
    Pool(Vec<[TcpStream; 2]>),
    Busy([TcpStream; 2]),
    BusyDatagrams {
        pair: Pair<'a>,
        ends: [UdpSocket; 2],
        ticks: usize,
    },
    Listeners(Vec<(Pair<'a>, TcpListener)>),
    Resolvers(Vec<(Pair<'a>, UdpSocket)>),
}

impl<'a> Generator<'a> {
    pub(super) fn open(network: &'a Network, shape: &Shape, pattern: Pattern, port: u16) -> Result<Self> {
        let destination = shape.traffic.destination;
        let pool = |connections| open_pool(network, destination, connections, port);
        let mut message = Message::new(SHORT_MESSAGE, SHORT_MESSAGE);
        let sockets = match pattern {
            Pattern::Pool { connections, bytes } => {
                message = Message::new(bytes, bytes);
                Sockets::Pool(pool(connections)?)
            }
            Pattern::Downloads { connections, bytes } => {
                message = Message::new(SHORT_MESSAGE, bytes);
                Sockets::Pool(pool(connections)?)
            }
            Pattern::BusyDatagrams => {
                let pair = network.pair(destination, 0);
                let ends = [pair.client.enter(|| bind(0))?, pair.server.enter(|| bind(port))?];
                Sockets::BusyDatagrams { pair, ends, ticks: 0 }
            }
            Pattern::Burst { connections } => Sockets::Pool(pool(connections)?),
            Pattern::Busy => Sockets::Busy(pool(1)?.remove(0)),
            Pattern::NewConnections => Sockets::Listeners(in_servers(network, destination, || listen(port))?),
            Pattern::Queries => Sockets::Resolvers(in_servers(network, destination, || bind(port))?),
        };
        Ok(Self {
            network,
            sockets,
            port,
            message,
            has_interrupts: shape.hosts.has_virtio,
            done: Work::default(),
        })
    }

    /// Makes the requests of a tick, and returns their number
    fn request(&mut self) -> Result<usize> {
        match &mut self.sockets {
            Sockets::Pool(connections) => {
                for ends in connections.iter() {
                    self.message.trip(ends)?;
                    // A timer would send this acknowledgment after 40 ms, at another thread's expense.
                    ends[0].set_quickack(true)?;
                }
                Ok(connections.len())
            }
            Sockets::Busy(ends) => {
                (0..BUSY_REQUESTS).try_for_each(|_request| self.message.trip(ends))?;
                Ok(BUSY_REQUESTS)
            }
            Sockets::BusyDatagrams { pair, ends, ticks } => {
                if ticks.is_multiple_of(TICKS_OF_PORT) {
                    pair.client.move_in()?;
                    ends[0] = bind(0)?;
                    ends[0].connect((pair.target, self.port))?;
                }
                *ticks += 1;
                (0..BUSY_REQUESTS).try_for_each(|_request| query(&ends[0], &ends[1]))?;
                Ok(BUSY_REQUESTS)
            }
            Sockets::Listeners(servers) => {
                for (pair, listener) in servers.iter() {
                    pair.client.move_in()?;
                    for _connection in 0..CONNECTIONS_OF_CLIENT {
                        let ends = connect(pair.target, self.port, listener)?;
                        self.message.trip(&ends)?;
                        close(ends)?;
                    }
                }
                Ok(servers.len() * CONNECTIONS_OF_CLIENT)
            }
            Sockets::Resolvers(servers) => {
                for (pair, resolver) in servers.iter() {
                    pair.client.move_in()?;
                    for _query in 0..QUERIES_OF_CLIENT {
                        let client = bind(0)?;
                        client.connect((pair.target, self.port))?;
                        query(&client, resolver)?;
                    }
                }
                Ok(servers.len() * QUERIES_OF_CLIENT)
            }
        }
    }

    fn clock(&self) -> Result<f64> {
        match self.has_interrupts {
            // A card receives while this thread sleeps.
            true => Ok(clock::of_this_machine()? - clock::of_processes(&self.network.daemons)?),
            false => clock::of_this_thread(),
        }
    }
}

impl Load for Generator<'_> {
    fn tick(&mut self) -> Result<()> {
        let before = self.clock()?;
        self.done.requests += self.request()? as f64;
        self.done.nanoseconds += self.clock()? - before;
        Ok(())
    }

    fn work(&mut self) -> Result<Work> {
        Ok(self.done)
    }
}

impl Message {
    fn new(request: usize, reply: usize) -> Self {
        Self {
            lengths: [request, reply],
            buffer: vec![0; WRITE_BYTES],
        }
    }

    fn trip(&mut self, [client, server]: &[TcpStream; 2]) -> Result<()> {
        let directions = [(client, server), (server, client)];
        for ((mut from, mut to), length) in directions.into_iter().zip(self.lengths) {
            for start in (0..length).step_by(WRITE_BYTES) {
                let part = &mut self.buffer[..WRITE_BYTES.min(length - start)];
                from.write_all(part)?;
                to.read_exact(part)?;
            }
        }
        Ok(())
    }
}

/// Opens a socket in each server
fn in_servers<Socket>(
    network: &Network,
    destination: Destination,
    open: impl Fn() -> Result<Socket>,
) -> Result<Vec<(Pair<'_>, Socket)>> {
    let in_server = |number| {
        let pair = network.pair(destination, number);
        pair.server.move_in()?;
        Ok((pair, open()?))
    };
    (0..usize::from(PODS_PER_NODE)).map(in_server).collect()
}

fn open_pool(
    network: &Network,
    destination: Destination,
    connections: usize,
    port: u16,
) -> Result<Vec<[TcpStream; 2]>> {
    let mut listeners = BTreeMap::new();
    let open = |number| {
        let pair = network.pair(destination, number);
        if let Entry::Vacant(unknown) = listeners.entry(pair.target) {
            pair.server.move_in()?;
            unknown.insert(listen(port)?);
        }
        pair.client.move_in()?;
        let ends = connect(pair.target, port, &listeners[&pair.target])?;
        ends.iter().try_for_each(|end| end.set_nodelay(true))?;
        Ok(ends)
    };
    (0..connections).map(open).collect()
}

fn listen(port: u16) -> Result<TcpListener> {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
    // Its connections inherit it.
    setsockopt(
        &listener,
        sockopt::ReceiveTimeout,
        &TimeVal::new(TIMEOUT_SECONDS.into(), 0),
    )?;
    Ok(listener)
}

fn connect(target: Ipv4Addr, port: u16, listener: &TcpListener) -> Result<[TcpStream; 2]> {
    let client = TcpStream::connect((target, port))?;
    client.set_read_timeout(TIMEOUT)?;
    Ok([client, listener.accept()?.0])
}

fn close([client, mut server]: [TcpStream; 2]) -> Result<()> {
    drop(client);
    ensure!(server.read(&mut [0])? == 0, "data after the end of a connection");
    Ok(())
}

fn bind(port: u16) -> Result<UdpSocket> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))?;
    socket.set_read_timeout(TIMEOUT)?;
    Ok(socket)
}

fn query(client: &UdpSocket, resolver: &UdpSocket) -> Result<()> {
    let mut datagram = [0; RESPONSE_BYTES];
    client.send(&datagram[..QUERY_BYTES])?;
    let (_length, sender) = resolver.recv_from(&mut datagram)?;
    resolver.send_to(&datagram, sender)?;
    client.recv(&mut datagram)?;
    Ok(())
}
