//! Builds of this workspace, and their output directories.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde::Deserialize;

use crate::command::{cargo, output, run};

/// Packages of this workspace, its directory, and the one of cargo's output
#[derive(Debug, Deserialize)]
pub(crate) struct Workspace {
    /// Directory of the workspace
    #[serde(rename = "workspace_root")]
    pub(crate) root: PathBuf,
    #[serde(rename = "target_directory")]
    target: PathBuf,
    packages: Vec<Package>,
}

/// A package of this workspace
#[derive(Debug, Deserialize)]
struct Package {
    name: String,
    version: String,
}

impl Workspace {
    /// Gets the description of the workspace from cargo
    pub(crate) fn find() -> Result<Self> {
        let text = output(cargo().args(["metadata", "--format-version=1", "--no-deps", "--offline"]))?;
        serde_json::from_str(&text).context("cargo metadata is not as expected")
    }

    /// Returns the version of the programs
    pub(crate) fn version(&self) -> Result<&str> {
        let daemon = self.packages.iter().find(|package| package.name == "daemon");
        let daemon = daemon.context("the workspace has no package daemon")?;
        Ok(&daemon.version)
    }

    /// Returns the path of a program built with this profile
    pub(crate) fn program(&self, profile: Profile, name: &str) -> PathBuf {
        self.target.join(profile.directory()).join(name)
    }

    /// Creates a directory for files of one run
    pub(crate) fn scratch(&self) -> Result<PathBuf> {
        self.directory("xtask")
    }

    /// Creates a directory beside cargo's output
    pub(crate) fn directory(&self, name: &str) -> Result<PathBuf> {
        let path = self.target.join(name);
        std::fs::create_dir_all(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(path)
    }
}

/// A cargo profile
#[derive(Debug, Clone, Copy)]
pub(crate) enum Profile {
    /// For tests: with overflow checks, and mostly built for the unit tests anyway
    Dev,
    /// For measurements and the demo
    Release,
}

impl Profile {
    const fn name(self) -> &'static str {
        match self {
            Self::Dev => "dev",
            Self::Release => "release",
        }
    }

    const fn directory(self) -> &'static str {
        match self {
            Self::Dev => "debug",
            Self::Release => "release",
        }
    }
}

/// Builds the programs that the demo shows
///
/// The demo is an example: like a test, that selects the features of all development dependencies, so [`all`]
/// continues from this build.
pub(crate) fn demo() -> Result<()> {
    run(cargo().args([
        "build",
        "--workspace",
        "--bin=weaved",
        "--bin=weavectl",
        "--example=demo",
    ]))
}

/// Builds all programs and tests of the workspace with the test profile
///
/// A single run of cargo: separate runs would select other features of shared crates, and rebuild those.
pub(crate) fn all() -> Result<()> {
    run(cargo().args(["build", "--workspace", "--bins", "--tests"]))
}

/// Builds all programs of the workspace with the test profile
///
/// One small test is built with them: its development dependencies select the same features of shared crates as
/// [`all`], so that neither build makes the other one start again.
pub(crate) fn all_programs() -> Result<()> {
    run(cargo().args(["build", "--workspace", "--bins", "--test=kernel"]))
}

/// Builds these programs
pub(crate) fn programs(profile: Profile, programs: &[&str]) -> Result<()> {
    let mut command = cargo();
    command.args(["build", "--profile", profile.name()]);
    for program in programs {
        command.args(["--bin", program]);
    }
    run(&mut command)
}

/// Builds the test with this name, and returns its program
pub(crate) fn test_program(test: &str) -> Result<PathBuf> {
    #[derive(Deserialize)]
    struct Message {
        executable: Option<PathBuf>,
        target: Option<Target>,
    }
    #[derive(Deserialize)]
    struct Target {
        name: String,
    }
    let line = [
        "test",
        "--no-run",
        "--message-format=json",
        "--workspace",
        "--test",
        test,
    ];
    let text = output(cargo().args(line))?;
    let messages = text
        .lines()
        .filter_map(|line| serde_json::from_str::<Message>(line).ok());
    messages
        .filter(|message| message.target.as_ref().is_some_and(|target| target.name == test))
        .find_map(|message| message.executable)
        .with_context(|| format!("cargo built no test {test}"))
}
