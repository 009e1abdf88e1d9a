//! Tunnels of WireGuard in user space.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::command::Background;
use lab::topology::Host;
use lab::wait::wait_until;

use super::tunnels::{MTU, PORT, Tunnel};

/// Starts `program` on both hosts
pub(super) fn start(hosts: [&Host; 2], program: &Path) -> Result<Vec<Tunnel>> {
    ensure!(program.is_file(), "{} is not installed", program.display());
    let [near, far] = hosts;
    let mut tunnels = Vec::new();
    for host in hosts {
        host.sh(&format!("umask 077; wg genkey >{}", key(host)))?;
    }
    for (host, peer, theirs) in [(near, far, 2), (far, near, 1)] {
        // The sockets of all namespaces are in one directory.
        let device = format!("wg{}{}", std::process::id() % 100_000, host.name());
        tunnels.push(listening(host, &device, program)?);
        let (own, other, address) = (key(host), key(peer), peer.address()?);
        host.sh(&format!(
            "set -e
            wg set {device} listen-port {PORT} private-key {own} peer $(wg pubkey <{other}) \
                allowed-ips 10.33.{theirs}.0/24 endpoint {address}:{PORT}
            ip link set {device} mtu {MTU} up
            ip route add 10.33.{theirs}.0/24 dev {device}"
        ))?;
    }
    Ok(tunnels)
}

fn listening(host: &Host, device: &str, program: &Path) -> Result<Tunnel> {
    let mut command = host.namespace().tied_command(&program.to_string_lossy());
    // In the foreground; by default boringtun would switch to a user without the required privileges.
    command.args(["-f", device]).env("WG_SUDO", "true");
    let socket = PathBuf::from(format!("/var/run/wireguard/{device}.sock"));
    let tunnel = Tunnel {
        program: Background::start(command)?,
        socket: Some(socket.clone()),
    };
    let what = format!("{} listens", program.display());
    wait_until(&what, Duration::from_secs(5), || Ok(socket.exists()))
        .with_context(|| tunnel.program.complained().trim().to_owned())?;
    Ok(tunnel)
}

fn key(host: &Host) -> String {
    host.files().join("wg.key").to_string_lossy().into_owned()
}
