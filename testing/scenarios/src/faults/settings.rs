//! Wrong settings of containers, of their ports, and of hosts.

use std::net::{Ipv4Addr, TcpListener};

use anyhow::{Context as _, Result, ensure};
use api::TraceCauseKind as Cause;
use lab::backend;
use lab::site::Site;
use lab::topology::Lab;

use super::reports::{eventually, sh, status_names, why_names};
use super::steps::Pair;
use super::{host, underlay};
use crate::why::why;

pub(super) fn all(lab: &mut Lab) -> Result<()> {
    let pair = Pair::create(lab)?;
    pair.survives("settings of containers", of_containers)?;
    pair.survives("wrong checksum", underlay::wrong_checksum)?;
    // Last, since the clock stays wrong
    pair.survives("clock jump", host::clock_jump)
}

fn of_containers([from, to]: &[Site; 2]) -> Result<()> {
    let (sender, receiver) = (from.container.namespace(), to.container.namespace());

    let _listener = receiver.enter(|| Ok(TcpListener::bind((Ipv4Addr::UNSPECIFIED, 80))?))?;
    sh(receiver, "sysctl -w net.ipv4.icmp_echo_ignore_all=1")?;
    eventually("why names the ignored echoes", || {
        let trace = why(from, from, to, Some("tcp/80"))?;
        let is_named = |cause: &api::TraceCause| cause.message.contains("icmp_echo_ignore_all");
        ensure!(
            trace.delivered == Some(true) && trace.causes.iter().any(is_named),
            "{trace:?}"
        );
        Ok(())
    })?;
    sh(receiver, "sysctl -w net.ipv4.icmp_echo_ignore_all=0")?;

    sh(sender, &format!("ip route add {} via 10.32.0.99", to.address))?;
    why_names(from, to, Cause::WrongRoute, "through ethwe via 10.32.0.99")?;
    sh(sender, &format!("ip route delete {}", to.address))?;

    // As in a container of Docker, the default route takes over.
    sh(
        receiver,
        "ip link add eth0 up type bridge; ip route add default dev eth0; ip route delete 10.32.0.0/24",
    )?;
    why_names(from, to, Cause::WrongRoute, "through eth0")?;
    sh(receiver, "ip route add 10.32.0.0/24 dev ethwe")?;

    if backend::is_openvswitch() {
        println!("a datapath has no ports of a bridge");
        return Ok(());
    }
    for (site, fault, remedy) in [(to, "state 0", "state 3"), (from, "isolated on", "isolated off")] {
        let port = site
            .host
            .attachments()?
            .pop()
            .and_then(|container| container.host_interface);
        let command = format!("bridge link set dev {}", port.context("no port")?);
        sh(site.host.namespace(), &format!("{command} {fault}"))?;
        let remedy = format!("{command} {remedy}");
        why_names(from, to, Cause::PortBlocked, &remedy)?;
        status_names(&site.host, &remedy)?;
        sh(site.host.namespace(), &remedy)?;
    }
    Ok(())
}
