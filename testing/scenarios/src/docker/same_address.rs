//! Steps in which a container of the driver, which Docker does not name to it, gets its address again.

use anyhow::{Context as _, Result, ensure};
use lab::docker::Docker;
use lab::wait::wait_until;
use nix::sys::signal::Signal;

use super::{PATIENCE, wait_name};

/// Restarts a container in each way, on a network without an IPAM driver and on one with ours
pub(super) fn after_each_restart(docker: &mut Docker) -> Result<()> {
    let line = [
        "network",
        "create",
        "--driver=weave",
        "--ipam-driver=weave",
        "--subnet=10.32.7.0/24",
        "own",
    ];
    docker.direct().output(&line)?;
    for network in ["weave", "own"] {
        on_network(docker, network).with_context(|| format!("on the network {network}"))?;
    }
    docker.direct().output(&["network", "rm", "own"]).map(drop)
}

fn on_network(docker: &mut Docker, network: &str) -> Result<()> {
    let on_it = format!("--net={network}");
    let client = docker.direct();
    client.sleeper("gap", &[&on_it])?;
    client.sleeper("back", &[&on_it, "--restart=always", "--stop-timeout=0"])?;
    let before = client.address("back")?;
    let is_back = |docker: &Docker, after: &str| {
        let now = docker.direct().address("back")?;
        ensure!(
            now == before,
            "after {after}, the container has {now}, and had {before}"
        );
        wait_name(docker.host(), "back", &[before], PATIENCE).map(drop)
    };
    is_back(docker, "its first start")?;

    client.output(&["stop", "-t0", "back"])?;
    client.sleeper("new", &[&on_it])?;
    // From here on, a lower address is free, which the container would get by chance.
    client.remove(&["gap"])?;
    client.output(&["stop", "-t0", "new"])?;
    client.output(&["start", "back"])?;
    is_back(docker, "a stop, during which another container started")?;

    client.output(&["restart", "-t0", "back"])?;
    is_back(docker, "docker restart")?;

    let pid = client.kill_process("back")?;
    wait_until("it runs again", PATIENCE, || Ok(client.pid("back")? != pid))?;
    is_back(docker, "the end of its process")?;

    client.output(&["stop", "-t0", "back"])?;
    docker.end_agent(Signal::SIGTERM)?;
    docker.start_agent(&[])?;
    docker.direct().output(&["start", "back"])?;
    is_back(docker, "a stop, during which weave-docker restarted")?;

    docker.direct().remove(&["back", "new"])
}
