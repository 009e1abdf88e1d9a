//! The interface of the programs: the comparison with the snapshots of releases, and the taking of a snapshot.
//!
//! Unit tests of `api` and `daemon` compare the routes and the metrics, which include those of both back ends there.

mod command_lines;
pub(crate) mod inputs;
mod requests;
mod results;

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use lab::backend;
use lab::command::{DEADLINE, run};
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::weave::Version;
use releases::{Part, Release};

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "interface",
    "command lines, variables, exit codes and output of each release work as they did",
    compare,
);

pub(crate) const SNAPSHOT: Scenario = Scenario::new(
    "snapshot",
    "records the interface of a release, for cargo xtask snapshot",
    snapshot,
)
.on(Kernel::Any);

/// Name under which weavectl acts as the script of Weave Net
const OLD_NAME: &str = "weave";

fn compare(lab: &mut Lab) -> Result<()> {
    let programs = Programs::create(lab, Version::This)?;
    prints_versions(&programs)?;
    let lines = releases::promised(Part::CommandLines)?;
    let mut breaks = Vec::new();
    for (part, present) in [
        (Part::CommandLines, command_lines::accepted(&programs, lines)?),
        (Part::Variables, command_lines::variables(&programs)?),
        (Part::Results, results::facts(lab, &programs)?),
    ] {
        println!("{part:?}: {} facts", present.len());
        breaks.extend(
            releases::check(part, &present)
                .err()
                .map(|error| format!("{error:#}")),
        );
    }
    ensure!(breaks.is_empty(), "{}", breaks.join("\n"));
    Ok(())
}

/// The version is the second word of one line; only the long flag adds the commit
fn prints_versions(programs: &Programs) -> Result<()> {
    for program in command_lines::PROGRAMS {
        let print = |flag| run(programs.command(&format!("{program} {flag}"))?, DEADLINE)?.ok();
        let version = format!("{program} {}", env!("CARGO_PKG_VERSION"));
        let (short, long) = (print("-V")?, print("--version")?);
        ensure!(short == format!("{version}\n"), "{short:?}");
        let commit = long
            .strip_prefix(&format!("{version} ("))
            .and_then(|rest| rest.strip_suffix(")\n"));
        let is_commit = |text: &str| text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        ensure!(
            commit.is_some_and(|text| is_commit(text) || text == "unknown commit"),
            "{long:?}"
        );
    }
    Ok(())
}

fn snapshot(lab: &mut Lab) -> Result<()> {
    let version = std::env::var("WEAVE_RELEASE").context("no release; run cargo xtask snapshot VERSION")?;
    let release = Release::find(&version)?;
    fs::create_dir_all(release.directory())?;
    // The back end makes no difference to these, and a guest starts programs slowly.
    if !backend::is_openvswitch() {
        let programs = Programs::create(lab, Version::Released(release))?;
        release.record(Part::CommandLines, command_lines::facts(&programs)?)?;
        release.record(Part::Variables, command_lines::variables(&programs)?)?;
        release.record(Part::Results, results::facts(lab, &programs)?)?;
        if release.is_since(releases::V0_3_0) {
            let facts = crate::upgrade::stored::facts(&mut Lab::new()?, Version::Released(release))?;
            releases::stored::record(release, facts)?;
        }
    }
    requests::record(lab, release)
}

/// The programs of a version on a host
#[derive(Debug)]
struct Programs {
    host: Host,
    version: Version,
}

impl Programs {
    fn create(lab: &mut Lab, version: Version) -> Result<Self> {
        let host = lab.host("alone")?;
        symlink(version.program("weavectl")?, host.files().join(OLD_NAME))?;
        Ok(Self { host, version })
    }

    /// Returns the help that follows a line; none if the line is refused
    fn help(&self, line: &str) -> Result<Option<String>> {
        let finished = run(self.command(&format!("{line} --help"))?, DEADLINE)?;
        Ok(finished.ok().ok())
    }

    /// Returns the command for a line without quotes; it finds the weaved of this host, and no Docker
    fn command(&self, line: &str) -> Result<Command> {
        let mut words = line.split_whitespace();
        let program = words.next().context("an empty command line")?;
        let mut command = self.host.command(match program {
            OLD_NAME => self.host.files().join(OLD_NAME),
            program => self.version.program(program)?,
        });
        command
            .args(words)
            .env_remove("WEAVE_PASSWORD")
            .env("WEAVE_SOCKET", self.host.socket())
            .env(
                "DOCKER_HOST",
                format!("unix://{}/no-docker", self.host.files().display()),
            );
        Ok(command)
    }
}
