//! Containers end and are removed while weaved or weave-docker is away, whichever way they came.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::docker::Docker;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::{Look, promised, wait_for, wait_until};
use lab::weave::Launch;
use nix::sys::signal::Signal;

use super::{one_host, wait_name};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-recovery",
    "after weaved or weave-docker was away, restart policies take effect, and no name, address or device is left",
    act,
)
.on(Kernel::AnyInAll)
.timed(Timed::InAll);

/// Time in which Docker and weaved agree, once both programs are back
const AGREED: Duration = Duration::from_secs(5);

/// Time in which Docker gives up on all calls of a driver that is away; it repeats each for half a minute
const GIVEN_UP: Duration = Duration::from_secs(400);

/// The ways onto the network, each with its option
const WAYS: [(&str, &str); 3] = [
    ("proxy", "--net=default"),
    ("driver", "--net=weave"),
    ("project", "--net=project"),
];

#[derive(Debug, Clone, Copy)]
enum Away {
    Weaved,
    Agent,
}

fn act(lab: &mut Lab) -> Result<()> {
    let mut docker = one_host(lab)?;
    docker
        .proxied()
        .output(&["network", "create", "--driver=weave", "project"])?;
    let mut lasting = Vec::new();
    for (way, option) in WAYS {
        docker.proxied().sleeper(way, &[option, "--restart=always"])?;
        lasting.push((way, docker.direct().address(way)?));
    }
    for away in [Away::Weaved, Away::Agent] {
        outage(&mut docker, away, &lasting).with_context(|| format!("{away:?} was away"))?;
    }
    Ok(())
}

fn outage(docker: &mut Docker, away: Away, lasting: &[(&str, Ipv4Addr)]) -> Result<()> {
    let client = docker.direct();
    for (way, option) in WAYS {
        let name = format!("{way}-gone");
        docker.proxied().sleeper(&name, &[option, "--rm"])?;
        wait_name(docker.host(), &name, &[client.address(&name)?], super::PATIENCE)?;
    }
    match away {
        Away::Weaved => docker.host().kill_weaved()?,
        Away::Agent => docker.end_agent(Signal::SIGKILL)?,
    }
    for (way, _option) in WAYS {
        client.kill_process(way)?;
        client.kill_process(&format!("{way}-gone"))?;
    }
    wait_until("Docker has given up", GIVEN_UP, || {
        let states = client.output(&["ps", "--all", "--format={{.State}}"])?;
        Ok(states.lines().eq(["exited"; WAYS.len()]))
    })?;
    match away {
        Away::Weaved => drop(docker.host().launch(&Launch::plain())?),
        Away::Agent => docker.start_agent(&[])?,
    }
    let host = docker.host();
    let ((), took) = wait_for("Docker and weaved agree", promised(AGREED), || {
        let running = client.output(&["ps", "--quiet", "--filter=status=running"])?;
        ensure!(running.lines().count() == WAYS.len(), "these run: {running}");
        let devices = host.sh("ip -o link show type veth")?;
        ensure!(devices.matches(": vethwe").count() == WAYS.len(), "{devices}");
        Ok(Look::Done(()))
    })?;
    println!("{away:?} is back: they agree after {took:.1?}");
    for (way, address) in lasting {
        let now = client.address(way)?;
        ensure!(now == *address, "{way} had {address}, and has {now}");
        wait_name(host, way, &[now], promised(AGREED))?;
        wait_name(host, &format!("{way}-gone"), &[], promised(AGREED))?;
    }
    Ok(())
}
