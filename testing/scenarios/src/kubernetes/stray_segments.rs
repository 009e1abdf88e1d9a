//! A segment far beyond the window, right after the handshake with a Service.
//!
//! conntrack calls it invalid, so it keeps the server's own address. A client that gets it answers with a reset.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};

use anyhow::{Context as _, Result};
use lab::judge::frames::internet_checksum;
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{PATIENCE, scaled, wait_until};
use lab::weave::{Launch, launch_mesh};
use model::PathKind;
use serde_json::json;
use socket2::{Domain, Protocol, Socket, Type};

use crate::policies::{apply, policy};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "stray-segments",
    "a segment beyond the window does not reset a new connection to a Service, over IPv4 and IPv6",
    act,
)
.on(Kernel::OpenVswitch);

const PREFIX: Ipv6Addr = Ipv6Addr::new(0xfd00, 0x77, 0, 0, 0, 0, 0, 0);
const TCP: u8 = 6;
const ACK: u8 = 0x10;

/// The host that translates, and that of the server; the client is on the first host
const WAYS: [(u8, u8); 3] = [(0, 0), (0, 1), (1, 1)];

/// Last bytes of the addresses on the first host; those on the second follow them
const GATEWAY: u8 = 200;
const SERVER: u8 = 10;

fn act(lab: &mut Lab) -> Result<()> {
    let hosts = lab.hosts_on_segment(["host1", "host2"])?;
    let node = Launch::plain()
        .flag("--kubernetes")
        .flag("--ipalloc-range=10.3.0.0/24");
    let node = node.flag(&format!("--ipv6-prefix={PREFIX}/96"));
    launch_mesh(&hosts.each_ref(), &node, PathKind::Fastdp)?;
    let client = lab.container("client")?;
    hosts[0].attach(&client, &["10.2.0.1/24"])?;
    let mut servers = Vec::new();
    for (number, host) in (0..).zip(&hosts) {
        host.ctl(&[
            "expose",
            &format!("10.2.0.{}/24", GATEWAY + number),
            "--without-masquerade",
        ])?;
        add_services(host)?;
        let server = lab.container(&format!("server{number}"))?;
        host.attach(&server, &[&format!("10.2.0.{}/24", SERVER + number)])?;
        servers.push(server);
    }
    let all_survive = |ways: &[(u8, u8)]| {
        for &(translator, number) in ways {
            for (gateway, address) in addresses(GATEWAY + translator)
                .into_iter()
                .zip(addresses(SERVER + number))
            {
                let service = SocketAddr::new(gateway, port_of(number));
                let server = servers[usize::from(number)].namespace();
                survives(&hosts, client.namespace(), service, server, address)
                    .with_context(|| format!("{service} leads to {address}"))?;
            }
        }
        anyhow::Ok(())
    };
    all_survive(&WAYS)?;

    let all = json!([{"podSelector": {}}]);
    let among_pods = json!({"podSelector": {}, "ingress": [{"from": all}], "egress": [{"to": all}]});
    apply(&hosts[0], &[policy("among-pods", among_pods)])?;
    for host in &hosts {
        let has_rules = || Ok(host.ctl(&["flows", "dump"])?.contains("stage=rules"));
        wait_until("the containers are isolated", PATIENCE, has_rules)?;
    }
    // The last way leads to the address of a host, which the client's rules forbid.
    all_survive(&WAYS[..2]).context("under a policy")
}

fn addresses(last_byte: u8) -> [IpAddr; 2] {
    let ipv4 = Ipv4Addr::new(10, 2, 0, last_byte);
    let ipv6 = Ipv6Addr::from_bits(PREFIX.to_bits() | u128::from(ipv4.to_bits()));
    [ipv4.into(), ipv6.into()]
}

fn port_of(server: u8) -> u16 {
    8000 + u16::from(server)
}

/// Leads a port of the host to each server
fn add_services(host: &Host) -> Result<()> {
    host.namespace().sysctl("ipv4/ip_forward", "1")?;
    host.namespace().sysctl("ipv6/conf/all/forwarding", "1")?;
    for (version, family) in ["ip", "ip6"].into_iter().enumerate() {
        let rule = |number| {
            format!(
                "tcp dport {} dnat to {}\n",
                port_of(number),
                addresses(SERVER + number)[version]
            )
        };
        let rules = [0, 1].map(rule).concat();
        host.sh(&format!(
            "nft 'table {family} proxy {{ chain services {{ type nat hook prerouting priority -100\n{rules}}}\n}}'"
        ))?;
    }
    Ok(())
}

fn survives(
    hosts: &[Host],
    client: &Namespace,
    service: SocketAddr,
    server: &Namespace,
    address: IpAddr,
) -> Result<()> {
    let patience = scaled(PATIENCE);
    let listener = server.enter(|| Ok(TcpListener::bind((address, service.port()))?))?;
    let raw = server.enter(|| {
        Ok(Socket::new(
            Domain::for_address(service),
            Type::RAW,
            Some(Protocol::TCP),
        )?)
    })?;
    raw.set_read_timeout(Some(patience))?;
    let mut near = client.enter(|| Ok(TcpStream::connect_timeout(&service, patience)?))?;
    let source = near.local_addr()?;
    let stray = stray_answer(&end_of_handshake(&raw, source)?, [address, source.ip()]);
    let mut far = listener.accept()?.0;

    let before = dropped(hosts)?;
    raw.send_to(&stray, &SocketAddr::new(source.ip(), 0).into())?;
    near.set_read_timeout(Some(patience))?;
    far.set_read_timeout(Some(patience))?;
    far.write_all(b"?")?;
    near.read_exact(&mut [0])?;
    near.write_all(b"!")?;
    far.read_exact(&mut [0])?;
    wait_until("a flow drops the segment or its reset", PATIENCE, || {
        Ok(dropped(hosts)? > before)
    })
    .map(drop)
}

/// Returns the TCP header of a client's first acknowledgment
fn end_of_handshake(mut raw: &Socket, client: SocketAddr) -> Result<Vec<u8>> {
    // Only a raw socket of IPv4 also gets the IP header.
    let start = if client.is_ipv4() { 20 } else { 0 };
    loop {
        let mut packet = [0; 128];
        let length = raw.read(&mut packet)?;
        let header = &packet[start..length];
        if header[..2] == client.port().to_be_bytes() && header[13] == ACK {
            return Ok(header.to_vec());
        }
    }
}

/// Returns a segment in the other direction, whose sequence number is 2^30 too high
fn stray_answer(header: &[u8], ends: [IpAddr; 2]) -> Vec<u8> {
    let ports = [&header[2..4], &header[..2]].concat();
    let mut numbers = [&header[8..12], &header[4..8]].concat();
    numbers[0] = numbers[0].wrapping_add(0x40);
    let mut segment = [&ports[..], &numbers, &[0x50, ACK, 1, 0, 0, 0, 0, 0], b"late"].concat();
    let ends = ends.map(|end| match end {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    let summed = [&ends.concat()[..], &[0, TCP, 0, segment.len() as u8], &segment].concat();
    segment[16..18].copy_from_slice(&internet_checksum(&summed).to_be_bytes());
    segment
}

/// Returns the number of packets that the kernels have dropped for the state of their connection
fn dropped(hosts: &[Host]) -> Result<u64> {
    let mut total = 0;
    for host in hosts {
        let flows = host.sh("ovs-dpctl dump-flows weave")?;
        let dropping = flows
            .lines()
            .filter(|flow| flow.contains("ct_state") && flow.ends_with("actions:drop"));
        for packets in dropping
            .flat_map(|flow| flow.split(", "))
            .filter_map(|field| field.strip_prefix("packets:"))
        {
            total += packets.parse::<u64>()?;
        }
    }
    Ok(total)
}
