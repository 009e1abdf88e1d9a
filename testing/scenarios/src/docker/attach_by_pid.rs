//! Docker runs on each host, its containers are attached by process id, and nothing remains afterwards.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use lab::cgroup;
use lab::docker::Docker;
use lab::topology::Lab;
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::{Launch, launch_mesh, usual_path};

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-itself",
    "real Docker on two hosts, containers attached by process id; everything is removed afterwards",
    act,
);

fn act(outer: &mut Lab) -> Result<()> {
    println!(
        "docker: {:?}, dockerd: {}",
        outer.docker().clients(),
        outer.docker()
    );
    // A lab that ends in this block.
    let mut lab = Lab::with_docker(outer.docker())?;
    let dockers = in_a_lab(&mut lab)?;
    let names: Vec<String> = lab
        .all_hosts()
        .iter()
        .map(|host| host.namespace().name().to_owned())
        .collect();
    let files = lab.files();
    let own = processes(&names)?;
    for program in ["dockerd", "containerd", "containerd-shim", "sleep"] {
        let known = own.iter().any(|name| name.starts_with(program));
        ensure!(known, "no {program} is seen among {own:?}");
    }
    for name in &names {
        ensure!(!cgroup::named(name)?.is_empty(), "no cgroup of {name} is seen");
    }
    drop(dockers);
    drop(lab);
    wait_for("no process is left", PATIENCE, || {
        let left = processes(&names)?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(Look::Done(()))
    })?;
    let mounts = fs::read_to_string("/proc/self/mounts")?;
    for name in &names {
        ensure!(!mounts.contains(name), "mounts of {name} are left: {mounts}");
        let cgroups = cgroup::named(name)?;
        ensure!(cgroups.is_empty(), "cgroups are left: {cgroups:?}");
    }
    ensure!(!files.exists(), "{} is left", files.display());
    Ok(())
}

fn in_a_lab(lab: &mut Lab) -> Result<[Docker; 2]> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let dockers = Docker::boot([&host1, &host2])?;
    launch_mesh(&[&host1, &host2], &Launch::plain(), usual_path())?;
    for (docker, address) in dockers.iter().zip(["10.32.0.1/24", "10.32.0.2/24"]) {
        let client = docker.direct();
        client.sleeper("c1", &["--hostname", "itself", "--memory", "100m"])?;
        let pid = client.pid("c1")?.to_string();
        docker.host().ctl(&["attach", address, &pid])?;
        let attached = client.addresses("c1")?;
        let printed: Vec<String> = attached
            .iter()
            .map(|(address, length)| format!("{address}/{length}"))
            .collect();
        ensure!(printed == [address], "{attached:?}, not {address}");
        let own = client.exec("c1", &["hostname"])?;
        ensure!(own.trim() == "itself", "the host name is {own}");
    }
    let [docker1, docker2] = &dockers;
    let version = ["version", "--format", "{{.Server.Version}}"];
    println!("which is {}", docker1.direct().output(&version)?.trim());
    docker1.direct().ping("c1", "10.32.0.2")?;
    docker2.direct().ping("c1", "10.32.0.1")?;
    Ok(dockers)
}

/// Returns the processes of hosts with Docker, by their cgroups
fn processes(hosts: &[String]) -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir("/proc")? {
        let process = entry?.path();
        // A process that has ended has none.
        let cgroups = fs::read_to_string(process.join("cgroup")).unwrap_or_default();
        if hosts.iter().any(|host| cgroups.contains(host.as_str())) {
            let name = fs::read_to_string(process.join("comm")).unwrap_or_default();
            found.insert(name.trim().to_owned());
        }
    }
    Ok(found)
}
