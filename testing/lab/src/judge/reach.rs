//! Connections between many stations at once, by TCP, UDP and SCTP.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use api::PortProtocol;
use socket2::{Domain, Socket, Type};

use crate::ipv6::IpVersion;
use crate::namespace::Namespace;
use crate::wait::{Look, scaled, wait_for};

/// Ports that each station serves
pub const PORTS: [u16; 2] = [80, 81];

/// Time for the answers that are expected, and after them for those that are not
const ANSWERS: Duration = Duration::from_millis(800);
const OTHERS: Duration = Duration::from_millis(40);

/// A namespace with servers, which answer while [`attempt`] runs
#[derive(Debug)]
pub struct Station {
    /// Its namespace
    pub namespace: Namespace,
    /// Its address
    pub address: Ipv4Addr,
    /// The version in which it serves, and in which it takes the addresses of its probes
    pub version: IpVersion,
    tcp: Vec<TcpListener>,
    udp: Vec<UdpSocket>,
    /// A raw socket, since not every kernel has SCTP
    sctp: UdpSocket,
}

/// A connection to attempt
#[derive(Debug, Clone, Copy)]
pub struct Probe {
    /// Position of the client among the stations
    pub from: usize,
    /// Address that it connects to
    pub to: Ipv4Addr,
    /// Protocol and port
    pub service: (PortProtocol, u16),
    /// It should be answered; of SCTP, the first packet should arrive
    pub expected: bool,
}

enum Client {
    Tcp(TcpStream),
    Udp(UdpSocket),
    Sctp,
}

impl Station {
    /// Opens the servers
    pub fn open(namespace: &Namespace, address: Ipv4Addr) -> Result<Self> {
        Self::open_in(IpVersion::V4, namespace, address)
    }

    /// Opens the servers for one version of IP
    pub fn open_in(version: IpVersion, namespace: &Namespace, address: Ipv4Addr) -> Result<Self> {
        let domain = Domain::for_address(version.any(0));
        namespace.enter(|| {
            let bound = |kind, port: u16| {
                let socket = Socket::new(domain, Type::nonblocking(kind), None)?;
                socket.set_reuse_address(true)?;
                if version == IpVersion::V6 {
                    socket.set_only_v6(true)?;
                }
                socket.bind(&version.any(port).into())?;
                anyhow::Ok(socket)
            };
            let listener =
                |port| bound(Type::STREAM, port).and_then(|it| Ok(it.listen(1024).map(|()| it.into())?));
            let sctp = Some(i32::from(PortProtocol::Sctp as u8).into());
            Ok(Self {
                namespace: namespace.clone(),
                address,
                version,
                tcp: PORTS.into_iter().map(listener).collect::<Result<_>>()?,
                udp: PORTS
                    .into_iter()
                    .map(|port| Ok(bound(Type::DGRAM, port)?.into()))
                    .collect::<Result<_>>()?,
                sctp: Socket::new(domain, Type::RAW.nonblocking(), sctp)?.into(),
            })
        })
    }

    /// Answers; adds the tags of the SCTP packets that have arrived
    fn serve(&self, tags: &mut Vec<u32>) {
        let mut bytes = [0; 128];
        // A raw socket of IPv6 gets no IP header.
        let headers = if self.version == IpVersion::V4 { 32 } else { 12 };
        self.tcp
            .iter()
            .for_each(|listener| while listener.accept().is_ok() {});
        for socket in &self.udp {
            while let Ok((_length, client)) = socket.recv_from(&mut bytes) {
                let _forbidden = socket.send_to(b"!", client);
            }
        }
        while self.sctp.recv(&mut bytes).is_ok() {
            // After the headers of IP and SCTP: the type of the chunk, and the tag of an INIT.
            let [kind, _, _, _, a, b, c, d] = std::array::from_fn(|at| bytes[headers + at]);
            tags.extend((kind == 1).then(|| u32::from_be_bytes([a, b, c, d])));
        }
    }

    fn start(&self, probe: &Probe, tag: u32) -> Result<Client> {
        let to = self.version.at(probe.to, probe.service.1);
        let domain = Domain::for_address(to);
        Ok(match probe.service.0 {
            PortProtocol::Tcp => {
                let socket = Socket::new(domain, Type::STREAM.nonblocking(), None)?;
                socket.set_linger(Some(Duration::ZERO))?;
                let _in_progress = socket.connect(&to.into());
                Client::Tcp(socket.into())
            }
            PortProtocol::Udp => {
                let socket = Socket::new(domain, Type::DGRAM.nonblocking(), None)?;
                socket.connect(&to.into())?;
                socket.send(b"?")?;
                Client::Udp(socket.into())
            }
            PortProtocol::Sctp => {
                self.sctp
                    .send_to(&sctp_init(to.port(), tag), SocketAddr::new(to.ip(), 0))?;
                Client::Sctp
            }
        })
    }
}

/// Returns the first packet of an association (RFC 9260, 3.3.2)
fn sctp_init(port: u16, tag: u32) -> Vec<u8> {
    let ports = [0x8000 | tag as u16, port].map(u16::to_be_bytes);
    let chunk = [
        [1, 0, 0, 20],
        tag.to_be_bytes(),
        [0, 1, 0, 0],
        [0, 1, 0, 1],
        [0; 4],
    ];
    let mut packet = [ports.as_flattened(), &[0; 8], chunk.as_flattened()].concat();
    let bit = |crc: u32, _bit| (crc >> 1) ^ (0x82f6_3b78 * (crc & 1));
    let crc32c = !packet
        .iter()
        .fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), bit));
    packet[8..12].copy_from_slice(&crc32c.to_le_bytes());
    packet
}

/// Makes each attempt once; fails with those whose result is not the expected one
pub fn attempt(stations: &[Station], probes: &[Probe]) -> Result<()> {
    let (first_tag, mut clients) = (rand::random_range(1..u32::MAX / 2), Vec::new());
    for (at, station) in stations.iter().enumerate() {
        let own = probes
            .iter()
            .zip(first_tag..)
            .filter(|(probe, _tag)| probe.from == at);
        let start = |(probe, tag): (&Probe, u32)| Ok((*probe, tag, station.start(probe, tag)?, false));
        clients.extend(
            station
                .namespace
                .enter(|| own.map(start).collect::<Result<Vec<_>>>())?,
        );
    }
    let (mut end, mut tags) = (Instant::now() + scaled(ANSWERS), Vec::new());
    while Instant::now() < end {
        std::thread::sleep(Duration::from_millis(3));
        stations.iter().for_each(|station| station.serve(&mut tags));
        for (_probe, tag, client, is_answered) in clients.iter_mut().filter(|it| !it.3) {
            *is_answered = match client {
                Client::Tcp(stream) => stream.peer_addr().is_ok(),
                Client::Udp(socket) => socket.recv(&mut [0]).is_ok(),
                Client::Sctp => tags.contains(tag),
            };
        }
        if clients
            .iter()
            .all(|(probe, .., is_answered)| *is_answered || !probe.expected)
        {
            end = end.min(Instant::now() + scaled(OTHERS));
        }
    }
    let wrong = clients
        .iter()
        .filter(|(probe, .., is_answered)| probe.expected != *is_answered);
    let describe = |(probe, .., is_answered): &(Probe, u32, Client, bool)| {
        let (from, (protocol, port)) = (stations[probe.from].address, probe.service);
        format!(
            "{from} -> {} {}/{port} {}",
            stations[probe.from].version.of(probe.to),
            protocol.id(),
            if *is_answered { "passes" } else { "fails" }
        )
    };
    let wrong: Vec<String> = wrong.map(describe).collect();
    ensure!(
        wrong.is_empty(),
        "{} of {} attempts: {}",
        wrong.len(),
        probes.len(),
        wrong[..wrong.len().min(8)].join(", ")
    );
    Ok(())
}

/// Repeats the attempts until all have the expected result at once
pub fn wait(stations: &[Station], probes: &[Probe], deadline: Duration) -> Result<()> {
    wait_for("exactly the expected connections", deadline, || {
        attempt(stations, probes).map(Look::Done)
    })
    .map(drop)
}
