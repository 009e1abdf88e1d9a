//! Flows grow with the containers, and pairs of known ones cause no upcall.

use std::net::{Ipv4Addr, UdpSocket};

use anyhow::{Context as _, Result, ensure};
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{PATIENCE, scaled, wait_until};
use lab::weave::{Launch, launch_mesh};
use model::PathKind;
use serde_json::json;

use super::{counters, has_all_flows};
use crate::policies::{apply, policy};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "many-pairs",
    "70 x 70 containers talk without weaved, by 1,000 flows a host, and by 2,000 with a policy",
    act,
)
.on(Kernel::OpenVswitch);

const CONTAINERS: u8 = 70;
const PORT: u16 = 7;
/// Limit of the kernel's ARP entries, which all namespaces share
const NEIGHBORS: &str = "/proc/sys/net/ipv4/neigh/default/gc_thresh3";

fn act(lab: &mut Lab) -> Result<()> {
    let hosts = lab.hosts_on_segment(["host1", "host2"])?;
    let launch = Launch::plain().flag("--ipalloc-range=none");
    launch_mesh(&[&hosts[0], &hosts[1]], &launch, PathKind::Fastdp)?;
    if std::fs::read_to_string(NEIGHBORS)?.trim().parse::<u32>()? < 16_384 {
        if !crate::scenario::is_guest() {
            return Err(lab::requirement::Skip(format!("{NEIGHBORS} is below 16,384")).into());
        }
        std::fs::write(NEIGHBORS, "16384")?;
    }
    let clients = attach(lab, &hosts[0], 1)?;
    let servers = attach(lab, &hosts[1], 2)?;
    all_talk(&hosts, [&clients, &servers], 1000).context("without policies")?;

    launch_mesh(&[&hosts[0], &hosts[1]], &launch, PathKind::Fastdp)?;
    let rule = json!({"from": [{"podSelector": {}}], "ports": [{"protocol": "UDP", "port": PORT}]});
    apply(
        &hosts[0],
        &[policy("echo", json!({"podSelector": {}, "ingress": [rule]}))],
    )?;
    for (host, last_peer) in hosts
        .iter()
        .zip([2, 1].map(|side| format!("src=10.2.{side}.{CONTAINERS}")))
    {
        let has_peers = || Ok(host.sh("ovs-dpctl dump-flows weave")?.contains(&last_peer));
        wait_until(
            &format!("{host} has the containers of the other host"),
            PATIENCE,
            has_peers,
        )?;
    }
    all_talk(&hosts, [&clients, &servers], 2000).context("with a policy")?;
    hosts.iter().try_for_each(has_all_flows)
}

/// Attaches the containers of one host; returns a socket in each
fn attach(lab: &mut Lab, host: &Host, side: u8) -> Result<Vec<UdpSocket>> {
    let mut sockets = Vec::new();
    for number in 1..=CONTAINERS {
        let container = lab.container(&format!("c{side}x{number}"))?;
        let address = Ipv4Addr::new(10, 2, side, number);
        host.attach(&container, &[&format!("{address}/16")])?;
        let socket = container
            .namespace()
            .enter(|| Ok(UdpSocket::bind((address, PORT))?))?;
        socket.set_read_timeout(Some(scaled(PATIENCE)))?;
        sockets.push(socket);
    }
    Ok(sockets)
}

/// Stops both weaved, so that an upcall would be a lost packet, and has each client ask each server
fn all_talk(hosts: &[Host; 2], [clients, servers]: [&[UdpSocket]; 2], most_flows: u64) -> Result<()> {
    for host in hosts {
        host.stop()?;
    }
    for client in clients {
        for server in servers {
            let pair = || format!("{:?} and {:?}", client.local_addr(), server.local_addr());
            client.send_to(b"?", server.local_addr()?)?;
            let (_length, source) = server.recv_from(&mut [0]).with_context(pair)?;
            server.send_to(b"!", source)?;
            client.recv(&mut [0]).with_context(pair)?;
        }
    }
    for host in hosts {
        let flows = counters(host)?.flows;
        println!("{host} has {flows} flows");
        ensure!(flows <= most_flows, "{host} has {flows} flows");
    }
    Ok(())
}
