//! Time to start the projects of a host on another one, after the first has lost its power.

use std::time::{Duration, Instant};

use anyhow::Result;
use lab::docker::{Docker, IMAGE, Release};
use lab::topology::Lab;
use lab::wait::PATIENCE;
use lab::weave::{Launch, usual_path};
use serde::{Deserialize, Serialize};

use crate::table::{Line, Table};

const PROJECTS: usize = 6;
/// Time between the loss of power and the first command
const PAUSE: Duration = Duration::from_secs(10);

/// Durations of `docker compose up` for six projects that only the first host has had, in seconds
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Failover {
    /// The first host runs
    pub healthy: f64,
    /// It has lost its power
    pub failed: f64,
}

impl Failover {
    pub(crate) fn ratio(&self) -> f64 {
        self.failed / self.healthy
    }
}

/// Measures one round on three new hosts, which join as in the quick start
pub fn measure() -> Result<Failover> {
    let mut lab = Lab::with_docker(Release::Newest)?;
    let [first, second, third] = lab.hosts_on_segment(["k1", "k2", "k3"])?;
    let [mut origin, mut survivor] = Docker::boot([&first, &third])?;
    first.launch(&Launch::plain())?;
    first.ctl(&["ipam", "prime"])?;
    for host in [&second, &third] {
        host.launch(&Launch::plain().peer(first.address()?))?;
    }
    third.wait_path(&second, usual_path(), PATIENCE)?;
    origin.start_agent(&[])?;
    survivor.start_agent(&[])?;
    start_projects(&origin, "healthy")?;
    start_projects(&origin, "failed")?;
    let healthy = start_projects(&survivor, "healthy")?;
    // Without its link, the host says no last word.
    first.namespace().ip(&["link", "set", "eth0", "down"])?;
    first.kill_weaved()?;
    std::thread::sleep(PAUSE);
    let failed = start_projects(&survivor, "failed")?;
    Ok(Failover { healthy, failed })
}

/// Starts the projects whose names have this prefix, one after the other; returns the seconds
fn start_projects(docker: &Docker, prefix: &str) -> Result<f64> {
    let path = docker.host().files().join("compose.yaml");
    let service = format!("services: {{web: {{image: {IMAGE}, command: sleep 1000000}}}}\n");
    std::fs::write(&path, service + "networks: {default: {driver: weave}}\n")?;
    let file = format!("--file={}", path.display());
    let compose = docker.proxied().version(&Release::compose()?);
    let begun = Instant::now();
    for number in 0..PROJECTS {
        compose.output(&[
            &file,
            "--project-name",
            &format!("{prefix}{number}"),
            "up",
            "--detach",
        ])?;
    }
    Ok(begun.elapsed().as_secs_f64())
}

pub(crate) fn table(rounds: &[Failover]) -> Option<Table> {
    let lines: &[Line<Failover>] = &[
        ("while their host runs, s", |round| round.healthy),
        ("10 s after it has lost its power, s", |round| round.failed),
        ("ratio", Failover::ratio),
    ];
    Table::of_rounds("compose up of six projects on another host", rounds, lines)
}
