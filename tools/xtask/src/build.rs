//! Builds of this workspace, and their output directories.

use std::path::PathBuf;
use std::process::Command;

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

    /// Returns the path of a program of the development build
    pub(crate) fn program(&self, name: &str) -> PathBuf {
        self.target.join("debug").join(name)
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

/// Returns the command that builds these programs, or with `--bins` all, as the tests need them
///
/// The demo is an example: like a test, it selects the features of all development dependencies. With other features
/// of shared crates, this build and [`all`] would each start from the beginning.
pub(crate) fn programs(selection: &[&str]) -> Command {
    let mut command = cargo();
    command
        .args(["build", "--workspace", "--example=demo"])
        .args(selection);
    command
}

/// Builds all programs of the workspace
pub(crate) fn all_programs() -> Result<()> {
    run(&mut programs(&["--bins"]))
}

/// Builds all programs and tests of the workspace
pub(crate) fn all() -> Result<()> {
    run(&mut programs(&["--bins", "--tests"]))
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
        "--tests",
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
