//! Faults in containers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::TraceCauseKind as Cause;
use lab::judge::frames::Injector;
use lab::judge::ping::Ping;
use lab::topology::{Container, Lab};
use lab::wait::{PATIENCE, wait_until};
use link::KernelDrops;

use super::reports::{check_names, checks, pair, sh, well, why_names};
use crate::upcalls::strangers;
use crate::why::why;

pub(super) fn stale_neighbor(lab: &mut Lab) -> Result<()> {
    let [from, to] = &pair(lab)?;
    let entry = format!("{} lladdr 02:00:00:00:00:99 dev ethwe", to.address);
    sh(
        from.container.namespace(),
        &format!("ip neighbor replace {entry}"),
    )?;
    why_names(from, to, Cause::StaleNeighbor, "02:00:00:00:00:99")?;
    sh(from.container.namespace(), &format!("ip neighbor delete {entry}"))?;
    well(from, to)
}

pub(super) fn interface_gone(lab: &mut Lab) -> Result<()> {
    let [from, to] = &pair(lab)?;
    for (site, fault, text) in [
        (from, "ip link set ethwe down", "had its interface down"),
        (to, "ip link delete ethwe", "had lost its interface"),
    ] {
        sh(site.container.namespace(), fault)?;
        check_names(&site.host, &[], "repair", text)?;
        well(from, to)?;
    }
    Ok(())
}

pub(super) fn filters(lab: &mut Lab) -> Result<()> {
    let [from, to] = &pair(lab)?;
    let dropped = if KernelDrops::open().is_ok() {
        "NETFILTER_DROP"
    } else {
        "packet filter"
    };
    // Of two alternatives, one works in each kernel of the lab.
    for (site, fault, remedy, cause, text) in [
        (
            to,
            "sysctl -w net.ipv4.icmp_echo_ignore_all=1",
            "sysctl -w net.ipv4.icmp_echo_ignore_all=0",
            Cause::NoReply,
            "without a reply",
        ),
        (
            from,
            "ip rule add priority 1 prohibit",
            "ip rule delete priority 1",
            Cause::CannotSend,
            "cannot send",
        ),
        (
            to,
            "iptables-legacy -P INPUT DROP || iptables -P INPUT DROP",
            "iptables-legacy -P INPUT ACCEPT || iptables -P INPUT ACCEPT",
            Cause::NoReply,
            dropped,
        ),
        (
            from,
            "iptables -A INPUT -p icmp -j DROP || iptables-legacy -A INPUT -p icmp -j DROP",
            "iptables -F INPUT || iptables-legacy -F INPUT",
            Cause::ReplyLost,
            "-A INPUT -p icmp -j DROP",
        ),
    ] {
        sh(site.container.namespace(), fault)?;
        why_names(from, to, cause, text)?;
        sh(site.container.namespace(), remedy)?;
        well(from, to)?;
    }
    let causes = why(from, from, to, Some("tcp/81"))?.causes;
    ensure!(
        causes.iter().map(|cause| cause.kind).eq([Cause::PortClosed]),
        "{causes:?}"
    );
    Ok(())
}

pub(super) fn duplicate_address(lab: &mut Lab) -> Result<()> {
    let [from, to] = &pair(lab)?;
    let third = lab.container("third")?;
    from.host.attach(&third, &["10.7.0.1/24"])?;
    sh(
        third.namespace(),
        &format!("ip address add {} dev ethwe", to.cidr()),
    )?;
    why_names(from, to, Cause::DuplicateAddress, "a second interface")?;
    to.host.attach(&to.container, &["10.7.0.1/24"])?;
    check_names(&from.host, &[], "duplicate_address", "10.7.0.1")?;
    from.host.ctl(&["detach", third.namespace().name()])?;
    sh(from.container.namespace(), "ip neighbor flush all")?;
    well(from, to)
}

pub(super) fn duplicate_mac(lab: &mut Lab) -> Result<()> {
    let [from, to] = &pair(lab)?;
    let third = lab.container("third")?;
    from.host.attach(&third, &["10.32.0.9/24"])?;
    let mac = to.host.attachments()?.first().context("no container")?.mac;
    sh(
        third.namespace(),
        &format!(
            "ip link add twin link ethwe address {mac} up type macvlan; ip address add 10.7.0.1/24 dev twin"
        ),
    )?;
    let _frames = third
        .namespace()
        .start(&["ping", "-q", "-b", "-i", "0.01", "10.7.0.255"])?;
    why_names(from, to, Cause::DuplicateMac, &mac.to_string())?;
    check_names(&to.host, &[], "duplicate_mac", "on host1")
}

/// A cable between two containers that forward frames
pub(super) fn second_bridge(lab: &mut Lab) -> Result<()> {
    let [from, to] = &pair(lab)?;
    let [one, other] = [from, to].map(|site| site.container.namespace());
    sh(
        one,
        &format!(
            "ip link add cable type veth peer name cable netns {}",
            other.name()
        ),
    )?;
    for container in [one, other] {
        sh(
            container,
            "ip link add loop up type bridge; ip link set cable up master loop; ip link set ethwe master loop",
        )?;
    }
    // The next packet needs a broadcast.
    sh(one, "ip neighbor flush all")?;
    let ping = Ping::to(to.address).start(one)?;
    check_names(&from.host, &[], "loop", "may form a loop")?;
    drop(ping);
    sh(one, "ip link delete cable; ip link delete loop")?;
    sh(other, "ip link delete loop")?;
    well(from, to)
}

pub(super) fn upcall_flood(lab: &mut Lab) -> Result<()> {
    let [from, to] = &pair(lab)?;
    let injector = Injector::open(from.container.namespace(), Container::INTERFACE)?;
    let is_named = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let bursts = (0..).map(|burst| burst * 100..(burst + 1) * 100);
            for burst in bursts.take_while(|_burst| !is_named.load(Ordering::Relaxed)) {
                strangers(&injector, burst).ok();
                std::thread::sleep(Duration::from_millis(50));
            }
        });
        let named = check_names(&from.host, &[], "upcalls", "very many MAC addresses");
        is_named.store(true, Ordering::Relaxed);
        named
    })?;
    let is_over = || {
        let checks = checks(&from.host, &[])?;
        Ok(checks
            .iter()
            .any(|check| check.id == "upcalls" && !check.is_finding()))
    };
    wait_until("check no longer blames a container", PATIENCE, is_over)?;
    well(from, to)
}
