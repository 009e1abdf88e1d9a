//! The health of weave-docker and Docker, as Prometheus and other hosts see it.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::routes;
use lab::docker::Docker;
use lab::topology::{Host, Lab};
use lab::wait::{PATIENCE, only_promises, promised, wait_until};
use lab::weave::{Launch, launch_mesh, usual_path};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::faults::reports::{full_status, has_code, recovers};
use crate::scenario::{Scenario, Timed};
use crate::state::call;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "docker-agent-health",
    "a killed weave-docker and a stopped Docker raise weave_problems, and other hosts see it",
    act,
)
.timed(Timed::InAll);

pub(crate) const FROZEN: Scenario = Scenario::new(
    "docker-frozen",
    "commands fail if weave-docker or Docker hangs, and the printed remedy works",
    frozen,
);

pub(crate) const LOST_ENDPOINT: Scenario = Scenario::new(
    "docker-lost-endpoint",
    "a running container without its endpoint is a problem until it is restarted; healthy and detached ones are none",
    lost_endpoint,
);

/// Time limit from the end of weave-docker to the problem
const NOTICED: Duration = Duration::from_secs(15);

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let [mut docker] = Docker::boot([&host1])?;
    let launch = Launch::plain().flag("--metrics-address=127.0.0.1:6782");
    launch_mesh(&[&host1, &host2], &launch, usual_path())?;
    docker.start_agent(&[])?;
    wait_problems(&host1, "weave_docker", 0, PATIENCE)?;

    docker.end_dockerd(Signal::SIGTERM)?;
    wait_problems(&host1, "docker", 1, PATIENCE)?;
    docker.start_dockerd()?;
    wait_problems(&host1, "docker", 0, PATIENCE)?;

    docker.end_agent(Signal::SIGKILL)?;
    let took = wait_problems(&host1, "weave_docker", 1, promised(NOTICED))?;
    println!("weave_problems has the killed weave-docker after {took:.1?}");
    if only_promises() {
        return Ok(());
    }
    let name = host1.status()?.router.name;
    let seen = call(&host2, &format!("{}?peer={name}", routes::PEER_STATUS.path), None)?;
    ensure!(seen.to_string().contains("weave_docker"), "host2 sees {seen}");
    docker.start_agent(&[])?;
    wait_problems(&host1, "weave_docker", 0, PATIENCE)?;

    // The other remedy: the lab launches with --no-docker.
    docker.end_agent(Signal::SIGTERM)?;
    wait_problems(&host1, "weave_docker", 1, PATIENCE)?;
    host1.launch(&launch)?;
    wait_problems(&host1, "weave_docker", 0, PATIENCE)?;
    recovers(&host1)
}

fn lost_endpoint(lab: &mut Lab) -> Result<()> {
    let host = lab.host("host1")?;
    let [mut docker] = Docker::boot([&host])?;
    host.launch(&Launch::plain())?;
    docker.start_agent(&[])?;
    let direct = docker.direct();
    direct.output(&["network", "create", "--driver=weave", "shop"])?;
    direct.sleeper("lost", &["--network=shop"])?;
    let lost = api::reserved_for(direct.address("lost")?);
    direct.sleeper("of_a_project", &["--network=shop", "--label=app=shop"])?;
    direct.sleeper("attached", &[])?;
    for name in ["proxied", "detached", "labeled", "renamed", "paused"] {
        docker.proxied().sleeper(name, &["--label=app=web"])?;
    }
    host.ctl(&["attach", "attached"])?;
    host.ctl(&["detach", "detached"])?;
    host.ctl(&["policy", "label", "labeled", "app=db"])?;
    docker.sh("docker rename renamed other; docker pause paused; docker network connect shop proxied")?;
    call(
        &host,
        routes::DELETE_ENDPOINT.path,
        Some(&serde_json::json!({"container": lost})),
    )?;
    has_code(&host, api::catalog::RUNTIME_MISMATCH, "lost: runs with")?;
    let status = full_status(&host)?;
    let of_containers = Vec::from_iter(
        status
            .found()
            .filter(|problem| problem.kind == api::ProblemKind::Container),
    );
    ensure!(of_containers.len() == 1, "false alarms among {of_containers:?}");
    direct.output(&["restart", "-t0", "lost"])?;
    direct.ping("lost", &direct.address("of_a_project")?.to_string())?;
    recovers(&host)
}

fn frozen(lab: &mut Lab) -> Result<()> {
    let host = lab.host("host1")?;
    let [docker] = Docker::boot([&host])?;
    let launch = format!(
        "weavectl launch --no-systemd --state-dir {} --log-file {}",
        host.state_dir().display(),
        host.log_file().display()
    );
    docker.sh(&launch)?;
    docker.proxied().sleeper("db", &[])?;

    let processes = host.namespace().processes()?;
    let agent = processes.iter().find(|process| process.name == "weave-docker");
    let agent = Pid::from_raw(agent.context("weave-docker does not run")?.pid);
    kill(agent, Signal::SIGSTOP)?;
    let refusal = docker.shell(&launch)?.refused()?;
    ensure!(refusal.contains("kill -9, then run weavectl launch"), "{refusal}");
    kill(agent, Signal::SIGKILL)?;
    docker.sh(&launch)?;
    docker.proxied().sleeper("web", &[])?;

    docker.signal_dockerd(Signal::SIGSTOP)?;
    let labeled = docker.shell("weavectl policy label db app=db");
    docker.signal_dockerd(Signal::SIGCONT)?;
    let refusal = labeled?.refused()?;
    ensure!(refusal.contains("no response within 60 s"), "{refusal}");
    docker.sh("weavectl policy label db app=db").map(drop)
}

/// Waits until the metrics of a host have this number of problems of a kind
fn wait_problems(host: &Host, kind: &str, count: u32, deadline: Duration) -> Result<Duration> {
    let sample = format!("weave_problems{{kind=\"{kind}\"}} {count}");
    wait_until(&sample, deadline, || {
        let metrics = host
            .namespace()
            .output(&["curl", "-fsS", "http://127.0.0.1:6782/metrics"])?;
        Ok(metrics.lines().any(|line| line == sample))
    })
}
