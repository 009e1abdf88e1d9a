//! Connections to Services beside direct ones; a bridge, which leaves them to netfilter, sets the standard.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::backend;
use lab::judge::translated::{PORT, sees, udp_source};
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::{PATIENCE, scaled};
use lab::weave::Launch;
use socket2::{Domain, Socket, Type};

use super::has_all_flows;
use super::nodes::{Nodes, Pod};
use crate::scenario::{Scenario, is_guest};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "services-and-direct",
    "connections to a Service and to its pod share a port, are refused, and outlast a full table, also with policies",
    act,
)
.on(Kernel::Any);

/// Port on which no pod listens
const CLOSED: u16 = 81;
/// Limit of the kernel's connections; it holds for all namespaces
const TABLE_SIZE: &str = "/proc/sys/net/netfilter/nf_conntrack_max";

/// Both ends of a TCP connection
struct Connection {
    near: TcpStream,
    far: TcpStream,
}

fn act(lab: &mut Lab) -> Result<()> {
    let nodes = Nodes::start(lab, Launch::plain())?;
    let mut source_ports = 20_000..;
    all_hold(&nodes, &mut source_ports).context("without policies")?;
    nodes.isolate()?;
    all_hold(&nodes, &mut source_ports).context("with policies")?;

    let mut older = connect(&nodes.client, 0, nodes.far.address, &nodes.far)?;
    let [host1, _host2] = &nodes.hosts;
    // This one is missing on some kernels.
    host1.weavectl(&["policy", "delete", "client"])?;
    host1.ctl(&["policy", "delete", "far"])?;
    older.talk().context("after the last policy")?;
    if is_guest() && backend::is_openvswitch() {
        older_ones_outlast_a_full_table(&nodes)?;
    }
    nodes.hosts.iter().try_for_each(has_all_flows)
}

fn all_hold(nodes: &Nodes, source_ports: &mut impl Iterator<Item = u16>) -> Result<()> {
    let client = &nodes.client;
    let own = client.address.to_string();
    for server in [&nodes.near, &nodes.far] {
        for address in [server.service, server.address] {
            let target = format!("{address}:{PORT}");
            sees(client.namespace(), &target, server.namespace(), &own)?;
            let source = udp_source(client.namespace(), &target, server.namespace())?;
            ensure!(source == own, "fragments to {target} come from {source}");
        }
        for addresses in [[server.service, server.address], [server.address, server.service]] {
            let port = source_ports.next().context("no port")?;
            share_a_port(client, port, addresses, server)
                .with_context(|| format!("from one port to {addresses:?}"))?;
            for address in addresses {
                is_refused(client, port, address)
                    .with_context(|| format!("to a closed port of {address}"))?;
            }
        }
    }
    // On a bridge only the ports of CNI are in hairpin mode; the scenarios of Kubernetes cover them.
    if !backend::is_openvswitch() {
        return Ok(());
    }
    let itself = format!("{}:{PORT}", client.service);
    sees(
        client.namespace(),
        &itself,
        client.namespace(),
        &Nodes::GATEWAY.to_string(),
    )
}

/// Uses two TCP connections from one port at once, and one UDP socket for both addresses
fn share_a_port(client: &Pod, port: u16, addresses: [Ipv4Addr; 2], server: &Pod) -> Result<()> {
    let mut connections = Vec::new();
    for address in addresses {
        connections.push(connect(client, port, address, server)?);
    }
    let (near, far) = (datagram_socket(client, port)?, datagram_socket(server, PORT)?);
    for _round in 0..2 {
        connections.iter_mut().try_for_each(Connection::talk)?;
        for address in addresses {
            near.send_to(b"?", (address, PORT))?;
            let (_length, source) = far.recv_from(&mut [0]).context("no datagram")?;
            far.send_to(b"!", source)?;
            let (_length, answering) = near.recv_from(&mut [0]).context("no answer")?;
            ensure!(answering.ip() == address, "{answering} answers for {address}");
        }
    }
    Ok(())
}

/// Checks that both a reset and an ICMP error reach the client
fn is_refused(client: &Pod, port: u16, address: Ipv4Addr) -> Result<()> {
    let by_tcp =
        stream_socket(client, port)?.connect_timeout(&SocketAddr::from((address, CLOSED)).into(), patience());
    let socket = datagram_socket(client, port)?;
    socket.connect((address, CLOSED))?;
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

/// Lowers the limit of the whole kernel, so it needs a guest
fn older_ones_outlast_a_full_table(nodes: &Nodes) -> Result<()> {
    let mut older = Vec::new();
    for server in [&nodes.near, &nodes.far] {
        for address in [server.service, server.address] {
            older.push(connect(&nodes.client, 0, address, server)?);
        }
    }
    older.iter_mut().try_for_each(Connection::talk)?;
    let usual = std::fs::read_to_string(TABLE_SIZE)?;
    std::fs::write(TABLE_SIZE, "1")?;
    let target = SocketAddr::from((nodes.far.service, CLOSED)).into();
    let new = stream_socket(&nodes.client, 0)
        .map(|socket| socket.connect_timeout(&target, Duration::from_millis(300)));
    let talked = older.iter_mut().try_for_each(Connection::talk);
    std::fs::write(TABLE_SIZE, usual)?;
    println!("a new connection beside a full table: {:?}", new?);
    talked.context("with a full table")
}

fn connect(client: &Pod, port: u16, address: Ipv4Addr, server: &Pod) -> Result<Connection> {
    let listener = server
        .namespace()
        .enter(|| Ok(TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))?))?;
    socket2::SockRef::from(&listener).set_read_timeout(Some(patience()))?;
    let near = stream_socket(client, port)?;
    near.connect_timeout(&SocketAddr::from((address, PORT)).into(), patience())
        .with_context(|| format!("cannot connect to {address}"))?;
    let connection = Connection {
        near: near.into(),
        far: listener.accept()?.0,
    };
    connection.near.set_read_timeout(Some(patience()))?;
    connection.far.set_read_timeout(Some(patience()))?;
    Ok(connection)
}

impl Connection {
    fn talk(&mut self) -> Result<()> {
        self.near.write_all(b"?")?;
        self.far.read_exact(&mut [0]).context("no request")?;
        self.far.write_all(b"!")?;
        self.near.read_exact(&mut [0]).context("no reply")
    }
}

fn stream_socket(pod: &Pod, port: u16) -> Result<Socket> {
    let socket = pod
        .namespace()
        .enter(|| Ok(Socket::new(Domain::IPV4, Type::STREAM, None)?))?;
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)).into())?;
    Ok(socket)
}

fn datagram_socket(pod: &Pod, port: u16) -> Result<UdpSocket> {
    let socket = pod
        .namespace()
        .enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))?))?;
    socket.set_read_timeout(Some(patience()))?;
    Ok(socket)
}

fn patience() -> Duration {
    scaled(PATIENCE)
}
