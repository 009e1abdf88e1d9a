//! Faults of a host: its kernel, disk, clock, and other programs.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::TraceCauseKind as Cause;
use lab::backend;
use lab::command::Background;
use lab::fault::clock::Clock;
use lab::fault::disk::SmallDisk;
use lab::requirement::Skip;
use lab::site::Site;
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use lab::weave::Launch;
use model::{Mac, MacBlock};
use nix::sys::signal::Signal;

use super::reports::{
    PATIENCE, check_names, check_passes, checks, eventually, pair, recovers, sh, status_names, well,
    why_names,
};
use super::steps::{Pair, step};
use super::{symptoms, underlay};
use crate::disk::full::weigh_down;
use crate::docker::one_host;
use crate::scenario::is_guest;
use crate::why::why;

pub(super) fn filters(lab: &mut Lab) -> Result<()> {
    let pair = Pair::create(lab)?;
    pair.survives("reverse path filter", underlay::reverse_path_filter)?;
    pair.survives("forward chains", forward_drop)
}

pub(super) fn alone(lab: &mut Lab) -> Result<()> {
    let host = &lab.host("host1")?;
    let disk = SmallDisk::mount(host)?;
    step("DNS port taken", || dns_port_taken(host))?;
    step("failed start", || symptoms::failed_start(lab, host))?;
    step("full disk", || full_disk(host, &disk))
}

pub(super) fn flows_changed(lab: &mut Lab) -> Result<()> {
    /// The stage that finds the destination for frames of this host's containers
    const FROM_CONTAINERS: &str = "recirc_id(0x1000000)";
    let [from, to] = &pair(lab)?;
    let host = from.host.namespace();
    // The next frame installs its flow again.
    sh(host, "ovs-dpctl del-flows")?;
    well(from, to)?;
    let mac = to.host.attachments()?.first().context("no container")?.mac;
    let block = format!(
        "{}/{}",
        MacBlock::around(mac).steering_address(),
        Mac::from_bits(MacBlock::MASK)
    );
    // weaved may restore the flow before the probe.
    wait_until("why names a flow to the wrong port", PATIENCE, || {
        let flows = host.output(&["ovs-dpctl", "-m", "--no-names", "dump-flows"])?;
        let flow = flows
            .lines()
            .find(|flow| flow.contains(FROM_CONTAINERS) && flow.contains(&format!("dst={block})")));
        let (key, _counters) = flow
            .and_then(|flow| flow.split_once(", packets:"))
            .with_context(|| flows.clone())?;
        // ovs-dpctl cannot parse the fields that it prints with an empty mask.
        let is_matched = |field: &&str| ["ufid:", "recirc_id("].iter().any(|name| field.contains(name));
        let destination = format!("in_port(0/0),eth(dst={block})");
        let key: Vec<&str> = key.split(',').filter(is_matched).chain([&*destination]).collect();
        host.output(&["ovs-dpctl", "mod-flow", &key.join(","), "0"])?;
        let causes = why(from, from, to, None)?.causes;
        Ok(causes.first().is_some_and(|cause| cause.kind == Cause::WrongFlow))
    })
    .map(drop)
}

fn forward_drop([from, to]: &[Site; 2]) -> Result<()> {
    let host = to.host.namespace();
    for program in ["iptables", "iptables-legacy"] {
        sh(host, &format!("{program} -P FORWARD DROP"))?;
        well(from, to).with_context(|| format!("weaved adds no rule to {program}"))?;
    }
    if backend::is_openvswitch() || !Path::new("/proc/sys/net/bridge").exists() {
        println!("frames of containers do not pass nftables on this kernel");
        return Ok(());
    }
    sh(
        host,
        "nft 'add table inet lab; add chain inet lab forward { type filter hook forward priority 0; policy drop; }'",
    )?;
    why_names(from, to, Cause::HostProblem, "inet lab forward")?;
    let remedy = "nft insert rule inet lab forward iifname weave accept";
    check_names(&to.host, &[], "forward", remedy)?;
    sh(host, remedy)?;
    eventually("check accepts the remedy", || {
        let after = checks(&to.host, &[])?;
        ensure!(
            after
                .iter()
                .any(|check| check.id == "forward" && !check.is_finding()),
            "{after:?}"
        );
        Ok(())
    })
}

pub(super) fn conntrack_full(lab: &mut Lab) -> Result<()> {
    ensure!(
        is_guest(),
        Skip("would change the limit of this machine; runs only in a guest".to_owned())
    );
    let [from, to] = &pair(lab)?;
    sh(
        from.host.namespace(),
        "iptables-legacy -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT",
    )?;
    let limit = "/proc/sys/net/netfilter/nf_conntrack_max";
    let before = fs::read_to_string(limit)?;
    fs::write(limit, "1")?;
    let named = check_names(&from.host, &[], "conntrack", "nf_conntrack_max");
    fs::write(limit, before)?;
    named.and_then(|()| well(from, to))
}

fn full_disk(host: &Host, disk: &SmallDisk) -> Result<()> {
    disk.fill()?;
    weigh_down(host, "connect")?;
    check_names(host, &[], "disk", "No space left on device")?;
    status_names(host, "No space left on device")
}

pub(super) fn docker_stopped(lab: &mut Lab) -> Result<()> {
    let mut docker = one_host(lab)?;
    let host = &docker.host().clone();
    for id in ["docker", "weave_docker", "docker_driver"] {
        check_passes(host, id)?;
    }
    docker.end_dockerd(Signal::SIGTERM)?;
    status_names(host, "systemctl start docker")?;
    check_names(host, &[], "docker", "not reachable")?;
    docker.start_dockerd()?;
    recovers(host)?;
    // Docker's own rules, at both of its starts, damage none of weaved.
    let repairs = host.status()?.latest_repairs;
    ensure!(repairs.is_empty(), "{repairs:?}");
    Ok(())
}

/// Launches weaved
fn dns_port_taken(host: &Host) -> Result<()> {
    let server = name_server(host, 6753)?;
    check_names(host, &[], "dns", "127.0.0.1:6753")?;
    let refused = host.try_launch(&Launch::plain())?.refused()?;
    ensure!(refused.contains("127.0.0.1:6753"), "{refused}");
    server.stop(Signal::SIGTERM)?;

    host.launch(&Launch::plain())?;
    let socket = host
        .namespace()
        .enter(|| Ok(std::net::UdpSocket::bind("0.0.0.0:53")?))?;
    host.ctl(&["expose", "10.32.0.9/24"])?;
    status_names(host, "10.32.0.9:53 is in use")?;
    drop(socket);
    recovers(host)?;
    host.ctl(&["hide"]).map(drop)
}

/// The scenario `clock-jump` sets the kernel's clock, which all hosts share
pub(super) fn clock_jump([from, to]: &[Site; 2]) -> Result<()> {
    let clock = Clock::create(&to.host)?;
    let launch = clock.under(&Launch::plain().peer(from.host.address()?));
    to.host.stop()?;
    to.host.launch(&launch)?;
    well(from, to)?;
    clock.set_ahead(Duration::from_secs((30 * 24 + 1) * 3600))?;
    check_names(&from.host, &[], "clock", "the clock of host2 differs by 30d")
}

/// Starts dnsmasq on the loopback address
pub(super) fn name_server(host: &Host, port: u16) -> Result<Background> {
    let line = format!(
        "exec dnsmasq --keep-in-foreground --conf-file=/dev/null --pid-file= --port={port} --bind-interfaces \
         --listen-address=127.0.0.1 --no-resolv --local=/#/ --user=root"
    );
    host.namespace().start(&["sh", "-c", &line])
}
