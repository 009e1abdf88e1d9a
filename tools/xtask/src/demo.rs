//! The demonstration: three hosts, on kernels with and without Open vSwitch.

use std::process::Command;

use anyhow::Result;
use clap::ValueEnum;

use crate::build::{self, Workspace};
use crate::command::{quoted, run};
use crate::guest::{Guest, UserMode, WHOLE_RUN};
use crate::runs::has_open_vswitch;
use crate::setup::{ensure_root_for_hosts, setup_for_demo};
use crate::stage::Stages;
use crate::threads;

/// Demonstration beside the usual one
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Topic {
    /// A real cluster of two nodes gets its network from the manifest
    Kubernetes,
}

/// Runs the scenario in which a cluster gets its network, which tells each step
pub(crate) fn kubernetes() -> Result<()> {
    let workspace = Workspace::find()?;
    let mut stages = Stages::default();
    stages.run("setup", || {
        setup_for_demo()?;
        crate::kubernetes::download(crate::suite::Suite::Stable)
    })?;
    stages.run("build", build::all_programs)?;
    stages.run("a cluster of two nodes", || {
        run(Command::new(workspace.program("weave-lab")).args(["run", "--filter=kubernetes-first-steps"]))
    })?;
    stages.summary();
    Ok(())
}

/// Installs requirements, builds, and runs the demonstration
pub(crate) fn demo() -> Result<()> {
    let workspace = Workspace::find()?;
    let mut stages = Stages::default();
    ensure_root_for_hosts()?;
    let download = || setup_for_demo().and_then(|()| UserMode::Debian.provide_if_needed());
    let build = || run(&mut build::programs(&["--bin=weaved", "--bin=weavectl"]));
    // One waits for the network, the other for the CPUs.
    stages.run("setup and build", || threads::both(download, build))?;
    let path = |name| quoted(&workspace.program(name).to_string_lossy());
    let line = format!("WEAVE_BIN_DIR={} {}", path(""), path("examples/demo"));
    if !has_open_vswitch() {
        stages.run("three hosts on a kernel with Open vSwitch", || {
            Guest::new(WHOLE_RUN).with_user_mode(UserMode::Debian).run(&line)
        })?;
    }
    stages.run("three hosts on this kernel", || {
        run(Command::new("sh").args(["-c", &line]))
    })?;
    stages.summary();
    println!("\nall checks passed; this build is not optimized: docs/benchmarks.md has the speed");
    Ok(())
}
