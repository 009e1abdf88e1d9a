//! Time to start a Docker container, with and without the network.

use std::time::Instant;

use anyhow::Result;
use lab::docker::{Client, Docker, IMAGE, Release};
use lab::topology::Lab;
use lab::weave::Launch;
use serde::{Deserialize, Serialize};

use crate::series::Series;
use crate::table::{Line, Table};

/// Name of each container
const NAME: &str = "started";
/// A network of Docker's own driver
const OWN: &str = "own";
/// A network of our driver
const OURS: &str = "ours";
/// Number of `docker run` of each kind in a round; a single one varies by a third
const RUNS: usize = 4;
/// Number of services of the project
const SERVICES: usize = 10;

/// Durations of `docker start`, in ms
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Starts {
    /// Version of Docker on this machine
    pub docker: Release,
    /// Its version number
    pub version: String,
    /// With `--net=none`
    pub without: f64,
    /// With Docker's own bridge
    pub bridge: f64,
    /// With a network of Docker's own driver: `docker network create`
    pub own: f64,
    /// With only this network: `--net=none` through the proxy
    pub alone: f64,
    /// With this network beside Docker's bridge: through the proxy
    pub beside: f64,
    /// Whole commands, if measured
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commands: Option<Commands>,
}

/// Durations of whole commands through the proxy, relative to those on a network of Docker's own driver without it
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Commands {
    /// `docker run --detach` on a network of a project
    pub run: f64,
    /// `docker compose up` of ten services
    pub compose: f64,
}

impl Starts {
    /// Returns the time added by the network, in ms
    pub fn added(&self) -> f64 {
        self.alone - self.without
    }

    /// Returns the time added by a network of Docker's own driver, in ms
    pub fn added_by_own(&self) -> f64 {
        self.own - self.without
    }

    /// Returns the time added by the network beside Docker's bridge, in ms
    pub fn added_beside(&self) -> f64 {
        self.beside - self.bridge
    }
}

/// Starts a container of each kind in each round; reports progress to `log`
pub fn measure(release: Release, rounds: u16, log: &mut impl FnMut(&str)) -> Result<Vec<Starts>> {
    let mut lab = Lab::with_docker(release)?;
    let host = lab.host("k1")?;
    let [mut docker] = Docker::boot([&host])?;
    host.launch(&Launch::plain())?;
    docker.start_agent(&[])?;
    let (direct, proxied) = (docker.direct(), docker.proxied());
    let version = direct.run(&["version", "--format={{.Server.Version}}"])?.ok()?;
    let version = version.trim();
    log(&format!("  Docker {version}"));
    direct.run(&["network", "create", OWN])?.ok()?;
    proxied.output(&["network", "create", "--driver=weave", OURS])?;
    // The first start of each kind only fills the caches.
    for client in [&direct, &proxied] {
        start(client, &[])?;
    }
    run(&proxied, OURS)?;
    (1..=rounds)
        .map(|round| {
            let sample = Starts {
                docker: release,
                version: version.to_owned(),
                without: start(&direct, &["--net=none"])?,
                beside: start(&proxied, &[])?,
                bridge: start(&direct, &[])?,
                own: start(&direct, &["--net", OWN])?,
                alone: start(&proxied, &["--net=none"])?,
                commands: Some(Commands {
                    run: ratio_of_runs(&proxied, &direct)?,
                    compose: ratio_of_projects(&docker)?,
                }),
            };
            log(&format!(
                "  round {round} of {rounds}: {:.0} ms, with the network {:.0} ms",
                sample.without, sample.alone
            ));
            Ok(sample)
        })
        .collect()
}

fn start(client: &Client, options: &[&str]) -> Result<f64> {
    let line = [&["create", "--name", NAME], options, &[IMAGE, "sleep", "1000000"]];
    client.run(&line.concat())?.ok()?;
    let begun = Instant::now();
    client.run(&["start", NAME])?.ok()?;
    let took = begun.elapsed();
    client.remove(&[NAME])?;
    Ok(took.as_secs_f64() * 1e3)
}

/// Returns the time of some runs on our network, relative to as many on Docker's; they take turns
fn ratio_of_runs(proxied: &Client, direct: &Client) -> Result<f64> {
    let mut ours = 0.0;
    let mut dockers = 0.0;
    for _turn in 0..RUNS {
        ours += run(proxied, OURS)?;
        dockers += run(direct, OWN)?;
    }
    Ok(ours / dockers)
}

/// Likewise for `compose up`; each kind follows the removal of the other one once
fn ratio_of_projects(docker: &Docker) -> Result<f64> {
    let ours = || compose_up(docker, &docker.proxied(), "weave");
    let dockers = || compose_up(docker, &docker.direct(), "bridge");
    let first = ours()?;
    let between = dockers()? + dockers()?;
    Ok((first + ours()?) / between)
}

/// Returns the time of `docker run` on a network, in seconds
fn run(client: &Client, network: &str) -> Result<f64> {
    let begun = Instant::now();
    client.sleeper(NAME, &["--net", network])?;
    let took = begun.elapsed();
    client.remove(&[NAME])?;
    Ok(took.as_secs_f64())
}

/// Returns the time of `docker compose up` for a project with a network of this driver, in seconds
fn compose_up(docker: &Docker, client: &Client, driver: &str) -> Result<f64> {
    let service = |number| format!("  s{number}: {{image: {IMAGE}, command: sleep 1000000}}\n");
    let services: String = (0..SERVICES).map(service).collect();
    let path = docker.host().files().join("compose.yaml");
    std::fs::write(
        &path,
        format!("services:\n{services}networks: {{default: {{driver: {driver}}}}}\n"),
    )?;
    let file = format!("--file={}", path.display());
    let compose = client.version(&Release::compose()?);
    let begun = Instant::now();
    compose.output(&[&file, "--project-name", driver, "up", "--detach"])?;
    let took = begun.elapsed();
    compose.output(&[&file, "--project-name", driver, "down", "--timeout=0"])?;
    Ok(took.as_secs_f64())
}

/// Returns the results with this version of Docker as a table
pub(crate) fn table(release: Release, samples: &[Starts]) -> Option<Table> {
    let mut rounds = samples.to_vec();
    rounds.retain(|round| round.docker == release);
    let title = format!("docker start, Docker {}", rounds.first()?.version);
    let lines: &[Line<Starts>] = &[
        ("without a network, ms", |it| it.without),
        ("with this network, ms", |it| it.alone),
        ("with Docker's bridge, ms", |it| it.bridge),
        ("with both, ms", |it| it.beside),
        ("with a network of Docker's driver, ms", |it| it.own),
        ("added by this network, ms", Starts::added),
        ("added beside Docker's bridge, ms", Starts::added_beside),
        ("added by a network of Docker's driver, ms", Starts::added_by_own),
    ];
    let mut table = Table::of_rounds(&title, &rounds, lines)?;
    let commands: [Line<Commands>; 2] = [
        ("docker run, relative to Docker's driver", |it| it.run),
        ("compose up of ten, relative to the same", |it| it.compose),
    ];
    for (label, value) in commands
        .iter()
        .filter(|_| rounds.iter().any(|round| round.commands.is_some()))
    {
        let series: Series = rounds
            .iter()
            .flat_map(|round| &round.commands)
            .map(value)
            .collect();
        table.row([(*label).to_owned(), series.to_string()]);
    }
    Some(table)
}
