//! Wrong settings of containers, of their ports, and of weaved.

use std::net::{Ipv4Addr, TcpListener};

use anyhow::{Context as _, Result, ensure};
use api::TraceCauseKind as Cause;
use lab::backend;
use lab::site::on_one_network;
use lab::topology::{ETHERNET, Lab};
use lab::wait::wait_until;
use lab::weave::Launch;

use super::reports::{PATIENCE, check_names, pair, recovers, sh, status_names, well, why_names};
use crate::why::why;

pub(super) fn of_containers(lab: &mut Lab) -> Result<()> {
    let [from, to] = &pair(lab)?;
    let (sender, receiver) = (from.container.namespace(), to.container.namespace());

    let _listener = receiver.enter(|| Ok(TcpListener::bind((Ipv4Addr::UNSPECIFIED, 80))?))?;
    sh(receiver, "sysctl -w net.ipv4.icmp_echo_ignore_all=1")?;
    let trace = why(from, from, to, Some("tcp/80"))?;
    let is_named = |cause: &api::TraceCause| cause.message.contains("icmp_echo_ignore_all");
    ensure!(
        trace.delivered == Some(true) && trace.causes.iter().any(is_named),
        "{trace:?}"
    );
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
        return well(from, to);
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
    well(from, to)
}

pub(super) fn other_domain(lab: &mut Lab) -> Result<()> {
    let [member, new] = &on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    member.host.launch(&Launch::plain())?;
    member.host.ctl(&["dns-add", "10.0.5.7", "-h", "db"])?;
    let launch = |domain| Launch::plain().flag(&format!("--dns-domain={domain}"));
    new.host
        .launch(&launch("other.local").peer(member.host.address()?))?;
    status_names(&new.host, "db.weave.local")?;
    check_names(&new.host, &[], "dns_domain", "same --dns-domain")?;
    new.host.stop()?;
    new.host
        .launch(&launch("weave.local").peer(member.host.address()?))?;
    wait_until("the name resolves", PATIENCE, || {
        Ok(new.host.weavectl(&["dns-lookup", "db"])?.status.success())
    })?;
    recovers(&new.host)
}
