//! A start that waits for an address, beside one that needs none from other hosts.

use std::time::Duration;

use anyhow::{Result, ensure};
use lab::docker::{Docker, IMAGE};
use lab::topology::Lab;
use lab::wait::{only_promises, promised, wait_until};
use lab::weave::{Launch, MEETING};

use super::PATIENCE;
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-waiting-start",
    "a start through the proxy that waits for an address delays no other start, and ends with its cause",
    act,
)
.timed(Timed::InAll);

/// Time after which weaved gives up, with a margin, but less than twice that
const GIVES_UP: Duration = Duration::from_secs(50);

fn act(lab: &mut Lab) -> Result<()> {
    let [host, absent] = lab.hosts_on_segment(["host1", "host2"])?;
    let [mut docker] = Docker::boot([&host])?;
    host.launch(&Launch::plain().peer(absent.address()?))?;
    docker.start_agent(&[])?;
    let client = docker.proxied();
    let waiting = || {
        let started = client.start(&["run", "--rm", IMAGE, "true"])?;
        wait_until(
            "the start waits",
            PATIENCE,
            || Ok(host.ipam()?.pending.len() == 1),
        )?;
        anyhow::Ok(started)
    };
    let mut first = waiting()?;
    client.sleeper("c1", &["--env=WEAVE_CIDR=10.3.0.1/24"])?;
    ensure!(
        first.is_running()? && host.ipam()?.pending.len() == 1,
        "c1 has waited for the other start"
    );
    let told = first.wait(promised(GIVES_UP))?.refused()?;
    ensure!(told.contains("weaved is unavailable"), "{told}");
    if only_promises() {
        return Ok(());
    }

    client
        .run(&[
            "run",
            "--detach",
            "--restart=always",
            "--name=given-up",
            IMAGE,
            "sleep",
            "1000000",
        ])?
        .refused()?;
    crate::faults::reports::has_code(
        &host,
        api::catalog::START_PENDING,
        "given-up: waits for its start",
    )?;
    client.output(&["stop", "given-up"])?;
    wait_until("no start waits", PATIENCE, || Ok(host.ipam()?.pending.is_empty()))?;
    let second = waiting()?;
    absent.launch(&Launch::plain().peer(host.address()?))?;
    second.wait(MEETING)?.ok()?;
    super::wait_running(&docker, &["c1"])
}
