//! Snapshots of the interface of a release.

use std::process::Command;

use anyhow::Result;
use releases::Release;

use crate::build::{self, Workspace};
use crate::command::{quoted, run};
use crate::guest::{Guest, WHOLE_RUN};
use crate::runs::has_open_vswitch;
use crate::{previous, setup};

/// Builds the release, and has the lab record its interface with both back ends
pub(crate) fn snapshot(version: &str) -> Result<()> {
    let release = Release::find(version)?;
    setup::setup()?;
    previous::programs(&[release])?;
    build::all_programs()?;
    let lab = Workspace::find()?.program("weave-lab");
    let lab = quoted(&lab.to_string_lossy());
    let line = |backend| format!("WEAVE_RELEASE={version} {lab} act snapshot --backend={backend}");
    let here = |line: String| run(Command::new("sh").args(["-c", &line]));
    here(line("bridge"))?;
    match has_open_vswitch() {
        true => here(line("openvswitch"))?,
        false => Guest::new(WHOLE_RUN).run(&line("openvswitch"))?,
    }
    println!("the snapshot is in testing/releases/{version}");
    Ok(())
}
