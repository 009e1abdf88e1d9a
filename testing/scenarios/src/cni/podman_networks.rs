//! Networks of podman: apart from each other, gone with their removal, and usable while weaved starts.

use anyhow::{Result, ensure};
use lab::docker::Docker;
use lab::ipv6::PREFIX_FLAG;
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{Look, wait_for, wait_until};
use lab::weave::Launch;

use super::PATIENCE;
use super::callers::{install_podman, tree};
use crate::apart::only_neighbor_hears;
use crate::ipv6::wait_output;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "podman-networks",
    "two networks of podman share neither names nor packets, also after a restart of weaved, for which a start waits",
    act,
)
.on(Kernel::AnyInAll);

pub(crate) const IPV6: Scenario = Scenario::new(
    "podman-ipv6",
    "containers of podman have IPv6 with names and published ports, and their networks stay apart",
    ipv6,
)
.on(Kernel::AnyInAll);

const SERVER: &str = "--cap-add NET_RAW --rootfs /run/root /busybox httpd -f -h /etc";

fn act(lab: &mut Lab) -> Result<()> {
    let (host, _with_own_mounts) = host_with_podman(lab, &Launch::plain())?;
    for network in ["prod", "stage"] {
        host.sh(&format!("podman network create -d weave -o mtu=1300 {network}"))?;
        host.sh(&format!(
            "podman run -d --name {network}-db --network {network} --network-alias db {SERVER}"
        ))?;
    }
    host.sh(&format!("podman run -d --name plain --network weave {SERVER}"))?;

    host.kill_weaved()?;
    let script =
        format!("INVOCATION_ID=1 podman run -d --name prod-app --network prod {SERVER} >/run/late 2>&1 &");
    host.sh(&script)?;
    wait_until("the plugin waits", PATIENCE, || {
        Ok(host.shell("pgrep -f 'weave[ ]setup'")?.status.success())
    })?;
    host.launch(&Launch::plain())?;
    wait_for("the container starts", PATIENCE, || {
        host.sh("podman exec prod-app /busybox true").map(Look::Done)
    })?;
    are_apart(&host)?;
    names_follow_renames(&host)?;

    let create = |options: &str| host.shell(&format!("podman network create -d weave {options} other"));
    let refused =
        create("--subnet $(podman network inspect -f '{{(index .Subnets 0).Subnet}}' prod)")?.refused()?;
    ensure!(refused.contains("of the network prod"), "{refused}");
    for (options, cause) in [
        ("--subnet 10.32.0.0/24", "holds containers of another network"),
        ("-o encrypted=true", "no password"),
    ] {
        let refused = create(options)?.refused()?;
        ensure!(refused.contains(cause), "{refused}");
    }
    let mtu = host.sh("podman exec prod-app /busybox cat /sys/class/net/eth0/mtu")?;
    ensure!(mtu.trim() == "1300", "the MTU is {mtu}");
    let created =
        create("--subnet 10.99.0.0/24 --gateway 10.99.0.1 --ip-range 10.99.0.0/25 --dns 192.0.2.1 -o x=1")?;
    ensure!(
        created.status.success() && created.stderr.matches(" is ignored").count() == 4,
        "{created}"
    );

    let addresses = || anyhow::Ok(host.sh("ip -o -4 address show dev weave")?.lines().count());
    ensure!(addresses()? == 3, "the host is not the gateway of three networks");
    host.sh("podman rm --force --time 0 stage-db; podman network rm stage")?;
    wait_until("the host has left the network", PATIENCE, || {
        Ok(addresses()? == 2 && host.ctl(&["network", "inspect", "stage"])?.contains(" removed "))
    })?;
    // The gateway of the default subnet is none of those of the networks inside it.
    host.sh("podman network connect weave prod-app; podman network disconnect prod prod-app")?;
    host.sh("podman rm --force --time 0 prod-db; podman network rm prod")?;
    wait_until(
        "the host has left the network",
        PATIENCE,
        || Ok(addresses()? == 1),
    )?;
    let routes = host.sh("podman exec prod-app /busybox ip route")?;
    ensure!(routes.contains("default via"), "{routes}");
    host.sh("podman exec plain /busybox ping -c1 -W10 prod-app")?;
    host.sh("podman exec prod-app /busybox ping -c1 -W10 plain")?;
    host.sh("podman rm --force --time 0 --all").map(drop)
}

fn names_follow_renames(host: &Host) -> Result<()> {
    let resolves = |name: &str| {
        let line = format!("podman exec prod-app /busybox nslookup -type=a {name}.weave.local");
        anyhow::Ok(host.shell(&line)?.status.success())
    };
    for (former, name, is_weaved_away) in [("prod-db", "main-db", true), ("main-db", "prod-db", false)] {
        if is_weaved_away {
            host.kill_weaved()?;
        }
        host.sh(&format!("podman rename {former} {name}"))?;
        if is_weaved_away {
            host.launch(&Launch::plain())?;
        }
        wait_until(
            &format!("{name} replaces {former}, and the alias stays"),
            PATIENCE,
            || Ok(resolves(name)? && !resolves(former)? && resolves("db")?),
        )?;
    }
    Ok(())
}

fn are_apart(host: &Host) -> Result<()> {
    let address = |name: &str| anyhow::Ok(host.ctl(&["dns-lookup", name])?.trim().to_owned());
    let found = host.sh("podman exec prod-app /busybox nslookup -type=a db.weave.local")?;
    let has = |address: &str| found.lines().any(|line| line == format!("Address: {address}"));
    ensure!(
        has(&address("prod-db")?) && !has(&address("stage-db")?),
        "{found}"
    );
    for (from, to, passes) in [
        ("prod-app", "prod-db", true),
        ("prod-app", "stage-db", false),
        ("prod-app", "plain", false),
        ("plain", "prod-db", false),
    ] {
        let seconds = if passes { 10 } else { 1 };
        let ping = host.shell(&format!(
            "podman exec {from} /busybox ping -c1 -W{seconds} {}",
            address(to)?
        ))?;
        ensure!(
            ping.stdout.contains("1 packets transmitted") && ping.status.success() == passes,
            "{from} to {to}: {ping}"
        );
    }
    let [app, db, stage, plain] = ["prod-app", "prod-db", "stage-db", "plain"].map(|container| {
        move |command: &str| {
            Ok(host
                .shell(&format!("podman exec {container} /busybox {command}"))?
                .stdout)
        }
    });
    only_neighbor_hears(&app, &[], &db, &[&stage, &plain])?;
    only_neighbor_hears(&plain, &[&address("prod-db")?], &plain, &[&db, &stage])
}

fn host_with_podman(lab: &mut Lab, launch: &Launch) -> Result<(Host, Docker)> {
    let tree = tree()?;
    let host = lab.host("host1")?;
    let [docker] = Docker::boot([&host])?;
    host.launch(launch)?;
    install_podman(&host, &tree)?;
    host.sh(&format!(
        "mkdir -p /run/weave; ln -s {} /run/weave/weaved.sock",
        host.socket().display()
    ))?;
    // Docker's policy would drop what the host routes.
    host.sh("iptables -P FORWARD ACCEPT")?;
    Ok((host, docker))
}

fn ipv6(lab: &mut Lab) -> Result<()> {
    let (host, _with_own_mounts) = host_with_podman(lab, &Launch::plain().flag(PREFIX_FLAG))?;
    host.sh(
        "podman network create -d weave --ipv6 --subnet 10.40.1.0/24 shop; ip address add fd99::1 dev lo",
    )?;
    host.sh(&format!(
        "podman run -d --name db --network shop --ip 10.40.1.9 -p 8080:80 {SERVER}"
    ))?;
    wait_output("fd00:77::a28:109", || {
        host.sh("podman inspect db --format '{{.NetworkSettings.Networks.shop.GlobalIPv6Address}}'")
    })?;
    let run = |network: &str, line: &str| {
        host.shell(&format!(
            "podman run --rm --network {network} --cap-add NET_RAW --rootfs /run/root /busybox {line}"
        ))
    };
    run("shop", "ping -6 -c1 -W20 db")?.ok()?;
    for address in ["[fd99::1]", "172.17.0.1"] {
        run("weave", &format!("wget -q -O- http://{address}:8080/hostname"))?.ok()?;
    }
    let ping = run("weave", "ping -6 -c1 -W2 fd00:77::a28:109")?;
    ensure!(ping.stdout.contains("0 packets received"), "{ping}");
    Ok(())
}
