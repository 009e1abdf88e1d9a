//! Paths of rivals in user space: a tunnel between the hosts, with routes for the containers.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use lab::command::Background;
use lab::topology::{Host, Lab};

use super::{Path, between, containers};

/// UDP port of both ends
pub(super) const PORT: u16 = 51_820;
/// MTU of the tunnel, with the same margin as `wg-quick`
pub(super) const MTU: u16 = 1420;

/// Returns the path of a rival's program; those of a stable release are too old to be fair
pub(crate) fn rival(name: &str) -> Result<PathBuf> {
    let directory =
        std::env::var_os("WEAVE_RIVALS").context("WEAVE_RIVALS is not set; use cargo xtask bench")?;
    Ok(PathBuf::from(directory).join(name))
}

/// One end of a tunnel
#[derive(Debug)]
pub(super) struct Tunnel {
    pub(super) program: Background,
    /// File that the killed program leaves behind
    pub(super) socket: Option<PathBuf>,
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        if let Some(socket) = &self.socket {
            std::fs::remove_file(socket).ok();
        }
    }
}

/// Connects two containers; `tunnels` lead to the network 10.33.N.0/24 of host number N
pub(super) fn routed(lab: &mut Lab, tag: &str, hosts: [&Host; 2], tunnels: Vec<Tunnel>) -> Result<Path> {
    let (one, other) = containers(lab, tag)?;
    for (number, (host, container)) in (1..).zip(hosts.into_iter().zip([&one, &other])) {
        let inside = container.namespace().name();
        host.sh(&format!(
            "set -e
            ip link add container up mtu {MTU} type veth peer name eth0 mtu {MTU} netns {inside}
            ip address add 10.33.{number}.1/24 dev container
            echo 1 >/proc/sys/net/ipv4/ip_forward
            ip -netns {inside} address add 10.33.{number}.2/24 dev eth0
            ip -netns {inside} link set eth0 up
            ip -netns {inside} route add default via 10.33.{number}.1"
        ))?;
    }
    let daemons = tunnels.iter().map(|tunnel| i32::try_from(tunnel.program.pid()));
    let path = Path {
        daemons: daemons.collect::<Result<_, _>>()?,
        _tunnels: tunnels,
        ..between(one.namespace(), other.namespace(), "eth0")
    };
    Ok(path.routed(hosts, Ipv4Addr::new(10, 33, 2, 2)))
}
