//! A container, weaved, weave-docker and Docker restart: the container keeps its address and name.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Docker, IMAGE};
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING, usual_path};
use nix::sys::signal::Signal;
use serde_json::Value;

use super::{AT_ONCE, PATIENCE, two_hosts, wait_name};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-restarts",
    "containers, weaved, weave-docker and Docker restart: same address, same name",
    act,
)
.timed(Timed::InAll);

fn act(lab: &mut Lab) -> Result<()> {
    let [mut docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    docker1
        .proxied()
        .sleeper("a1", &["--restart=always", "--stop-timeout=1"])?;
    docker2.proxied().sleeper("a2", &[])?;
    let address = docker1.proxied().address("a1")?;
    is_there(&docker1, &docker2, address).context("before anything")?;

    docker1.proxied().output(&["restart", "-t0", "a1"])?;
    is_there(&docker1, &docker2, address).context("docker restart by the proxy")?;
    docker1.direct().output(&["restart", "-t0", "a1"])?;
    is_there(&docker1, &docker2, address).context("docker restart")?;

    // Docker restarts it automatically.
    let pid = docker1.direct().kill_process("a1")?;
    wait_until("a1 runs again", PATIENCE, || {
        Ok(docker1.direct().pid("a1")? != pid)
    })?;
    is_there(&docker1, &docker2, address).context("its process was killed")?;

    for end in [Host::stop, Host::kill_weaved] {
        end(docker1.host())?;
        let peer = docker2.host().address()?;
        docker1.host().launch(&Launch::plain().peer(peer))?;
        docker1.host().wait_path(docker2.host(), usual_path(), MEETING)?;
        is_there(&docker1, &docker2, address).context("weaved was ended")?;
    }

    for signal in [Signal::SIGTERM, Signal::SIGKILL] {
        docker1.end_agent(signal)?;
        docker1.start_agent(&[])?;
        is_there(&docker1, &docker2, address).context("weave-docker was ended")?;
        docker1.proxied().output(&["restart", "-t0", "a1"])?;
        is_there(&docker1, &docker2, address).context("docker restart, by a new weave-docker")?;
    }

    for signal in [Signal::SIGTERM, Signal::SIGKILL] {
        docker1.end_dockerd(signal)?;
        docker1.start_dockerd()?;
        wait_until("a1 runs again", PATIENCE, || {
            docker1.direct().pid("a1").map(|_| true)
        })?;
        is_there(&docker1, &docker2, address).context("Docker was ended")?;
    }

    // `docker system prune` removes networks without running containers.
    docker1.proxied().output(&["stop", "-t0", "a1"])?;
    let settings = with_settings(&docker1)?;
    docker1.direct().output(&["network", "prune", "--force"])?;
    wait_until("the network is created again, and a1 starts", PATIENCE, || {
        Ok(docker1.direct().run(&["start", "a1"])?.status.success())
    })?;
    is_there(&docker1, &docker2, address).context("its network was pruned")?;
    wait_until("a3 starts", PATIENCE, || {
        Ok(docker1.direct().run(&["start", "a3"])?.status.success())
    })?;
    let after = settings_of(&docker1)?;
    ensure!(
        after == settings,
        "a3 had {settings:?} before the prune, and has {after:?}"
    );

    // After removal, the name disappears immediately.
    docker1.proxied().remove(&["a1"])?;
    wait_name(docker2.host(), "a1", &[], AT_ONCE)?;
    Ok(())
}

/// Leaves a stopped container with settings of its connection; returns those that this Docker has applied
fn with_settings(docker: &Docker) -> Result<[Value; 2]> {
    let client = docker.direct();
    client.output(&["create", "--name=a3", IMAGE, "sleep", "1000000"])?;
    let body =
        r#"{"Container": "a3", "EndpointConfig": {"GwPriority": 7, "MacAddress": "02:00:00:00:00:07"}}"#;
    docker.sh(&format!(
        "curl -sf --noproxy '*' --unix-socket /run/docker.sock --json '{body}' http://docker/networks/weave/connect"
    ))?;
    client.output(&["start", "a3"])?;
    let settings = settings_of(docker)?;
    client.output(&["stop", "-t0", "a3"])?;
    Ok(settings)
}

/// Returns the priority of its gateway, and whether it has the MAC address
fn settings_of(docker: &Docker) -> Result<[Value; 2]> {
    let connection = &docker.direct().inspect("a3")?["NetworkSettings"]["Networks"]["weave"];
    let has_mac = connection["MacAddress"] == "02:00:00:00:00:07";
    Ok([connection["GwPriority"].clone(), has_mac.into()])
}

/// The container has its address, and is reachable by its name on both hosts
fn is_there(docker1: &Docker, docker2: &Docker, wanted: Ipv4Addr) -> Result<()> {
    let address = docker1.direct().address("a1")?;
    ensure!(address == wanted, "a1 has {address}, and had {wanted} before");
    for docker in [docker1, docker2] {
        wait_name(docker.host(), "a1", &[wanted], AT_ONCE)?;
    }
    docker2.direct().ping("a2", "a1")?;
    docker1.direct().ping("a1", "a2")
}
