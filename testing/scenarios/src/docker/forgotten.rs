//! Docker loses its state while containers are on the network: unknown containers without a process are removed; new
//! containers, and those attached manually, stay.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use lab::docker::IMAGE;
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use model::ContainerId;
use nix::sys::signal::Signal;

use super::{PATIENCE, one_host};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-forgotten",
    "Docker is killed and loses its state: containers that it no longer knows leave the network",
    act,
);

/// Ends the processes that outlive a killed Docker, and removes its state; the containers' namespaces stay
const LOSE: &str = "
for pid in $(pidof containerd containerd-shim-runc-v2 sleep); do
    if grep -q -e containerd -e 1000000 /proc/$pid/cmdline; then kill -KILL $pid; fi
done
for mount in $(grep -o '/run/docker-data/[^ ]*' /proc/self/mounts); do umount -l $mount; done
rm -rf /run/docker-data/* /run/docker.pid /run/docker/containerd
";

fn act(lab: &mut Lab) -> Result<()> {
    let mut docker1 = one_host(lab)?;
    let proxied = docker1.proxied();
    proxied.network("n1", "10.32.7.0/24")?;
    proxied.sleeper("by-proxy", &[])?;
    proxied.sleeper("by-driver", &["--net=weave"])?;
    proxied.sleeper("of-a-subnet", &["--net=n1"])?;
    let line = ["run", "-d", "--name", "alive", IMAGE, "sleep", "2000000"];
    proxied.output(&line)?;
    let alive = proxied.address("alive")?;
    let by_hand = lab.container("by-hand")?;
    let mut stay = docker1.host().attach_any(&by_hand, &[])?;
    let before = on_network(docker1.host())?;
    ensure!(before.len() == 5, "there are {before:?}");

    docker1.end_dockerd(Signal::SIGKILL)?;
    docker1.sh(LOSE)?;
    let left = on_network(docker1.host())?;
    ensure!(left == before, "of {before:?} there are {left:?}");

    docker1.start_dockerd()?;
    docker1.import()?;
    wait_until("Docker has the network again", PATIENCE, || {
        let inspected = docker1.direct().run(&["network", "inspect", "weave"])?;
        Ok(inspected.status.success())
    })?;
    proxied.sleeper("after", &[])?;
    wait_until("containers unknown to Docker are removed", 2 * PATIENCE, || {
        Ok(on_network(docker1.host())?.len() == 3)
    })?;
    stay.push(alive);
    for address in stay {
        proxied.ping("after", &address.to_string())?;
    }
    wait_until("only three addresses are in use", PATIENCE, || {
        Ok(docker1.host().ipam()?.active == 3)
    })
    .map(drop)
}

fn on_network(host: &Host) -> Result<BTreeSet<ContainerId>> {
    let all = host.attachments()?.into_iter();
    Ok(all.map(|item| item.container).collect())
}
