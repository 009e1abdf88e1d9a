//! The cost of IPv6, relative to that of IPv4.
//!
//! The versions differ in the kernel itself, so each is first compared with the kernel's VXLAN device on a bridge.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::Result;
use lab::ipv6::{IpVersion, PREFIX_FLAG};
use lab::topology::{Container, Host, Lab};
use lab::weave::{Launch, launch_mesh};
use model::PathKind;
use serde::{Deserialize, Serialize};

use super::policy_costs::{Path, compare, median_ratio};
use super::services::{exchange, nodes_and_pods, time};
use crate::path::bridge_with_vxlan;
use crate::table::{Line, Table};

const CLIENT: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 1);
const SERVER: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 2);

/// Time limit of a datagram
const PATIENCE: Duration = Duration::from_secs(5);

/// Times with IPv6, relative to those with IPv4
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Ipv6Costs {
    /// A datagram of 64 bytes, and its reply
    pub exchange: f64,
    /// 60 kB in each direction of a connection
    pub stream: f64,
    /// A new connection
    pub connection: f64,
    /// `weavectl attach`, relative to a network without the option
    pub attach: f64,
}

/// Measures one round, on networks of its own
pub(crate) fn measure(lab: &mut Lab) -> Result<Ipv6Costs> {
    let (dual_stack, ours) = weave(lab, "d", &Launch::plain().flag(PREFIX_FLAG))?;
    let (ipv4_only, _containers) = weave(lab, "o", &Launch::plain())?;
    let baseline = kernel_vxlan(lab)?;

    let our_costs = compare(both_versions(&ours))?;
    let baseline_costs = compare(both_versions(&baseline))?;
    Ok(Ipv6Costs {
        exchange: compare_exchanges(&ours)? / compare_exchanges(&baseline)?,
        stream: our_costs.stream / baseline_costs.stream,
        connection: our_costs.connection / baseline_costs.connection,
        attach: compare_attaches(lab, [&dual_stack[0], &ipv4_only[0]])?,
    })
}

fn weave(lab: &mut Lab, tag: &str, launch: &Launch) -> Result<([Host; 2], [Container; 2])> {
    let (hosts, containers) = nodes_and_pods(lab, tag)?;
    launch_mesh(&hosts.each_ref(), launch, PathKind::Fastdp)?;
    for (side, address) in [CLIENT, SERVER].into_iter().enumerate() {
        hosts[side].attach(&containers[side], &[&format!("{address}/12")])?;
    }
    Ok((hosts, containers))
}

fn kernel_vxlan(lab: &mut Lab) -> Result<[Container; 2]> {
    let (hosts, containers) = nodes_and_pods(lab, "k")?;
    for (side, address) in [CLIENT, SERVER].into_iter().enumerate() {
        let container = &containers[side];
        bridge_with_vxlan(
            &hosts[side],
            &hosts[1 - side],
            container,
            &format!("{address}/12"),
        )?;
        let derived = format!("{}/108", IpVersion::V6.of(address));
        container
            .namespace()
            .ip(&["address", "add", &derived, "dev", "eth0", "nodad"])?;
    }
    Ok(containers)
}

/// Returns the path between two containers over IPv6, and over IPv4
fn both_versions([client, server]: &[Container; 2]) -> [Path<'_>; 2] {
    [IpVersion::V6, IpVersion::V4].map(|version| (client.namespace(), server.namespace(), version.of(SERVER)))
}

fn compare_exchanges([client, server]: &[Container; 2]) -> Result<f64> {
    let open = |version: IpVersion| -> Result<[UdpSocket; 2]> {
        let near = client
            .namespace()
            .enter(|| Ok(UdpSocket::bind(version.at(CLIENT, 0))?))?;
        let far = server
            .namespace()
            .enter(|| Ok(UdpSocket::bind(version.at(SERVER, 0))?))?;
        for (socket, peer) in [(&near, &far), (&far, &near)] {
            socket.connect(peer.local_addr()?)?;
            socket.set_read_timeout(Some(PATIENCE))?;
        }
        Ok([near, far])
    };
    let sockets = [open(IpVersion::V6)?, open(IpVersion::V4)?];
    median_ratio(|version| time(|| exchange(&sockets[version])))
}

/// Returns the time of an attach on the first host, relative to one on the second
fn compare_attaches(lab: &mut Lab, hosts: [&Host; 2]) -> Result<f64> {
    let mut attached = 0;
    median_ratio(|host| {
        attached += 1;
        let container = lab.container(&format!("a{attached}"))?;
        let begun = Instant::now();
        hosts[host].attach_any(&container, &[])?;
        Ok(begun.elapsed().as_secs_f64())
    })
}

pub(crate) fn table(rounds: &[Ipv6Costs], has_open_vswitch: bool) -> Option<Table> {
    let title = match has_open_vswitch {
        true => "time relative to IPv4, with Open vSwitch",
        false => "time relative to IPv4, on a bridge",
    };
    let lines: &[Line<Ipv6Costs>] = &[
        ("64 B and back", |costs| costs.exchange),
        ("60 kB and back", |costs| costs.stream),
        ("a new connection", |costs| costs.connection),
        ("an attach", |costs| costs.attach),
    ];
    Table::of_rounds(title, rounds, lines)
}
