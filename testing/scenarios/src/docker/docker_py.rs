//! docker-py's own tests, directly with Docker and through weave-docker, on two hosts in parallel: tests that pass
//! directly have to pass through weave-docker.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::command::Background;
use lab::docker::{Client, Docker};
use lab::download::downloaded;
use lab::requirement::Kernel;
use lab::requirement::Skip;
use lab::topology::Lab;
use lab::weave::Launch;
use serde::Deserialize;

use super::two_hosts;
use crate::scenario::Scenario;

/// Time limit for hundreds of external tests, run twice
const HOURS: Duration = Duration::from_secs(3600);

pub(crate) const ALL: Scenario = Scenario::new(
    "docker-py",
    "docker-py's own tests pass through weave-docker as with Docker itself",
    |lab| compare(lab, &["."]),
)
// The kernel makes no difference, and a guest would take hours.
.on(Kernel::Plain)
.within(HOURS);

/// Directory of the tests, installed by `cargo xtask test docker-py`, relative to the build directory
const SUITE: &str = "docker-py/root";

const PLUGIN: &str = include_str!("../../docker-py/plugin.py");
const NOT_RUN: &str = include_str!("../../docker-py/not-run.txt");

/// Time limits of one test, and of all; beside the other scenarios of their part, all take 20 minutes on two cores
const TEST_LIMIT: &str = "--timeout=60";
const SUITE_LIMIT: Duration = Duration::from_secs(3000);

/// Images of the tests, and their default programs
const IMAGES: [(&str, &str); 4] = [
    ("alpine:3.10", "CMD [\"/bin/sh\"]"),
    ("alpine:latest", "CMD [\"/bin/sh\"]"),
    ("busybox:latest", "CMD [\"sh\"]"),
    ("hello-world:latest", "CMD [\"true\"]"),
];

fn compare(lab: &mut Lab, tests: &[&str]) -> Result<()> {
    let suite = Suite::find()?;
    let [docker1, docker2] = two_hosts(lab, &Launch::plain())?;
    for docker in [&docker1, &docker2] {
        suite.prepare(docker)?;
    }
    let [direct, proxied] = suite.both(
        [(&docker1, docker1.direct()), (&docker2, docker2.proxied())],
        tests,
    )?;
    let count = |wanted: &str| direct.values().filter(|test| test.outcome == wanted).count();
    println!(
        "{} tests at Docker itself: {} passed, {} failed, {} skipped",
        direct.len(),
        count("passed"),
        count("failed"),
        count("skipped")
    );
    let suspects = worse(&direct, &proxied);
    // On a busy machine a test may fail by chance, so each gets a second attempt with both.
    let mut again = Vec::new();
    if !suspects.is_empty() {
        println!("run again: {suspects:?}");
        let [direct, proxied] = suite.both(
            [(&docker1, docker1.direct()), (&docker2, docker2.proxied())],
            &suspects,
        )?;
        for name in worse(&direct, &proxied) {
            let why = proxied
                .get(name)
                .map_or("it was not run", |test| test.why.as_str());
            again.push(format!("{name}: {why}"));
        }
    }
    ensure!(
        again.is_empty(),
        "{} tests pass at Docker itself and fail by weave-docker:\n{}",
        again.len(),
        again.join("\n")
    );
    Ok(())
}

/// Results of all tests
type Outcomes = BTreeMap<String, Outcome>;

/// Result of a test
#[derive(Debug, Deserialize)]
struct Outcome {
    outcome: String,
    why: String,
}

/// Returns the tests that pass directly, but not through weave-docker
fn worse<'a>(direct: &'a Outcomes, proxied: &Outcomes) -> Vec<&'a str> {
    let passes = |outcomes: &Outcomes, name: &str| {
        let found = outcomes.get(name);
        found.is_some_and(|test| test.outcome == "passed")
    };
    let names = direct.keys().map(String::as_str);
    names
        .filter(|name| passes(direct, name) && !passes(proxied, name))
        .collect()
}

/// Directory of docker-py and its tests
#[derive(Debug)]
struct Suite {
    directory: PathBuf,
}

impl Suite {
    fn find() -> Result<Self> {
        let directory = downloaded("WEAVE_DOCKER_PY", SUITE).context("a program in the root directory")?;
        ensure!(
            directory.join("suite").is_dir(),
            Skip(format!(
                "docker-py is not in {}; cargo xtask test docker-py fetches it",
                directory.display()
            ))
        );
        Ok(Self { directory })
    }

    /// Creates the images, and a copy of the tests, which write into their directory
    fn prepare(&self, docker: &Docker) -> Result<()> {
        let files = docker.host().files();
        let image = files.join("docker/image.tar");
        let image = image.to_str().context("a path that is not UTF-8")?;
        for (name, change) in IMAGES {
            let line = ["import", "--change", change, image, name];
            docker.direct().output(&line)?;
        }
        let plugin = files.join("plugin");
        fs::create_dir_all(&plugin)?;
        fs::write(plugin.join("weave_plugin.py"), PLUGIN)?;
        fs::write(files.join("not-run.txt"), NOT_RUN)?;
        Ok(())
    }

    /// Runs these tests with two clients in parallel
    fn both(&self, clients: [(&Docker, Client); 2], tests: &[&str]) -> Result<[Outcomes; 2]> {
        let mut under_way = Vec::new();
        for (docker, client) in clients {
            under_way.push((docker, self.start(docker, &client, tests)?));
        }
        let mut all = Vec::new();
        for (docker, tests) in under_way {
            let finished = tests.wait(SUITE_LIMIT)?;
            let outcomes = fs::read_to_string(docker.host().files().join("outcomes.json"));
            let outcomes = outcomes.with_context(|| format!("pytest tells nothing: {finished}"))?;
            all.push(serde_json::from_str(&outcomes).context("unexpected results")?);
        }
        all.try_into()
            .map_err(|_all| anyhow::anyhow!("as many as clients"))
    }

    fn start(&self, docker: &Docker, client: &Client, tests: &[&str]) -> Result<Background> {
        let files = docker.host().files();
        let (suite, packages) = (self.directory.join("suite"), self.directory.join("packages"));
        let path = std::env::join_paths([packages, suite.clone(), files.join("plugin")])?;
        let mut command = client.another("python3");
        command
            .args(["-B", "-s", "-m", "pytest", "-q", "-p", "weave_plugin", TEST_LIMIT])
            .args(["-p", "no:cacheprovider", "-p", "no:warnings", "--rootdir"])
            .arg(&suite)
            .args(
                tests
                    .iter()
                    .map(|test| suite.join("tests/integration").join(test)),
            )
            .env("PYTHONPATH", path)
            .env("HOME", files)
            .env("TMPDIR", "/run/tmp")
            .env("WEAVE_NOT_RUN", files.join("not-run.txt"))
            .env("WEAVE_OUTCOMES", files.join("outcomes.json"))
            .current_dir(&suite);
        Background::start(command)
    }
}
