//! Starts that have failed for a reason of the network, and their cancellation.

use anyhow::{Context as _, Result};
use api::catalog;
use lab::docker::IMAGE;
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::Launch;
use nix::sys::signal::Signal;

use super::{PATIENCE, one_host, operate, wait_running};
use crate::faults::reports::has_code;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-pending-starts",
    "a failed start is repeated with its dependents unless its user gives it up, and the status lists it",
    act,
);

fn act(lab: &mut Lab) -> Result<()> {
    let mut docker = one_host(lab)?;
    let proxied = docker.proxied();
    proxied.network("back", "10.32.7.0/24")?;
    // Starts are repeated in this order, so the last one shows that the others have had their turn.
    let containers = [
        ("stopped", "--net=back"),
        ("without-policy", "--net=back"),
        ("vpn", "--net=back --ip=10.32.7.7"),
        ("second", "--net=back --ip=10.32.7.7"),
        ("sidecar", "--net=host --pid=container:vpn"),
    ];
    for (name, options) in containers {
        proxied
            .script(&format!(
                "$docker create --restart=unless-stopped --stop-timeout=0 --name={name} {options} {IMAGE} sleep 1000000"
            ))?
            .ok()?;
    }
    docker.host().stop()?;
    for (name, _options) in containers {
        proxied.run(&["start", name])?.refused()?;
    }
    proxied.output(&["stop", "stopped"])?;
    docker
        .direct()
        .output(&["update", "--restart=no", "without-policy"])?;
    docker.end_agent(Signal::SIGKILL)?;
    docker.start_agent(&[])?;
    docker.host().launch(&Launch::plain())?;
    wait_running(&docker, &["vpn", "sidecar"])?;

    has_code(
        docker.host(),
        catalog::START_FAILED,
        "docker $(weavectl config) stop second",
    )?;
    operate(&docker, "docker $(weavectl config) stop second")?.ok()?;
    wait_until("the status drops that start", PATIENCE, || {
        Ok(!docker.host().ctl(&["status"])?.contains("second"))
    })?;

    docker.host().stop()?;
    proxied.run(&["start", "stopped"])?.refused()?;
    docker.host().launch(&Launch::plain())?;
    wait_running(&docker, &["vpn", "sidecar", "stopped"]).context("after a new start by hand")?;

    // Docker has not seen this stop, and restores a container that has run before.
    docker.host().stop()?;
    proxied.kill_process("stopped")?;
    wait_until("Docker has given up", PATIENCE, || {
        Ok(proxied.inspect("stopped")?["State"]["Status"] == "exited")
    })?;
    proxied.output(&["stop", "stopped"])?;
    docker.host().launch(&Launch::plain())?;
    proxied.remove(&["sidecar"])?;
    docker.end_dockerd(Signal::SIGTERM)?;
    docker.start_dockerd()?;
    wait_running(&docker, &["vpn"]).context("after a restart of Docker")
}
