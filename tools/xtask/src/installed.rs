//! Test of the installation from source, as docs/install.md describes it.

use std::process::Command;

use anyhow::Result;

use crate::build::{self, Workspace};
use crate::command::{cargo, run};
use crate::requirements;
use crate::setup::setup;
use crate::suite::Suite;

/// The main job without and with Docker, and what depends on the release profile
const SCENARIOS: [&str; 3] = ["kernel-path", "docker-first-steps", "state-damaged"];

/// Installs the last commit outside the checkout, and runs hosts with these programs
pub(crate) fn test() -> Result<()> {
    let workspace = Workspace::find()?;
    setup()?;
    requirements::provide(&SCENARIOS.map(str::to_owned), Suite::Stable)?;
    build::all_programs()?;
    let root = tempfile::tempdir()?;
    run(cargo()
        .current_dir(root.path())
        .args(["install", "--locked", "--root=.", "--git"])
        .arg(format!("file://{}", workspace.root.display()))
        .args(["daemon", "ctl", "docker-agent", "cni-plugin", "--target-dir"])
        .arg(workspace.directory("installed")?))?;
    run(Command::new(workspace.program("weave-lab"))
        .current_dir(root.path())
        .env("WEAVE_BIN_DIR", root.path().join("bin"))
        .arg("run")
        .args(SCENARIOS.map(|name| format!("--filter={name}"))))
}
