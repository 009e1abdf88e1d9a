//! `docker run` through weave-docker's socket: names, requested addresses, excluded containers.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Client, Docker, IMAGE, Release};
use lab::topology::{Container, Lab};
use lab::wait::{only_promises, promised, wait_until};
use lab::weave::Launch;

use super::{AT_ONCE, PATIENCE, two_hosts, wait_name};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-run",
    "docker run through weave-docker: names, WEAVE_CIDR, excluded networks, errors",
    act,
)
.timed(Timed::InAll);

fn act(lab: &mut Lab) -> Result<()> {
    let [docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    for program in docker1.host().docker().clients() {
        let clients = [&docker1, &docker2].map(|docker| docker.proxied().version(&program));
        by_name(&docker1, &docker2, &clients).with_context(|| format!("with {}", program.display()))?;
    }
    if !only_promises() {
        one_address(&docker1, &docker2)?;
    }
    several_addresses(&docker1, &docker2)?;
    none(&docker1, &docker2)?;
    if only_promises() {
        return Ok(());
    }
    left_alone(&docker1)?;
    refused(&docker1)
}

/// First steps
fn by_name(docker1: &Docker, docker2: &Docker, [client1, client2]: &[Client; 2]) -> Result<()> {
    client1.sleeper("a1", &[])?;
    let address = client1.address("a1")?;
    client2.output(&["run", "--rm", IMAGE, "ping", "-c1", "-W30", "a1"])?;
    client2.output(&[
        "run",
        "--rm",
        "--name",
        "a2",
        IMAGE,
        "ping",
        "-c1",
        "-W30",
        "a1.weave.local",
    ])?;
    for docker in [docker1, docker2] {
        wait_name(docker.host(), "a1", &[address], AT_ONCE)?;
        wait_name(docker.host(), "a2", &[], AT_ONCE)?;
    }
    // Docker and the kernel report the same address.
    let told = client1.inspect("a1")?;
    let told = &told["NetworkSettings"]["Networks"]["weave"]["IPAddress"];
    ensure!(
        told.as_str() == Some(&address.to_string()),
        "{told} by docker inspect, {address} in the container"
    );
    let routes = client1.exec("a1", &["ip", "route"])?;
    ensure!(
        routes.contains("224.0.0.0/4 dev ethwe0") && routes.contains("default via 172."),
        "the routes are {routes}"
    );
    wait_until("a1 has its interface under the usual name, too", PATIENCE, || {
        let links = client1.links("a1")?;
        Ok(links
            .iter()
            .any(|link| link["altnames"][0] == Container::INTERFACE))
    })?;
    let hosts = client1.exec("a1", &["cat", "/etc/hosts"])?;
    ensure!(hosts.contains(&address.to_string()), "/etc/hosts has {hosts}");
    client1.remove(&["a1"])?;
    for docker in [docker1, docker2] {
        wait_name(docker.host(), "a1", &[], AT_ONCE)?;
    }
    Ok(())
}

/// The network is ready before the container's program runs
fn one_address(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let asked = [
        "run",
        "--rm",
        "-e",
        "WEAVE_CIDR=10.2.1.9/24",
        IMAGE,
        "ip",
        "address",
    ];
    let printed = docker1.proxied().output(&asked)?;
    let interface = printed.lines().find(|line| line.contains(": ethwe0"));
    ensure!(
        printed.contains("inet 10.2.1.9/24") && interface.is_some_and(|line| line.contains("UP,LOWER_UP")),
        "a container's first program sees {printed}"
    );
    docker1
        .proxied()
        .sleeper("b1", &["-e", "WEAVE_CIDR=10.2.1.1/24"])?;
    docker2
        .proxied()
        .sleeper("b2", &["-e", "WEAVE_CIDR=10.2.1.2/24"])?;
    let has = docker2.proxied().addresses("b2")?;
    ensure!(has == [(Ipv4Addr::new(10, 2, 1, 2), 24)], "b2 has {has:?}");
    docker1.proxied().ping("b1", "10.2.1.2")?;
    docker2.proxied().ping("b2", "b1")?;
    docker1.proxied().remove(&["b1"])?;
    docker2.proxied().remove(&["b2"])
}

fn several_addresses(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let asked = "WEAVE_CIDR=10.2.1.1/24 net:10.32.2.0/24 ip:10.2.2.1/24";
    // The installed version starts the program without a check for a complete network.
    let program = match docker1.host().docker() {
        Release::Installed => {
            "timeout 60 sh -c 'until [ $(ip -o -4 address | grep -c ethwe0) = 3 ]; do sleep 0.1; done'; \
             ip -o -4 address"
        }
        Release::Newest => "ip -o -4 address",
    };
    let starts = if only_promises() { 0 } else { 5 };
    for _ in 0..starts {
        let line = ["run", "--rm", "-e", asked, IMAGE, "sh", "-c", program];
        let printed = docker1.proxied().output(&line)?;
        ensure!(
            printed.matches(": ethwe0").count() == 3,
            "a container's first program sees {printed}"
        );
    }
    docker1.proxied().sleeper("c1", &["-e", asked])?;
    let all = docker1.proxied().addresses("c1")?;
    ensure!(all.len() == 3, "c1 has {all:?}");
    for wanted in [[10, 2, 1, 1], [10, 2, 2, 1]].map(Ipv4Addr::from) {
        ensure!(all.contains(&(wanted, 24)), "c1 has {all:?}");
    }
    let chosen = all
        .iter()
        .find(|(address, _)| address.octets()[..3] == [10, 32, 2]);
    ensure!(chosen.is_some_and(|(_, length)| *length == 24), "c1 has {all:?}");
    for (near, far) in [("10.2.1.2/24", "10.2.1.1"), ("10.2.2.2/24", "10.2.2.1")] {
        let asked = format!("WEAVE_CIDR={near}");
        let line = ["run", "--rm", "-e", &asked, IMAGE, "ping", "-c1", "-W30", far];
        docker2.proxied().output(&line)?;
    }
    let names: Vec<Ipv4Addr> = all.iter().map(|(address, _)| *address).collect();
    wait_name(docker2.host(), "c1", &names, AT_ONCE)?;
    docker1.proxied().remove(&["c1"])
}

/// Not on the network, until attached manually
fn none(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let client = docker1.proxied();
    client.sleeper("d1", &["-e", "WEAVE_CIDR=none"])?;
    let interfaces = client.interfaces("d1")?;
    ensure!(interfaces == ["eth0"], "d1 has {interfaces:?}");
    docker1.host().ctl(&["attach", "d1"])?;
    let address = client.address("d1")?;
    let listed = docker1.host().ctl(&["ps"])?;
    ensure!(listed.contains(&address.to_string()), "weavectl ps: {listed}");
    docker2
        .proxied()
        .output(&["run", "--rm", IMAGE, "ping", "-c1", "-W30", &address.to_string()])?;
    docker1.host().ctl(&["detach", "d1"])?;
    wait_until("d1 is off the network", promised(AT_ONCE), || {
        Ok(client.interfaces("d1")? == ["eth0"])
    })?;
    client.remove(&["d1"])
}

/// Containers with the network of another container, or on a requested network
fn left_alone(docker1: &Docker) -> Result<()> {
    let client = docker1.proxied();
    client.sleeper("e1", &["--net=none"])?;
    let alone = client.interfaces("e1")?;
    ensure!(alone == ["ethwe0"], "--net=none has {alone:?}");
    client.sleeper("e2", &["--net=container:e1"])?;
    let shared = client.interfaces("e2")?;
    ensure!(shared == ["ethwe0"], "--net=container has {shared:?}");
    client.sleeper("e3", &["--net=host"])?;
    let of_the_host = client.interfaces("e3")?;
    ensure!(
        of_the_host.iter().any(|name| name == "docker0") && !of_the_host.iter().any(|name| name == "ethwe0"),
        "--net=host has {of_the_host:?}"
    );
    client.output(&["network", "create", "other"])?;
    client.sleeper("e4", &["--net=other"])?;
    let other = client.interfaces("e4")?;
    ensure!(other == ["eth0"], "--net=other has {other:?}");
    client.remove(&["e1", "e2", "e3", "e4"])
}

fn refused(docker1: &Docker) -> Result<()> {
    let client = docker1.proxied();
    for wrong in ["10.2.1.300/24", "10.2.1.1", "net:", "nonsense"] {
        let asked = format!("WEAVE_CIDR={wrong}");
        let line = ["run", "--name", "f1", "-e", &asked, IMAGE, "true"];
        let told = client.run(&line)?.refused()?;
        let first = told.lines().next().unwrap_or_default();
        ensure!(first.contains(wrong), "of {asked}: {told}");
    }
    let listed = client.output(&["ps", "-a", "-q", "--filter", "name=f1"])?;
    ensure!(
        listed.is_empty(),
        "a container is left of what was refused: {listed}"
    );
    // Docker's own errors are forwarded.
    let told = client.run(&["run", "no-such-image"])?.refused()?;
    ensure!(
        told.contains("no-such-image"),
        "of an image that is not there: {told}"
    );
    Ok(())
}
