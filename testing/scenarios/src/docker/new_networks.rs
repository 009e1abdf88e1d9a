//! The check of a new network, its options, and a network that appears around older containers.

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
    "a network that would do harm is refused, its MTU holds, and older containers in its subnet stay on theirs",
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
        let mtu = docker
            .direct()
            .exec(name, &["cat", "/sys/class/net/ethwe0/mtu"])?;
        ensure!(mtu.trim() == "1300", "{name} has the MTU {mtu}");
    }
    docker2
        .direct()
        .exec("small", &["ping", "-c1", "-W30", "-s3000", "far"])?;
    let exposed = docker1.host().ctl(&["expose", "net:narrow"])?;
    docker1
        .host()
        .ctl(&["run", "net:narrow", "--rm", IMAGE, "ping", "-c1", "-W30", "small"])?;
    docker2.direct().ping("small", exposed.trim())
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
