//! The check of a new network, its options, and a network that appears around older containers.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use api::catalog;
use lab::docker::{Docker, IMAGE};
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::Launch;
use nix::sys::signal::Signal;

use super::projects::resolves;
use super::{PATIENCE, address_on, two_hosts, wait_name, wait_running};
use crate::faults::reports::has_code;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-new-networks",
    "a network that would do harm is refused, its options hold, and older containers in its subnet stay on theirs",
    act,
).on(Kernel::AnyInAll);

/// The subnet around the container `older` of the shared network
const AROUND: &str = "10.32.5.0/24";

fn act(lab: &mut Lab) -> Result<()> {
    let [docker1, mut docker2] = two_hosts(lab, &Launch::plain())?;
    docker1
        .proxied()
        .sleeper("older", &["--env=WEAVE_CIDR=10.32.5.77/12"])?;
    docker2.proxied().sleeper("client", &[])?;
    let lan = ipnetwork::IpNetwork::new(docker1.host().address()?.into(), 24)?.network();
    for (options, cause) in [
        ("--subnet=172.18.0.0/16", "docker_gwbridge"),
        (&format!("--subnet={AROUND}"), "(10.32.5.77/12) on host1"),
        (&format!("--subnet={lan}/24"), "holds the address"),
        ("--subnet=10.0.0.0/8", "holds the range"),
        ("--opt=encrypted", "no password"),
    ] {
        for client in [docker2.proxied(), docker2.direct()] {
            let refused = client
                .run(&[
                    "network",
                    "create",
                    "-d=weave",
                    "--ipam-driver=weave",
                    options,
                    "bad",
                ])?
                .refused()?;
            ensure!(refused.contains(cause), "{options}: {refused}");
        }
    }
    // The network of an unrelated device only causes a warning.
    docker2
        .host()
        .sh("ip link add other type bridge && ip address add 192.168.77.1/24 dev other")?;
    docker2.proxied().network("beside", "192.168.76.0/22")?;
    checked_at_first_start(&docker1, &mut docker2)?;
    options_hold(&docker1, &mut docker2)?;
    ports_stay_on_loopback(&docker2)?;
    outsider_stays_on_its_network(&docker1, &docker2)
}

fn checked_at_first_start(docker1: &Docker, docker2: &mut Docker) -> Result<()> {
    docker2.host().stop()?;
    docker2.proxied().network("late", AROUND)?;
    docker2.end_agent(Signal::SIGTERM)?;
    docker2
        .host()
        .launch(&Launch::plain().peer(docker1.host().address()?))?;
    wait_name(docker2.host(), "older", &[[10, 32, 5, 77].into()], PATIENCE)?;
    docker2.start_agent(&[])?;
    let refused = docker2
        .proxied()
        .run(&["run", "--rm", "--net=late", IMAGE, "true"])?
        .refused()?;
    ensure!(
        refused.contains("holds containers of another network"),
        "{refused}"
    );
    docker2.direct().ping("client", "older")?;
    docker2.direct().output(&["network", "rm", "late"]).map(drop)
}

fn options_hold(docker1: &Docker, docker2: &mut Docker) -> Result<()> {
    let create = "$docker network create -d weave -o com.docker.network.driver.mtu=1300 -o unknown=1";
    docker2.proxied().script(&format!("{create} narrow"))?.ok()?;
    docker2
        .proxied()
        .sleeper("small", &["--net=narrow", "--restart=always", "--stop-timeout=0"])?;
    // A known network only gets a warning.
    docker1
        .proxied()
        .script(&format!("{create} -o encrypted narrow"))?
        .ok()?;
    has_code(docker1.host(), catalog::NETWORK_NOT_ENCRYPTED, "no password")?;
    docker1.proxied().sleeper("far", &["--net=narrow"])?;
    docker2.direct().remove(&["client"])?;
    docker2.end_dockerd(Signal::SIGTERM)?;
    docker2.end_agent(Signal::SIGTERM)?;
    docker2.start_both()?;
    wait_running(docker2, &["small"])?;
    for (docker, name) in [(docker1, "far"), (&*docker2, "small")] {
        wait_until(
            &format!("both interfaces of {name} have the MTU"),
            PATIENCE,
            || {
                let mtus = docker
                    .direct()
                    .exec(name, &["sh", "-c", "cat /sys/class/net/eth*/mtu"])?;
                Ok(mtus.split_whitespace().eq(["1300", "1300"]))
            },
        )?;
        let of_bridge = docker.sh("ip link show docker_gwbridge")?;
        ensure!(of_bridge.contains("mtu 1500"), "{of_bridge}");
    }
    let run = docker1
        .proxied()
        .run(&["run", "--rm", "--net=narrow", IMAGE, "true"])?;
    ensure!(run.to_string().contains("\"unknown\" is ignored"), "{run}");
    has_code(docker2.host(), catalog::SETTING_IGNORED, "\"unknown\" is ignored")?;
    docker2
        .direct()
        .exec("small", &["ping", "-c1", "-W30", "-s3000", "far"])?;
    let exposed = docker1.host().ctl(&["expose", "net:narrow"])?;
    docker1
        .host()
        .ctl(&["run", "net:narrow", "--rm", IMAGE, "ping", "-c1", "-W30", "small"])?;
    docker2.direct().ping("small", exposed.trim())
}

fn ports_stay_on_loopback(docker: &Docker) -> Result<()> {
    let options = "-o com.docker.network.bridge.host_binding_ipv4=127.0.0.1 -o com.docker.network.container_iface_prefix=net";
    docker
        .proxied()
        .script(&format!("$docker network create -d weave {options} private"))?
        .ok()?;
    let start = |port: &str| {
        docker.direct().run(&[
            "run",
            "--detach",
            "--net=private",
            "--publish",
            port,
            IMAGE,
            "top",
        ])
    };
    let refused = start("8081:80")?.refused()?;
    ensure!(refused.contains("as in 127.0.0.1:8080:80"), "{refused}");
    start("127.0.0.1:8081:80")?.ok()?;
    docker
        .proxied()
        .sleeper("admin", &["--net=private", "--publish=8082:80"])?;
    let listening = docker.sh("ss --no-header --listening --tcp --numeric 'sport = 8081 or sport = 8082'")?;
    let addresses = BTreeSet::from_iter(
        listening
            .lines()
            .filter_map(|line| line.split_whitespace().nth(3)),
    );
    ensure!(
        addresses == ["127.0.0.1:8081", "127.0.0.1:8082"].into(),
        "{listening}"
    );
    let with_name = "--net=name=private,driver-opt=com.docker.network.endpoint.ifname=lan0";
    docker.direct().sleeper("named", &[with_name])?;
    for (container, interface) in [("admin", "net0"), ("named", "lan0")] {
        wait_until(&format!("{container} has {interface}"), PATIENCE, || {
            let interfaces = docker.direct().interfaces(container)?;
            Ok(interfaces.iter().any(|name| name == interface))
        })?;
    }
    Ok(())
}

/// A container in the very subnet turns the refusal into a warning, as a partition would prevent it
fn outsider_stays_on_its_network(docker1: &Docker, docker2: &Docker) -> Result<()> {
    docker2.proxied().sleeper("client", &[])?;
    docker2
        .proxied()
        .sleeper("member", &[&format!("--env=WEAVE_CIDR=net:{AROUND}")])?;
    docker2.proxied().network("around", AROUND)?;
    docker2.proxied().sleeper("db", &["--net=around"])?;
    resolves(docker2, "db", "older", &[])?;
    resolves(docker2, "client", "older", &[[10, 32, 5, 77].into()])?;
    docker2.direct().ping("client", "older")?;
    docker2.direct().ping("member", "db")?;
    let database = address_on(docker2, "db", "around")?.to_string();
    let is_kept_out = || {
        Ok(docker1
            .direct()
            .run(&["exec", "older", "ping", "-c1", "-W2", &database])?
            .stdout
            .contains("100% packet loss"))
    };
    wait_until("the older container is kept out", PATIENCE, is_kept_out).map(drop)
}
