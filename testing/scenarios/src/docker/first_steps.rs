//! First steps of a new user: weavectl starts everything, and removes it again.
//!
//! The other host has no Docker: its container is attached manually.

use anyhow::{Context as _, Result, ensure};
use lab::docker::{Docker, PROXY};
use lab::judge::ping::Ping;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::{Launch, usual_path};

use super::{AT_ONCE, PATIENCE, attach_by_pid, wait_name};
use crate::faults::steps::step;
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-first-steps",
    "launch, env, docker run, names across hosts, reset: as in the documentation; attach by process id",
    act,
)
.timed(Timed::InAll)
.on(Kernel::OwnFirst);

/// A port for Docker's API
const PORT: u16 = 12376;

/// Both methods to start a container on the network, and one outside of it
const RUN: &str = "eval $(weavectl env)
docker run -d --name a1 busybox sleep 1000000
docker inspect --format '{{.NetworkSettings.Networks.weave.IPAddress}}' a1 >/run/tmp/a1
weavectl run 10.2.1.1/24 -d --name b1 busybox sleep 1000000
eval $(weavectl env --restore)
docker $(weavectl config) run -d -e WEAVE_CIDR=none --name c1 busybox sleep 1000000";

/// A user with access to Docker's socket but not to weaved's; the program is in a directory for all users
const MEMBER: &str = "cp $(command -v weavectl) /run/tmp
setpriv --reuid=65534 --regid=$(stat -c %g /run/docker.sock) --clear-groups /run/tmp/weavectl dns-args
rm /run/tmp/weavectl";

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let by_hand = lab.container("by-hand")?;
    let [docker] = Docker::boot([&host1])?;
    host2.launch(&Launch::plain())?;
    let before = docker.sh("docker network ls -q | sort")?;

    let launch = format!(
        "weavectl launch --no-systemd --state-dir {} --log-file {} --nickname host1 {}",
        host1.state_dir().display(),
        host1.log_file().display(),
        host2.address()?
    );
    no_port_of_an_earlier_launch(&docker, &launch)?;
    step("attach by process id", || {
        attach_by_pid::without_agent(lab, &docker, &launch, &host2)
    })?;
    let told = docker.sh(&launch)?;
    ensure!(
        told.contains("weavectl env"),
        "launch does not tell of the proxy: {told}"
    );
    host2.wait_path(&host1, usual_path(), PATIENCE)?;
    docker.sh(RUN)?;

    let [by_root, by_member] = ["weavectl dns-args", MEMBER].map(|line| docker.shell(line));
    let (by_root, by_member) = (by_root?.ok()?, by_member?.ok()?);
    ensure!(
        by_root.starts_with("--dns=") && by_member == by_root,
        "weavectl dns-args prints {by_root:?} for root, and {by_member:?} for a member of Docker's group"
    );

    let client = docker.direct();
    let address = client.address("a1")?;
    let inspected = docker.sh("cat /run/tmp/a1")?;
    ensure!(
        inspected.trim() == address.to_string(),
        "docker inspect says {inspected}, and a1 has {address}"
    );
    let of_b1 = client.addresses("b1")?;
    ensure!(
        of_b1 == [("10.2.1.1".parse()?, 24)],
        "weavectl run gave {of_b1:?}"
    );
    let has = client.interfaces("c1")?;
    ensure!(has == ["eth0"], "c1, which is not on the network, has {has:?}");

    // To a container that Docker does not know, and from it.
    let name = ["--hostname", "by-hand"];
    let other = host2.attach_any(&by_hand, &name)?;
    let other = *other.first().context("attach printed no address")?;
    wait_name(&host2, "a1", &[address], AT_ONCE)?;
    client.ping("a1", "by-hand")?;
    client.ping("a1", &other.to_string())?;
    Ping::to(address).run(by_hand.namespace())?.all_answered()?;

    let listed = docker.sh("weavectl ps a1")?;
    ensure!(listed.contains(&address.to_string()), "weavectl ps a1: {listed}");
    docker.sh("weavectl attach c1; weavectl detach c1; docker rm -f a1 b1")?;
    wait_name(&host2, "a1", &[], AT_ONCE)?;

    missed(&docker, &launch)?;
    docker.sh("docker $(weavectl config) run -d --name d1 busybox sleep 1000000")?;
    let reset = docker.shell("weavectl reset")?;
    ensure!(
        reset.status.success()
            && reset
                .stderr
                .contains("Docker's network weave is still used by d1"),
        "of a network in use: {reset}"
    );
    // Docker waits long for the driver of a container that it removes.
    docker.sh(&launch)?;
    docker.sh("docker rm -f d1; weavectl reset")?;
    let after = docker.sh("docker network ls -q | sort")?;
    ensure!(
        after == before,
        "Docker's networks after a reset: {after}, before all: {before}"
    );
    wait_until("no program of weave remains", PATIENCE, || {
        let left = host1.namespace().processes()?;
        Ok(!left.iter().any(|process| process.name.starts_with("weave")))
    })?;
    let files =
        docker.sh("find /run -xdev -ignore_readdir_race -name '*weave*.sock' -o -path '/run/weave/*'")?;
    ensure!(files.is_empty(), "files after a reset: {files}");
    step("end of the lab", || attach_by_pid::nothing_remains(lab, docker))
}

/// `status` reports a stopped weave-docker, and the next launch starts it
fn missed(docker: &Docker, launch: &str) -> Result<()> {
    let check = || docker.shell("weavectl status --check");
    let running = check()?;
    ensure!(
        running.status.success() && running.stdout.contains(PROXY),
        "while weave-docker runs: {running}"
    );
    for signal in ["KILL", "TERM"] {
        docker.sh(&format!("kill -{signal} $(pidof weave-docker)"))?;
        wait_until("status tells that weave-docker is missing", PATIENCE, || {
            let missing = check()?;
            Ok(missing.status.code() == Some(3) && missing.stdout.contains("degraded: weave-docker"))
        })?;
        docker.sh(launch)?;
        check()?.ok()?;
    }
    Ok(())
}

/// The options of each launch determine the addresses of Docker's API, even if weave-docker is running
fn no_port_of_an_earlier_launch(docker: &Docker, launch: &str) -> Result<()> {
    let is_open = || -> Result<bool> {
        let listening = docker.sh(&format!("ss -Htln sport = :{PORT}"))?;
        Ok(!listening.trim().is_empty())
    };
    let open = format!("{launch} -H tcp://0.0.0.0:{PORT} -H {PROXY}");
    for (next, runs) in [("", true), ("--no-docker", false)] {
        let opened = docker.shell(&open)?;
        ensure!(
            opened.status.success() && opened.stderr.contains("is root on this host"),
            "no warning of an open port: {opened}"
        );
        ensure!(is_open()?, "port {PORT} is closed after {open}");
        docker.sh("weavectl stop")?;
        docker.sh(&format!("{launch} {next}"))?;
        ensure!(
            !is_open()?,
            "port {PORT} of an earlier launch is open after a launch {next}"
        );
        let processes = docker.host().namespace().processes()?;
        ensure!(
            processes.iter().any(|process| process.name == "weave-docker") == runs,
            "after a launch {next}: {processes:?}"
        );
        docker.sh("weavectl stop")?;
    }
    Ok(())
}
