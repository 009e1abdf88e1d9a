//! Paths without weaved: between the hosts, and by the kernel's VXLAN device.

use std::net::Ipv4Addr;

use anyhow::Result;
use lab::topology::{Container, ETHERNET, Host, Lab};

use super::{FAR, NEAR, Path, between, containers, words};

/// Uses the underlay
pub(super) fn underlay(near: &Host, far: &Host) -> Result<Path> {
    Ok(Path {
        address: far.address()?,
        ..between(near.namespace(), far.namespace(), "eth0")
    })
}

/// Connects two containers, one on each host, with a bridge and the kernel's VXLAN device
pub(super) fn vxlan(lab: &mut Lab, tag: &str, near: &Host, far: &Host) -> Result<Path> {
    let (one, other) = containers(lab, tag)?;
    for (host, peer, container, address) in [(near, far, &one, NEAR), (far, near, &other, FAR)] {
        bridge_with_vxlan(host, peer, container, &format!("{address}/24"))?;
    }
    Ok(between(one.namespace(), other.namespace(), "eth0"))
}

/// Gives a host a bridge with a container of this address, and with a VXLAN device to its peer
pub(crate) fn bridge_with_vxlan(
    host: &Host,
    peer: &Host,
    container: &Container,
    address: &str,
) -> Result<()> {
    let inside = container.namespace();
    let (local, remote) = (host.address()?.to_string(), peer.address()?.to_string());
    let mtu = (ETHERNET - VXLAN_OVERHEAD).to_string();
    let on_host = |line: &str| host.namespace().ip(&words(line)).map(drop);
    on_host(&format!(
        "link add vxlan mtu {mtu} type vxlan id 42 dstport 4789 local {local} remote {remote}"
    ))?;
    on_host(&format!(
        "link add bridge mtu {mtu} type bridge stp_state 0 forward_delay 0"
    ))?;
    on_host(&format!(
        "link add container mtu {mtu} type veth peer name eth0 mtu {mtu} netns {}",
        inside.name()
    ))?;
    for port in ["vxlan", "container"] {
        on_host(&format!("link set {port} master bridge up"))?;
    }
    on_host("link set bridge up")?;
    inside.ip(&words(&format!("address add {address} dev eth0")))?;
    inside.ip(&words("link set eth0 up"))?;
    Ok(())
}

/// Connects two containers, each in a network of its own, with routes through the kernel's VXLAN device
pub(super) fn routed(lab: &mut Lab, tag: &str, hosts: &[Host; 2]) -> Result<Path> {
    let pods = <[Container; 2]>::from(containers(lab, tag)?);
    join_as_flannel(hosts)?;
    for (number, (host, pod)) in (1..).zip(hosts.iter().zip(&pods)) {
        host.namespace().sysctl("ipv4/ip_forward", "1")?;
        let inside = pod.namespace();
        let peer = format!("name eth0 mtu 1450 netns {}", inside.name());
        host.sh(&format!(
            "ip link add pod up mtu 1450 master pods type veth peer {peer}"
        ))?;
        inside.ip(&words(&format!("address add 10.32.{number}.2/24 dev eth0")))?;
        inside.ip(&words("link set eth0 up"))?;
        inside.ip(&words(&format!("route add default via 10.32.{number}.1")))?;
    }
    let path = between(pods[0].namespace(), pods[1].namespace(), "eth0");
    Ok(path.routed(hosts.each_ref(), Ipv4Addr::new(10, 32, 2, 2)))
}

/// Gives node number N the bridge `pods` with the address 10.32.N.1, and a route to the other one through `tunnel`
pub(crate) fn join_as_flannel(nodes: &[Host; 2]) -> Result<()> {
    for (own, other) in [(1, 2), (2, 1)] {
        let (local, remote) = (nodes[own - 1].address()?, nodes[other - 1].address()?);
        nodes[own - 1].sh(&format!(
            "set -e
            ip link add tunnel up mtu 1450 address 02:00:00:00:00:0{own} type vxlan id 1 dstport 8472 local {local} nolearning
            ip route add 10.32.{other}.0/24 via 10.32.{other}.0 dev tunnel onlink
            ip neighbor add 10.32.{other}.0 lladdr 02:00:00:00:00:0{other} dev tunnel
            bridge fdb add 02:00:00:00:00:0{other} dev tunnel dst {remote}
            ip link add pods up mtu 1450 type bridge
            [ ! -e /proc/sys/net/bridge ] || echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
            ip address add 10.32.{own}.1/24 dev pods"
        ))?;
    }
    Ok(())
}

/// Makes a host track all connections, by one rule for NAT as Docker has it
pub(super) fn track_connections(host: &Host) -> Result<()> {
    host.sh("iptables --table nat --append POSTROUTING --source 172.17.0.0/16 --jump MASQUERADE")
        .map(drop)
}

/// Raises the size of packets on all devices from one container to the other, as an operator would by hand
pub(super) fn raise_packets(hosts: &[Host; 2], path: &Path) -> Result<()> {
    for (host, container) in hosts.iter().zip([&path.from, &path.to]) {
        container.set_packet_size("eth0", BIG_PACKET)?;
        for device in ["vxlan", "container"] {
            host.namespace().set_packet_size(device, BIG_PACKET)?;
        }
    }
    Ok(())
}

/// Size of packets with BIG TCP, in bytes
pub(super) const BIG_PACKET: u32 = 3 << 16;

/// IPv4 20, UDP 8, VXLAN 8, Ethernet 14
const VXLAN_OVERHEAD: u16 = 50;
