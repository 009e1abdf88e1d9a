//! Faults in containers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::TraceCauseKind as Cause;
use lab::backend;
use lab::judge::frames::Injector;
use lab::judge::ping::Ping;
use lab::site::Site;
use lab::topology::{Container, Lab};
use lab::wait::{PATIENCE, wait_until};
use link::KernelDrops;

use super::reports::{check_names, checks, eventually, pair, sh, well, why_names};
use super::steps::Pair;
use crate::upcalls::strangers;
use crate::why::why;

pub(super) fn all(lab: &mut Lab) -> Result<()> {
    let pair = Pair::create(lab)?;
    pair.survives("stale neighbor", stale_neighbor)?;
    pair.survives("interface gone", interface_gone)?;
    pair.survives("filters", filters)?;
    pair.survives("duplicate address", |sites| duplicate_address(lab, sites))?;
    pair.survives("duplicate MAC address", |sites| duplicate_mac(lab, sites))?;
    // A bridge has no upcalls.
    if backend::is_openvswitch() {
        pair.survives("upcall flood", upcall_flood)?;
    }
    Ok(())
}

fn stale_neighbor([from, to]: &[Site; 2]) -> Result<()> {
    let entry = format!("{} lladdr 02:00:00:00:00:99 dev ethwe", to.address);
    sh(
        from.container.namespace(),
        &format!("ip neighbor replace {entry}"),
    )?;
    why_names(from, to, Cause::StaleNeighbor, "02:00:00:00:00:99")?;
    sh(from.container.namespace(), &format!("ip neighbor delete {entry}"))
}

fn interface_gone([from, to]: &[Site; 2]) -> Result<()> {
    let port_down = "ip link set $(ip -o link | grep -o 'vethwepl[^@]*') down";
    let sender = from.container.namespace();
    let receiver = to.container.namespace();
    for (host, namespace, fault, text) in [
        (
            &from.host,
            sender,
            "ip link set ethwe down",
            "had its interface down",
        ),
        (
            &to.host,
            receiver,
            "ip link delete ethwe",
            "had lost its interface",
        ),
        (&from.host, from.host.namespace(), port_down, "on the host down"),
    ] {
        // Repairs stay in the report for minutes.
        let before = checks(host, &[])?;
        ensure!(
            !before.iter().any(|check| check.message.contains(text)),
            "before {fault}: {before:?}"
        );
        sh(namespace, fault)?;
        check_names(host, &[], "repair", text)?;
        well(from, to)?;
    }
    Ok(())
}

fn filters([from, to]: &[Site; 2]) -> Result<()> {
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
    eventually("why names the closed port", || {
        let causes = why(from, from, to, Some("tcp/81"))?.causes;
        ensure!(
            causes.iter().map(|cause| cause.kind).eq([Cause::PortClosed]),
            "{causes:?}"
        );
        Ok(())
    })
}

fn duplicate_address(lab: &mut Lab, [from, to]: &[Site; 2]) -> Result<()> {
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
    sh(from.container.namespace(), "ip neighbor flush all")
}

fn duplicate_mac(lab: &mut Lab, [from, to]: &[Site; 2]) -> Result<()> {
    let copy = lab.container("copy")?;
    from.host.attach(&copy, &["10.32.0.9/24"])?;
    let mac = to.host.attachments()?.first().context("no container")?.mac;
    sh(
        copy.namespace(),
        &format!(
            "ip link add twin link ethwe address {mac} up type macvlan; ip address add 10.8.0.1/24 dev twin"
        ),
    )?;
    let frames = copy
        .namespace()
        .start(&["ping", "-q", "-b", "-i", "0.01", "10.8.0.255"])?;
    why_names(from, to, Cause::DuplicateMac, &mac.to_string())?;
    check_names(&to.host, &[], "duplicate_mac", "on host1")?;
    drop(frames);
    from.host.ctl(&["detach", copy.namespace().name()])?;
    // The switches learn from its frames where the address is.
    to.witness(from).map(drop)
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
        // An unlimited storm would take the guest's only CPU from both daemons. This is 3,000 ARP requests a second.
        sh(
            container,
            "tc qdisc add dev cable root tbf rate 1mbit burst 4kb latency 1s",
        )?;
        // Without IPv6 and snooping, no multicast takes a share of that rate.
        container.sysctl("ipv6/conf/all/disable_ipv6", "1")?;
        sh(
            container,
            "ip link add loop up type bridge mcast_snooping 0
            ip link set cable up master loop
            ip link set ethwe master loop",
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

fn upcall_flood([from, _to]: &[Site; 2]) -> Result<()> {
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
    wait_until("check no longer blames a container", PATIENCE, is_over).map(drop)
}
