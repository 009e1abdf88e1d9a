//! `weavectl attach` and `detach` of running containers: DNS, and containers that are already connected.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Client, Docker};
use lab::topology::{Host, Lab};
use lab::wait::{Look, only_promises, promised, wait_for, wait_until};
use lab::weave::Launch;

use super::{AT_ONCE, PATIENCE, two_hosts, wait_name};
use crate::scenario::{Scenario, Timed};

pub(crate) const DOCKER_BY_HAND: Scenario = Scenario::new(
    "docker-by-hand",
    "weavectl attach and detach of running containers: names, restarts, unchanged settings",
    act,
)
.timed(Timed::InAll);

pub(crate) const BY_EVERY_WAY: Scenario = Scenario::new(
    "docker-each-way",
    "weavectl ps, attach, detach and dns-add accept containers regardless of how they were connected",
    by_every_way,
)
.timed(Timed::InAll);

/// Hold time of addresses of ended containers; on a busy machine, a restart takes a good part of it
const HOLD: Duration = Duration::from_secs(12);

/// A subnet outside the allocation range
const ADDED: &str = "10.2.7.1/24";
const ADDED_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 2, 7, 1);

fn act(lab: &mut Lab) -> Result<()> {
    let hold = format!("--ipalloc-hold={}s", HOLD.as_secs());
    let [docker1, docker2] = two_hosts(lab, &Launch::plain().flag(&hold))?;
    docker2.proxied().sleeper("far", &[])?;
    names(&docker1, &docker2).context("names")?;
    if !only_promises() {
        left_alone(&docker1).context("what is left alone")?;
    }
    again(&docker1, &docker2).context("a restart")?;
    if only_promises() {
        return Ok(());
    }
    refused(&docker1)
}

/// A container on Docker's bridge resolves others, and its own name resolves to its address on the network
fn names(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let (client, host) = (docker1.direct(), docker1.host());
    client.sleeper("c1", &["--hostname=own"])?;
    let files = || -> Result<[String; 2]> {
        let text = |path| client.exec("c1", &["cat", path]);
        Ok([text("/etc/resolv.conf")?, text("/etc/hosts")?])
    };
    let before = files()?;
    let address = attach(host, &["c1"])?;
    let mtu = |of: &Client, name, interface| {
        let file = format!("/sys/class/net/{interface}/mtu");
        of.exec(name, &["cat", &file])
    };
    let [attached_mtu, other_mtu] = [
        mtu(&client, "c1", "ethwe")?,
        mtu(&docker2.proxied(), "far", "ethwe0")?,
    ];
    ensure!(
        attached_mtu == other_mtu,
        "c1 has MTU {attached_mtu}, the other container {other_mtu}"
    );
    let routes = client.exec("c1", &["ip", "route"])?;
    ensure!(routes.contains("224.0.0.0/4 dev ethwe"), "in c1: {routes}");
    client.ping("c1", "far")?;
    client.ping("c1", "far.weave.local")?;
    wait_name(docker2.host(), "c1", &[address], AT_ONCE)?;
    docker2.proxied().ping("far", "c1")?;

    let added = attach(
        host,
        &["--rewrite-hosts", "--add-host=friend:10.32.0.200", ADDED, "c1"],
    )?;
    ensure!(added == ADDED_ADDRESS, "{added} was allocated");
    let own = client.exec("c1", &["hostname", "-i"])?;
    let is_on_the_network = |text: &str| {
        [address, ADDED_ADDRESS]
            .iter()
            .any(|item| item.to_string() == text)
    };
    ensure!(
        own.split_whitespace().all(is_on_the_network),
        "the own name stands for {own}"
    );
    let after = files()?;
    ensure!(
        after[1].contains("10.32.0.200\tfriend"),
        "/etc/hosts: {}",
        after[1]
    );
    // A repetition changes nothing.
    attach(
        host,
        &["--rewrite-hosts", "--add-host=friend:10.32.0.200", ADDED, "c1"],
    )?;
    ensure!(files()? == after, "{:?}, and the first time {after:?}", files()?);

    host.ctl(&["detach", ADDED, "c1"])?;
    let [resolv_conf, hosts] = files()?;
    ensure!(
        resolv_conf == after[0] && !hosts.contains("10.2.7.1") && hosts.contains(&address.to_string()),
        "after one address: {resolv_conf} {hosts}"
    );
    host.ctl(&["detach", "c1"])?;
    ensure!(files()? == before, "{:?}, and before all {before:?}", files()?);
    wait_name(docker2.host(), "c1", &[], AT_ONCE)?;
    client.remove(&["c1"])
}

/// Containers with their own DNS servers keep them
fn left_alone(docker1: &Docker) -> Result<()> {
    let (client, host) = (docker1.direct(), docker1.host());
    client.output(&["network", "create", "mine"])?;
    let own = host.files().join("own.conf");
    std::fs::write(&own, "nameserver 10.9.9.9\n")?;
    let mounted = format!("--volume={}:/etc/resolv.conf", own.display());
    struct Case<'a> {
        /// Options of docker run
        options: &'a [&'a str],
        /// Options of weavectl attach
        flags: &'a [&'a str],
        /// Required words of its warning
        warned: &'a str,
    }
    let cases = [
        Case {
            options: &["--dns=10.9.9.9"],
            flags: &[],
            warned: "",
        },
        Case {
            options: &[],
            flags: &["--without-dns"],
            warned: "",
        },
        Case {
            options: &["--net=mine"],
            flags: &[],
            warned: "",
        },
        Case {
            options: &["--net=none"],
            flags: &[],
            warned: "cannot reach the DNS server",
        },
        Case {
            options: &[&mounted],
            flags: &[],
            warned: "does not belong to Docker",
        },
    ];
    for Case {
        options,
        flags,
        warned,
    } in cases
    {
        client.sleeper("d1", options)?;
        let text = || client.exec("d1", &["cat", "/etc/resolv.conf"]);
        let before = text()?;
        let finished = host.weavectl(&[&["attach"], flags, &["d1"]].concat())?;
        let (status, told) = (finished.status, finished.to_string());
        ensure!(
            status.success() && told.contains(warned) && told.contains("warning") != warned.is_empty(),
            "with {options:?}, attach {flags:?} said {told}"
        );
        client.address("d1")?;
        let after = text()?;
        ensure!(
            after == before,
            "with {options:?} it was {before}, and is {after}"
        );
        client.remove(&["d1"])?;
    }
    client.output(&["network", "rm", "mine"]).map(drop)
}

/// Containers connected by the proxy, by Docker networks, and by several
fn by_every_way(lab: &mut Lab) -> Result<()> {
    let [docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    let (client, host) = (docker1.direct(), docker1.host());
    for (name, subnet) in [("e1", "10.32.8.0/24"), ("e2", "10.3.0.0/24")] {
        docker1.proxied().network(name, subnet)?;
    }
    client.network("e3", "10.4.0.0/24")?;
    let nothing: &[&str] = &[];
    for (what, by, options, others) in [
        ("the proxy", docker1.proxied(), nothing, nothing),
        ("the network weave", client.clone(), &["--net=weave"], nothing),
        ("weave's addresses", client.clone(), &["--net=e1"], nothing),
        ("addresses outside", client.clone(), &["--net=e2"], nothing),
        ("Docker's addresses", client.clone(), &["--net=e3"], nothing),
        // Docker refuses two networks if one contains the other.
        ("three networks", client.clone(), &["--net=e2"], &["weave", "e3"]),
        ("the proxy and a network", docker1.proxied(), nothing, &["e2"]),
    ] {
        by.sleeper("g1", options)?;
        for network in others {
            by.output(&["network", "connect", network, "g1"])?;
        }
        one_way(&client, host, &docker2).with_context(|| what.to_owned())?;
        client.remove(&["g1"])?;
        wait_until("nothing is left of it", promised(AT_ONCE), || {
            Ok(host.ctl(&["ps"])?.trim().is_empty())
        })?;
    }
    client.output(&["network", "rm", "e1", "e2", "e3"]).map(drop)
}

/// One container that is already on the network
fn one_way(client: &Client, host: &Host, docker2: &Docker) -> Result<()> {
    let before = all_of(client, "g1")?;
    is_listed(host, &before)?;
    let ours = |all: Vec<String>| all.iter().filter(|name| name.starts_with("ethwe")).count();
    let interfaces = ours(client.interfaces("g1")?);
    let added = attach(host, &[ADDED, "g1"])?;
    ensure!(added == ADDED_ADDRESS, "{added} was allocated");
    let all = all_of(client, "g1")?;
    ensure!(
        all.len() == before.len() + 1 && all.contains(&ADDED_ADDRESS),
        "g1 has {all:?}, and had {before:?}"
    );
    let after = ours(client.interfaces("g1")?);
    ensure!(after == interfaces, "{after} interfaces, and {interfaces} before");
    is_listed(host, &all)?;
    docker2
        .proxied()
        .sleeper("g2", &["--env=WEAVE_CIDR=10.2.7.2/24"])?;
    docker2.proxied().ping("g2", "10.2.7.1")?;
    docker2.proxied().remove(&["g2"])?;
    // A container with the same network namespace has the same addresses.
    client.sleeper("shared", &["--net=container:g1"])?;
    let listed = |name| -> Result<BTreeSet<String>> {
        let lines = host.ctl(&["ps", name])?;
        Ok(lines.lines().map(str::to_owned).collect())
    };
    let (own, shared) = (listed("g1")?, listed("shared")?);
    ensure!(own == shared, "weavectl ps g1: {own:?}; of shared: {shared:?}");
    host.ctl(&["dns-add", "g1", "-h", "other"])?;
    wait_name(docker2.host(), "other", &all, AT_ONCE)?;
    host.ctl(&["detach", ADDED, "shared"])?;
    client.remove(&["shared"])?;
    let left = all_of(client, "g1")?;
    ensure!(left == before, "g1 has {left:?}, and had {before:?}");
    is_listed(host, &before)?;
    wait_name(docker2.host(), "other", &before, AT_ONCE)?;
    host.ctl(&["dns-remove", "g1", "-h", "other"])?;
    wait_name(docker2.host(), "other", &[], AT_ONCE)?;
    host.ctl(&["detach", "g1"])?;
    let left = ours(client.interfaces("g1")?);
    ensure!(left == 0, "{left} interfaces are left");
    attach(host, &["g1"]).map(drop)
}

/// `weavectl ps` lists the container by name with these addresses
fn is_listed(host: &Host, addresses: &[Ipv4Addr]) -> Result<()> {
    wait_for("weavectl ps g1 has all addresses", PATIENCE, || {
        let finished = host.weavectl(&["ps", "g1"])?;
        let words = &finished.stdout;
        let has = |address: &Ipv4Addr| words.contains(&format!(" {address}/"));
        let count = words.matches('/').count();
        Ok(match addresses.iter().all(has) && count == addresses.len() {
            true => Look::Done(()),
            false => Look::NotYet(format!("{finished}, and it has {addresses:?}")),
        })
    })
    .map(drop)
}

/// Returns the addresses of all interfaces on the network, in order
fn all_of(client: &Client, container: &str) -> Result<Vec<Ipv4Addr>> {
    let line = "ip -o -4 address | awk '$2 ~ /^ethwe/ { print $4 }'";
    let told = client.exec(container, &["sh", "-c", line])?;
    let each = told.split_whitespace().filter_map(|text| text.split('/').next());
    let mut all: Vec<Ipv4Addr> = each
        .map(|text| text.parse().context("no address"))
        .collect::<Result<_>>()?;
    all.sort_unstable();
    Ok(all)
}

/// A container attached again after a restart keeps its address and name permanently
fn again(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let (client, host) = (docker1.direct(), docker1.host());
    client.sleeper("h1", &[])?;
    let address = attach(host, &["h1"])?;
    wait_name(docker2.host(), "h1", &[address], AT_ONCE)?;
    client.output(&["restart", "-t0", "h1"])?;
    wait_name(docker2.host(), "h1", &[], AT_ONCE)?;
    let begun = Instant::now();
    let after = attach(host, &["h1"])?;
    ensure!(after == address, "h1 has {after}, and had {address}");
    wait_name(docker2.host(), "h1", &[address], AT_ONCE)?;
    client.ping("h1", "far")?;
    if only_promises() {
        client.remove(&["h1"])?;
        return wait_name(docker2.host(), "h1", &[], AT_ONCE).map(drop);
    }
    // After the hold time of ended containers, this address is not released.
    wait_until(
        "nothing is kept any more",
        HOLD * 3,
        || Ok(begun.elapsed() > HOLD),
    )?;
    for number in 0..4 {
        let name = format!("h2-{number}");
        docker1.proxied().sleeper(&name, &[])?;
        let other = docker1.proxied().address(&name)?;
        ensure!(other != address, "{address} is h1's and {name}'s");
    }
    let entries = docker2.host().names()?;
    let of_h1 = entries.iter().filter(|entry| entry.address == address).count();
    ensure!(of_h1 == 1, "{address} has {of_h1} names: {entries:?}");
    client.remove(&["h1", "h2-0", "h2-1", "h2-2", "h2-3"])?;
    wait_name(docker2.host(), "h1", &[], AT_ONCE)?;
    Ok(())
}

fn refused(docker1: &Docker) -> Result<()> {
    let (client, host) = (docker1.direct(), docker1.host());
    client.sleeper("i1", &["--net=host"])?;
    client.sleeper("i2", &[])?;
    client.output(&["kill", "i2"])?;
    for (name, told) in [
        ("i1", "the host's network namespace"),
        ("i2", "is not running"),
        ("i3", "i3"),
    ] {
        let refused = host.weavectl(&["attach", name])?.refused()?;
        ensure!(
            refused.contains(told) && refused.lines().count() == 1,
            "{refused}"
        );
    }
    let beside = ["attach", "--add-host=db:10.32.0.1", "/proc/1/ns/net"];
    let refused = host.weavectl(&beside)?.refused()?;
    ensure!(refused.contains("--add-host"), "{refused}");
    client.remove(&["i1", "i2"])
}

/// Attaches a container and returns its address
fn attach(host: &Host, line: &[&str]) -> Result<Ipv4Addr> {
    host.ctl_address(&[&["attach"], line].concat())
}
