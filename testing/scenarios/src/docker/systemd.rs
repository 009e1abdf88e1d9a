//! Docker, weaved and weave-docker as systemd units: a container with a restart policy is restored after a reboot, in
//! any order of startup.

use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use lab::docker::{IMAGE, PROXY};
use lab::topology::{Host, Lab};
use lab::wait::{Look, only_promises, promised, wait_for, wait_until};
use lab::weave::{Launch, MEETING, usual_path};

use super::unit_reports::{logs_are_selected, peer_sees_stopped_agent};
use super::units::{import_image, install_docker};
use super::{AT_ONCE, PATIENCE, wait_name};
use crate::scenario::{Scenario, Timed};
use crate::systemd::machine::{Machine, forget_network};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-systemd",
    "Docker, weaved and weave-docker as units: kills, reboots, any order of startup",
    act,
)
.timed(Timed::InAll);

const WEAVED: &str = "weaved.service";
const AGENT: &str = "weave-docker.service";
const DOCKER: &str = "docker.service";

/// Time limit for the container after a boot
const BACK: Duration = Duration::from_secs(120);

/// Maximum delay of Docker after our units
const DELAY: Duration = Duration::from_secs(2);

/// Number of boots of which one has to be in time: a wait delays each, and chance only some
const ATTEMPTS: usize = 5;

/// Time that Docker waits for the driver of a container's network before it starts without the container
const LOOKING: Duration = Duration::from_secs(18);

/// Expected privileges of weave-docker: those of every user
const CONFINED: [&str; 4] = [
    "CapEff:\t0000000000000000",
    "CapBnd:\t0000000000000000",
    "NoNewPrivs:\t1",
    "Seccomp:\t2",
];

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    host2.launch(&Launch::plain())?;
    let machine = Machine::boot(&host1)?;
    install_docker(&host1, &machine)?;
    machine.output(&["systemctl", "enable", "--now", DOCKER])?;
    let alone = time_to_ready(&machine)?;

    let peer = host2.address()?.to_string();
    let launch = ["weavectl", "launch", "--nickname", "host1", &peer];
    machine.output(&launch)?;
    confined(&machine)?;
    let container = Kept::create(&host1, &host2, &machine)?;
    if !only_promises() {
        logs_are_selected(&machine)?;
        peer_sees_stopped_agent(&machine, &host2, AGENT)?;
        mounted_socket_outlasts_restarts(&machine)?;
    }
    killed(&machine)?;
    let line = [
        "docker", "-H", PROXY, "run", "--rm", IMAGE, "ip", "link", "show", "ethwe0",
    ];
    machine.output(&line)?;
    container.is_back(&machine)?;

    // Once by a shutdown, and once by a power cut.
    machine.power_off()?;
    let (machine, ready) = container.boot("all at once", &[])?;
    println!("Docker is ready {ready:.1?} after its start, {alone:.1?} without the network");
    let late = Machine::disk(&host1, "etc/systemd/system/weaved.service.d");
    fs::create_dir_all(&late)?;
    fs::write(late.join("late.conf"), "[Service]\nExecStartPre=/bin/sleep 3\n")?;
    drop(machine);
    let (machine, _ready) = container.boot("weaved is late", &[])?;
    fs::remove_dir_all(&late)?;

    // Docker has started without them, and waits for neither.
    let mut last = machine;
    for (missing, delay) in [(&[WEAVED][..], DELAY), (&[WEAVED, AGENT], LOOKING)] {
        last.output(&[&["systemctl", "disable"], missing].concat())?;
        for attempt in 1..=ATTEMPTS {
            drop(last);
            let ready;
            (last, ready) = container.boot("after Docker", missing)?;
            println!("Docker is ready {ready:.1?} after its start, where {missing:?} are not there");
            if ready < alone + promised(delay) {
                break;
            }
            ensure!(
                attempt < ATTEMPTS,
                "Docker is ready {ready:?} after its start without {missing:?}, and {alone:?} without the network"
            );
        }
    }
    stopped(&last, &launch)?;
    container.is_back(&last)?;
    if only_promises() {
        return Ok(());
    }
    docker_is_stopped(&last)?;
    last.output(&["weavectl", "reset"])?;
    for unit in [WEAVED, AGENT] {
        let state = property(&last, unit, "ActiveState")?;
        ensure!(state == "inactive", "{unit} is {state} after a reset");
    }
    let left = last.run(&["find", "/etc/weave", "/run/weave", "-type", "f"])?;
    ensure!(left.stdout.is_empty(), "files after a reset: {}", left.stdout);
    Ok(())
}

/// `weavectl check` tells that Docker is stopped
fn docker_is_stopped(machine: &Machine) -> Result<()> {
    let reports = || -> Result<bool> {
        let checks = machine.run(&["weavectl", "check"])?.stdout;
        Ok(checks
            .lines()
            .any(|row| row.split_whitespace().take(2).eq(["failed", "docker"])))
    };
    ensure!(!reports()?, "Docker runs, but weavectl check says otherwise");
    machine.output(&["systemctl", "stop", "docker.socket", DOCKER])?;
    wait_until("weavectl check reports that Docker is stopped", PATIENCE, reports)?;
    machine.output(&["systemctl", "start", DOCKER])?;
    Ok(())
}

/// Returns the time from the start of dockerd's process until it is ready
fn time_to_ready(machine: &Machine) -> Result<Duration> {
    let time = |name: &str| -> Result<u64> {
        let text = property(machine, DOCKER, name)?;
        text.parse()
            .with_context(|| format!("{name} of {DOCKER} is {text:?}"))
    };
    let (begun, ready) = (
        time("ExecMainStartTimestampMonotonic")?,
        time("ActiveEnterTimestampMonotonic")?,
    );
    ensure!(
        ready >= begun && begun > 0,
        "dockerd began at {begun} and was ready at {ready}"
    );
    Ok(Duration::from_micros(ready - begun))
}

fn property(machine: &Machine, unit: &str, name: &str) -> Result<String> {
    let told = machine.output(&["systemctl", "show", "-P", name, unit])?;
    Ok(told.trim().to_owned())
}

/// The limits of the unit are in effect and cause no errors
fn confined(machine: &Machine) -> Result<()> {
    let pid = property(machine, AGENT, "MainPID")?;
    let status = machine.output(&["cat", &format!("/proc/{pid}/status")])?;
    for line in CONFINED {
        ensure!(
            status.lines().any(|own| own == line),
            "no {line:?} of weave-docker: {status}"
        );
    }
    let log = machine.output(&["journalctl", "--no-pager", "-o", "cat", "-u", AGENT])?;
    ensure!(
        !log.contains("WARN") && !log.contains("ERROR"),
        "weave-docker complains: {log}"
    );
    Ok(())
}

/// A mount of the proxy's socket, as a container has it, leads to each later weave-docker
fn mounted_socket_outlasts_restarts(machine: &Machine) -> Result<()> {
    machine.sh("touch /run/mounted.sock; mount --bind /run/weave/docker.sock /run/mounted.sock")?;
    for restart in [
        "weavectl restart",
        "systemctl try-restart weave-docker",
        "systemctl kill -s KILL weave-docker; sleep 1",
    ] {
        machine.sh(restart)?;
        machine
            .sh("docker -H unix:///run/mounted.sock ps")
            .map_err(|error| error.context(restart))?;
    }
    machine.sh("umount /run/mounted.sock").map(drop)
}

/// systemd restarts weave-docker
fn killed(machine: &Machine) -> Result<()> {
    let old = property(machine, AGENT, "MainPID")?;
    machine.sh(&format!("kill -9 {old}"))?;
    let back = || {
        let now = property(machine, AGENT, "MainPID")?;
        let state = property(machine, AGENT, "SubState")?;
        Ok(now != old && state == "running")
    };
    wait_until("systemd has started weave-docker again", PATIENCE, back).map(drop)
}

/// weavectl stops and launches again; weave-docker is killed meanwhile, which must not start weaved
fn stopped(machine: &Machine, launch: &[&str]) -> Result<()> {
    machine.output(&["weavectl", "stop"])?;
    killed(machine)?;
    let state = property(machine, WEAVED, "ActiveState")?;
    ensure!(state == "inactive", "{WEAVED} is {state} after weavectl stop");
    machine.output(launch).map(drop)
}

/// A container that always restarts
#[derive(Debug)]
struct Kept {
    host: Host,
    other: Host,
    address: Ipv4Addr,
}

impl Kept {
    fn create(host: &Host, other: &Host, machine: &Machine) -> Result<Self> {
        import_image(host, machine)?;
        let run = [
            "docker",
            "-H",
            PROXY,
            "run",
            "-d",
            "--restart=always",
            "--name",
            "a1",
        ];
        machine.output(&[&run[..], &[IMAGE, "sleep", "1000000"]].concat())?;
        let kept = Self {
            host: host.clone(),
            other: other.clone(),
            address: address(machine, "a1")?,
        };
        kept.is_back(machine)?;
        Ok(kept)
    }

    /// Boots, and starts missing units once Docker is ready; returns the elapsed time
    fn boot(&self, what: &str, missing: &[&str]) -> Result<(Machine, Duration)> {
        forget_network(&self.host)?;
        let machine = Machine::boot(&self.host)?;
        wait_for("Docker has come up", BACK, || {
            let state = property(&machine, DOCKER, "ActiveState")?;
            ensure!(state == "active", "{state}");
            Ok(Look::Done(()))
        })?;
        let ready = time_to_ready(&machine)?;
        if !missing.is_empty() {
            machine.output(&[&["systemctl", "start"], missing].concat())?;
        }
        self.is_back(&machine)
            .with_context(|| format!("booted anew: {what}"))?;
        Ok((machine, ready))
    }

    /// The container runs with its address, and is reachable by its name
    fn is_back(&self, machine: &Machine) -> Result<()> {
        let ((), took) = wait_for("the container is there", BACK, || {
            let now = address(machine, "a1")?;
            ensure!(
                now == self.address,
                "a1 has {now}, and had {} before",
                self.address
            );
            Ok(Look::Done(()))
        })?;
        self.other.wait_path(&self.host, usual_path(), MEETING)?;
        wait_name(&self.other, "a1", &[self.address], AT_ONCE)?;
        println!("a1 is there after {took:.1?}");
        Ok(())
    }
}

/// Returns the address of a running container
pub(super) fn address(machine: &Machine, name: &str) -> Result<Ipv4Addr> {
    let line = [
        "docker", "exec", name, "ip", "-o", "-4", "address", "show", "dev", "ethwe0",
    ];
    let told = machine.run(&line)?;
    if !told.status.success() {
        let state = machine.run(&["docker", "inspect", "--format", "{{json .State}}", name])?;
        bail!("{told}; it is {}", state.stdout);
    }
    let told = told.stdout;
    let mut words = told.split_whitespace().skip_while(|word| *word != "inet");
    let text = words.nth(1).and_then(|word| word.split('/').next());
    text.with_context(|| format!("no address in {told:?}"))?
        .parse()
        .context("no address")
}
