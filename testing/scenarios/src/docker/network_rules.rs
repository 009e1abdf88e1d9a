//! The identity of networks: refusals, options, names from the first instruction, and a partition.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Docker, IMAGE};
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::{Look, wait_for, wait_until};
use lab::weave::{Launch, MEETING, usual_path};

use super::{PATIENCE, address_on, operate, two_hosts, wait_name};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-network-rules",
    "a name has one subnet and a subnet one name; options hold on all hosts; a partition is reported and cured",
    act,
)
.on(Kernel::AnyInAll);

fn act(lab: &mut Lab) -> Result<()> {
    let [docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    options_hold(&docker1, &docker2)?;
    for (line, cause) in [
        (
            "--subnet 10.32.0.0/23 other",
            "overlaps 10.32.0.0/24 of the network low",
        ),
        ("--subnet 10.32.9.0/24 only-there", "has 10.32.8.0/24 on host1"),
        ("--internal only-there", "is not internal on host1"),
        (
            "--ipv6 --subnet fd00::/112 six",
            "overlaps fd00::/64 of the network only-there",
        ),
    ] {
        let refused = create(&docker2, line)?.refused()?;
        ensure!(refused.contains(cause), "{line}: {refused}");
    }
    names_come_first(&docker1, &docker2)?;
    subnet_outlasts_removal(&docker1, &docker2)?;
    partition_is_cured(&docker1, &docker2)
}

fn create(docker: &Docker, line: &str) -> Result<lab::command::Finished> {
    docker
        .proxied()
        .script(&format!("$docker network create -d weave {line}"))
}

fn wait_listed(docker: &Docker, network: &str, state: &str) -> Result<()> {
    let look = || {
        let listed = docker.host().ctl(&["network", "ls"])?;
        let is_it =
            |line: &str| line.starts_with(&format!("{network} ")) && line.contains(&format!(" {state} "));
        ensure!(listed.lines().any(is_it), "{listed}");
        Ok(Look::Done(()))
    };
    wait_for(&format!("{network} is {state}"), PATIENCE, look).map(drop)
}

/// No container gets the gateway or an auxiliary address, inside the range and outside it
fn options_hold(docker1: &Docker, docker2: &Docker) -> Result<()> {
    create(
        docker1,
        "--subnet 10.32.8.0/24 --ipv6 --subnet fd00::/64 only-there",
    )?
    .ok()?;
    for (network, [a, b, c]) in [("low", [10, 32, 0]), ("far", [10, 3, 0])] {
        let start = format!("{a}.{b}.{c}");
        let line = format!(
            "--subnet {start}.0/24 --ip-range {start}.0/29 --gateway {start}.1 --aux-address a={start}.2 --aux-address b={start}.4 --aux-address c={start}.6 {network}"
        );
        let mut given = Vec::new();
        for (number, docker) in [docker1, docker2].into_iter().enumerate() {
            create(docker, &line)?.ok()?;
            let name = format!("{network}{number}");
            docker.proxied().sleeper(&name, &["--net", network])?;
            let address = address_on(docker, &name, network)?;
            wait_name(docker2.host(), &name, &[address], PATIENCE)?;
            given.push(address);
        }
        given.sort_unstable();
        ensure!(
            given == [3, 5].map(|d| Ipv4Addr::new(a, b, c, d)),
            "{network} has given {given:?}"
        );
    }
    wait_listed(docker2, "only-there", "ok")
}

fn names_come_first(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let dns = docker1.host().ctl(&["dns-args"])?;
    for number in 0..3 {
        let alias = format!("first{number}");
        let run = format!(
            "$docker run --rm --net only-there --network-alias {alias} {} {IMAGE}",
            dns.trim()
        );
        docker1
            .proxied()
            .script(&format!("{run} nslookup -type=a {alias}.weave.local"))?
            .ok()?;
    }
    docker1
        .proxied()
        .sleeper("named", &["--net=only-there", "--hostname=pg1"])?;
    wait_name(
        docker2.host(),
        "pg1",
        &[address_on(docker1, "named", "only-there")?],
        PATIENCE,
    )
    .map(drop)
}

/// The lowest addresses of the range stay free after their network is removed, until `network rm`
fn subnet_outlasts_removal(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let refused = operate(docker1, "weavectl network rm low")?.refused()?;
    ensure!(refused.contains("docker network rm low"), "{refused}");
    for (number, docker) in [docker1, docker2].into_iter().enumerate() {
        docker
            .direct()
            .script(&format!("$docker rm -f low{number}; $docker network rm low"))?
            .ok()?;
    }
    for docker in [docker1, docker2] {
        wait_listed(docker, "low", "removed")?;
        docker.proxied().sleeper("ordinary", &[])?;
        let address = docker.direct().address("ordinary")?;
        ensure!(
            address.octets()[..3] != [10, 32, 0],
            "an ordinary container has {address}"
        );
    }
    docker2.host().ctl(&["network", "rm", "low"])?;
    wait_until("no host keeps the subnet", PATIENCE, || {
        Ok(!docker1.host().ctl(&["network", "ls"])?.contains("low"))
    })
    .map(drop)
}

fn partition_is_cured(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let (host1, host2) = (docker1.host(), docker2.host());
    let peer = host1.address()?;
    host2.sh(&format!("ip route add blackhole {peer}"))?;
    for host in [host1, host2] {
        wait_until("the other host is unreachable", MEETING, || {
            Ok(host.ctl(&["status", "ipam"])?.contains("unreachable"))
        })?;
    }
    for (number, docker) in [docker1, docker2].into_iter().enumerate() {
        create(docker, "split")?.ok()?;
        docker
            .proxied()
            .sleeper(&format!("split{number}"), &["--net=split"])
            .context("in the partition")?;
    }
    host2.sh(&format!("ip route del blackhole {peer}"))?;
    host2.wait_path(host1, usual_path(), MEETING)?;
    for docker in [docker1, docker2] {
        wait_listed(docker, "split", "conflict")?;
        let status = operate(docker, "weavectl status --check")?;
        ensure!(
            !status.status.success() && status.to_string().contains("then create it again"),
            "{status}"
        );
    }
    docker2
        .direct()
        .script("$docker rm -f split1; $docker network rm split")?
        .ok()?;
    create(docker2, "split")?.ok()?;
    docker2.proxied().sleeper("split1", &["--net=split"])?;
    docker2
        .direct()
        .ping("split1", &address_on(docker1, "split0", "split")?.to_string())?;
    for docker in [docker1, docker2] {
        wait_for("the status is ok", PATIENCE, || {
            operate(docker, "weavectl status --check")?.ok().map(Look::Done)
        })?;
    }
    Ok(())
}
