//! Steps of `docker-first-steps`: a container is attached by process id, and nothing remains of a lab with Docker.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use lab::cgroup;
use lab::docker::Docker;
use lab::judge::ping::Ping;
use lab::topology::{Host, Lab};
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::usual_path;

/// Attaches a container without weave-docker; it reaches one of the peer, and is reached by it
pub(super) fn without_agent(lab: &mut Lab, docker: &Docker, launch: &str, peer: &Host) -> Result<()> {
    docker.sh(&format!("{launch} --no-docker"))?;
    peer.wait_path(docker.host(), usual_path(), PATIENCE)?;
    let client = docker.direct();
    let version = client.output(&["version", "--format", "{{.Server.Version}}"])?;
    println!("Docker {}", version.trim());
    client.sleeper("by-pid", &["--hostname", "itself", "--memory", "100m"])?;
    let address = "10.32.0.1".parse()?;
    docker.sh(&format!("weavectl attach {address}/24 {}", client.pid("by-pid")?))?;
    let attached = client.addresses("by-pid")?;
    ensure!(attached == [(address, 24)], "{attached:?}, not {address}/24");
    let own = client.exec("by-pid", &["hostname"])?;
    ensure!(own.trim() == "itself", "the host name is {own}");

    let far = lab.container("far")?;
    peer.attach(&far, &["10.32.0.2/24"])?;
    client.ping("by-pid", "10.32.0.2")?;
    Ping::to(address).run(far.namespace())?.all_answered()?;
    peer.ctl(&["detach", far.namespace().name()])?;
    docker.sh("docker rm -f by-pid; weavectl stop").map(drop)
}

/// Ends the lab while a container runs, and leaves an empty one in its place
pub(super) fn nothing_remains(lab: &mut Lab, docker: Docker) -> Result<()> {
    let name = docker.host().namespace().name().to_owned();
    let files = lab.files();
    let own = processes(&name)?;
    for program in ["dockerd", "containerd", "containerd-shim", "sleep"] {
        let known = own.iter().any(|name| name.starts_with(program));
        ensure!(known, "no {program} is seen among {own:?}");
    }
    ensure!(!cgroup::named(&name)?.is_empty(), "no cgroup of {name} is seen");
    drop(docker);
    *lab = Lab::with_docker(lab.docker())?;
    wait_for("no process is left", PATIENCE, || {
        let left = processes(&name)?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(Look::Done(()))
    })?;
    let mounts = fs::read_to_string("/proc/self/mounts")?;
    ensure!(!mounts.contains(&name), "mounts of {name} are left: {mounts}");
    let cgroups = cgroup::named(&name)?;
    ensure!(cgroups.is_empty(), "cgroups are left: {cgroups:?}");
    ensure!(!files.exists(), "{} is left", files.display());
    Ok(())
}

/// Returns the processes of a host with Docker, by their cgroups
fn processes(host: &str) -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir("/proc")? {
        let process = entry?.path();
        // A process that has ended has none.
        let cgroups = fs::read_to_string(process.join("cgroup")).unwrap_or_default();
        if cgroups.contains(host) {
            let name = fs::read_to_string(process.join("comm")).unwrap_or_default();
            found.insert(name.trim().to_owned());
        }
    }
    Ok(found)
}
