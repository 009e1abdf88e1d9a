//! New connections between all containers at once, by one thread.
//!
//! A client sends a token, and only the server that the probe is meant for answers it.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::Result;
use api::PortProtocol;
use lab::namespace::enter;
use socket2::{SockRef, Type};

use super::station::{Station, bound};
use crate::life_cycle::model::promises::Route;
use crate::life_cycle::step::ContainerId;
use crate::life_cycle::symptom::Kind;

/// A connection to try
#[derive(Debug, Clone, Copy)]
pub(super) struct Probe {
    pub(super) route: Route,
    pub(super) kind: Kind,
    pub(super) destination: SocketAddr,
    /// 0 leaves the choice to the kernel
    pub(super) source_port: u16,
}

/// Progress of a connection
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    Silent,
    /// A packet has reached the other end
    Arrived,
    Answered,
}

/// A probe that has started
#[derive(Debug)]
pub(super) struct Call {
    pub(super) probe: Probe,
    pub(super) progress: Progress,
    client: Client,
    server: Option<TcpStream>,
}

#[derive(Debug)]
enum Client {
    Tcp(TcpStream),
    Udp(UdpSocket),
}

/// Calls in progress
#[derive(Debug)]
pub(super) struct Attempt {
    /// By their tokens, which are random: a late packet of an earlier attempt proves nothing
    pub(super) calls: BTreeMap<Token, Call>,
    /// Connections of servers that have not sent their token yet
    accepted: Vec<(ContainerId, TcpStream)>,
}

type Token = [u8; 8];

impl Attempt {
    /// Sends the first packet of each probe
    pub(super) fn start(stations: &BTreeMap<ContainerId, Station>, probes: &[Probe]) -> Result<Self> {
        let mut calls = BTreeMap::new();
        for (container, station) in stations {
            let own = probes.iter().filter(|probe| probe.route.client == *container);
            let start_all = || own.map(Call::start).collect::<Result<Vec<_>>>();
            calls.extend(enter(&station.namespace, start_all)?);
        }
        Ok(Self {
            calls,
            accepted: Vec::new(),
        })
    }

    /// Lets all clients and servers do what they can without waiting
    pub(super) fn advance(&mut self, stations: &BTreeMap<ContainerId, Station>) -> Result<()> {
        self.advance_clients();
        for (container, station) in stations {
            self.answer_datagrams(*container, station);
            for listener in &station.listeners {
                while let Ok((connection, _client)) = listener.accept() {
                    prepare(&connection)?;
                    self.accepted.push((*container, connection));
                }
            }
        }
        for (container, mut connection) in std::mem::take(&mut self.accepted) {
            let mut token = Token::default();
            if connection.read_exact(&mut token).is_err() {
                self.accepted.push((container, connection));
            } else if let Some(call) = self.call_for(container, token) {
                let _lost = connection.write(b"!");
                call.server = Some(connection);
            }
        }
        self.advance_clients();
        Ok(())
    }

    fn advance_clients(&mut self) {
        for (token, call) in &mut self.calls {
            let is_answered = match (&mut call.client, call.progress) {
                (Client::Tcp(stream), Progress::Silent) => {
                    if stream.write_all(token).is_ok() {
                        call.progress = Progress::Arrived;
                    }
                    false
                }
                (Client::Tcp(stream), Progress::Arrived) => stream.read_exact(&mut [0]).is_ok(),
                (Client::Udp(socket), Progress::Arrived) => socket.recv(&mut [0]).is_ok(),
                (Client::Udp(_), Progress::Silent) | (_, Progress::Answered) => false,
            };
            if is_answered {
                call.progress = Progress::Answered;
            }
        }
    }

    fn answer_datagrams(&mut self, container: ContainerId, station: &Station) {
        let mut token = Token::default();
        while let Ok((_length, client)) = station.datagrams.recv_from(&mut token) {
            if let Some(call) = self.call_for(container, token) {
                call.progress = call.progress.max(Progress::Arrived);
                let _lost = station.datagrams.send_to(b"!", client);
            }
        }
    }

    fn call_for(&mut self, server: ContainerId, token: Token) -> Option<&mut Call> {
        let call = self.calls.get_mut(&token);
        call.filter(|call| call.probe.route.server == server)
    }
}

impl Call {
    /// Returns the ends of an answered TCP connection: that of the client, and that of the server
    pub(super) fn into_ends(self) -> Option<(TcpStream, TcpStream)> {
        match self.client {
            Client::Tcp(client) if self.progress == Progress::Answered => Some((client, self.server?)),
            Client::Tcp(_) | Client::Udp(_) => None,
        }
    }

    fn start(probe: &Probe) -> Result<(Token, Self)> {
        let token = rand::random::<u64>().to_be_bytes();
        // An error of the network leaves the call silent.
        let client = if probe.route.protocol == PortProtocol::Udp {
            let socket = UdpSocket::from(bound(probe.route.version, Type::DGRAM, probe.source_port)?);
            let _silent = match probe.kind {
                Kind::ToGroup(interface) => SockRef::from(&socket)
                    .set_multicast_if_v4(&interface)
                    .and_then(|()| socket.send_to(&token, probe.destination)),
                Kind::New | Kind::FromUsedPort | Kind::Old(_) => socket
                    .connect(probe.destination)
                    .and_then(|()| socket.send(&token)),
            };
            Client::Udp(socket)
        } else {
            let socket = bound(probe.route.version, Type::STREAM, probe.source_port)?;
            let _in_progress = socket.connect(&probe.destination.into());
            let stream = TcpStream::from(socket);
            prepare(&stream)?;
            Client::Tcp(stream)
        };
        let call = Self {
            probe: *probe,
            progress: Progress::Silent,
            client,
            server: None,
        };
        Ok((token, call))
    }
}

/// Closes a connection as most programs do, the server first; conntrack then remembers it for two minutes
pub(super) fn close_in_order(client: TcpStream, server: TcpStream) -> Result<()> {
    for end in [server, client] {
        SockRef::from(&end).set_linger(None)?;
    }
    Ok(())
}

fn prepare(end: &TcpStream) -> Result<()> {
    end.set_nonblocking(true)?;
    end.set_nodelay(true)?;
    // A closed socket that waits for its peer would keep the network namespace of an ended container alive.
    Ok(SockRef::from(end).set_linger(Some(Duration::ZERO))?)
}
