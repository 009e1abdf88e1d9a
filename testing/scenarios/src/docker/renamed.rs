//! Containers renamed by Docker: their DNS names follow on all hosts; names set by users stay.

use anyhow::{Context as _, Result};
use lab::docker::{Client, Docker};
use lab::topology::Lab;
use lab::weave::Launch;
use nix::sys::signal::Signal;

use super::{AT_ONCE, PATIENCE, known, two_hosts, wait_name};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-renamed",
    "containers renamed by Docker: their DNS names follow, and manually added names stay",
    act,
)
.timed(Timed::InAll);

fn act(lab: &mut Lab) -> Result<()> {
    let [mut docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    for client in [docker1.proxied(), docker1.direct()] {
        while_it_runs(&client, &docker1, &docker2)?;
    }
    while_it_is_stopped(&docker1, &docker2)?;
    while_nobody_listens(&mut docker1, &docker2)?;
    as_told(&docker1, &docker2)?;
    of_every_way(&docker1, &docker2)
}

fn rename(client: &Client, from: &str, to: &str) -> Result<()> {
    client.output(&["rename", from, to]).map(drop)
}

/// Another container gets the former name, and the names stay separate
fn while_it_runs(client: &Client, docker1: &Docker, docker2: &Docker) -> Result<()> {
    let proxied = docker1.proxied();
    proxied.sleeper("a1", &[])?;
    let first = proxied.address("a1")?;
    known(docker1, docker2, "a1", &[first])?;
    rename(client, "a1", "b1")?;
    known(docker1, docker2, "b1", &[first])?;
    known(docker1, docker2, "a1", &[])?;
    client.output(&["restart", "-t0", "b1"])?;
    known(docker1, docker2, "b1", &[proxied.address("b1")?])?;
    proxied.sleeper("a1", &[])?;
    let both = [proxied.address("a1")?, proxied.address("b1")?];
    known(docker1, docker2, "a1", &both[..1])?;
    known(docker1, docker2, "b1", &both[1..])?;
    docker2.proxied().sleeper("asker", &[])?;
    docker2.proxied().ping("asker", "b1")?;
    docker2.proxied().remove(&["asker"])?;
    rename(client, "a1", "c1")?;
    rename(client, "b1", "a1")?;
    known(docker1, docker2, "a1", &both[1..])?;
    known(docker1, docker2, "c1", &both[..1])?;
    known(docker1, docker2, "b1", &[])?;
    proxied.remove(&["a1", "c1"])
}

fn while_it_is_stopped(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let client = docker1.proxied();
    client.sleeper("a1", &[])?;
    client.output(&["stop", "-t0", "a1"])?;
    rename(&client, "a1", "b1")?;
    client.output(&["start", "b1"])?;
    known(docker1, docker2, "b1", &[client.address("b1")?])?;
    known(docker1, docker2, "a1", &[])?;
    client.remove(&["b1"])
}

/// weave-docker detects a rename after a restart
fn while_nobody_listens(docker1: &mut Docker, docker2: &Docker) -> Result<()> {
    docker1.proxied().sleeper("a1", &[])?;
    let address = docker1.proxied().address("a1")?;
    docker1.end_agent(Signal::SIGKILL)?;
    rename(&docker1.direct(), "a1", "b1")?;
    docker1.start_agent(&[])?;
    for docker in [&*docker1, docker2] {
        wait_name(docker.host(), "b1", &[address], PATIENCE)?;
        wait_name(docker.host(), "a1", &[], AT_ONCE)?;
    }
    docker1.proxied().output(&["restart", "-t0", "b1"])?;
    known(docker1, docker2, "b1", &[docker1.proxied().address("b1")?])?;
    known(docker1, docker2, "a1", &[])?;
    docker1.proxied().remove(&["b1"])
}

/// The name of the host in the domain, and manually added names
fn as_told(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let client = docker1.proxied();
    client.sleeper("a1", &["--hostname=own.weave.local"])?;
    let address = client.address("a1")?;
    docker1.host().ctl(&["dns-add", "a1", "-h", "by-hand"])?;
    rename(&client, "a1", "b1")?;
    // The names of another container show that the first change was processed.
    client.sleeper("a2", &[])?;
    let other = client.address("a2")?;
    docker1.host().ctl(&["dns-add", "a2", "-h", "by-hand"])?;
    rename(&client, "a2", "b2")?;
    known(docker1, docker2, "b2", &[other])?;
    known(docker1, docker2, "own", &[address])?;
    known(docker1, docker2, "by-hand", &[address, other])?;
    for name in ["a1", "b1", "a2"] {
        known(docker1, docker2, name, &[])?;
    }
    client.remove(&["b1", "b2"])
}

/// On a Docker network with the former name as an alias, and attached manually
fn of_every_way(docker1: &Docker, docker2: &Docker) -> Result<()> {
    let client = docker1.direct();
    client.sleeper("d1", &["--net=weave", "--network-alias=web"])?;
    let address = client.address("d1")?;
    known(docker1, docker2, "d1", &[address])?;
    rename(&client, "d1", "web")?;
    known(docker1, docker2, "d1", &[]).context("by the driver")?;
    rename(&client, "web", "d2")?;
    known(docker1, docker2, "d2", &[address])?;
    known(docker1, docker2, "web", &[address]).context("an alias")?;
    client.sleeper("h1", &[])?;
    docker1.host().ctl(&["attach", "h1"])?;
    client.sleeper("h2", &[])?;
    docker1.host().ctl(&["attach", "--hostname=told", "h2"])?;
    let [first, second] = [client.address("h1")?, client.address("h2")?];
    rename(&client, "h2", "h3")?;
    rename(&client, "h1", "h4")?;
    known(docker1, docker2, "h4", &[first]).context("by hand")?;
    known(docker1, docker2, "h1", &[])?;
    known(docker1, docker2, "h3", &[])?;
    known(docker1, docker2, "told", &[second])?;
    client.remove(&["d2", "h4", "h3"])
}
