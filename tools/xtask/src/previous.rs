//! The programs of earlier releases, for the scenarios about upgrades and for snapshots.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use releases::Release;

use crate::build::Workspace;
use crate::command::{cargo, run};

/// Directory beside cargo's output, used by the lab
const DIRECTORY: &str = "releases";
const PROGRAMS: [&str; 3] = ["weaved", "weavectl", "weave-docker"];
const UNITS: [&str; 2] = ["weaved.service", "weave-docker.service"];

/// Builds the programs, unless they exist, and puts the units of the release beside them
pub(crate) fn programs(release: Release) -> Result<()> {
    let Release { version, commit } = release;
    let workspace = Workspace::find()?;
    let directory = workspace.directory(&format!("{DIRECTORY}/{version}"))?;
    let stamp = directory.join("commit");
    if fs::read_to_string(&stamp).is_ok_and(|built| built == commit) {
        return Ok(());
    }
    println!("building release {version} in {}", directory.display());
    build(&workspace, commit, &directory)
        .with_context(|| format!("cannot build release {version}, which needs commit {commit} in git"))?;
    fs::write(stamp, commit).with_context(|| format!("cannot write the commit of release {version}"))
}

fn build(workspace: &Workspace, commit: &str, directory: &Path) -> Result<()> {
    let (source, output) = (directory.join("source"), directory.join("build"));
    let archive = directory.join("source.tar");
    fs::create_dir_all(&source).context("cannot create the directory for the sources")?;
    run(Command::new("git")
        .arg("-C")
        .arg(&workspace.root)
        .args(["archive", "--output"])
        .arg(&archive)
        .arg(commit))?;
    run(Command::new("tar")
        .arg("-xf")
        .arg(&archive)
        .arg("-C")
        .arg(&source))?;
    let mut command = cargo();
    command.args(["build", "--locked", "--manifest-path"]);
    command
        .arg(source.join("Cargo.toml"))
        .arg("--target-dir")
        .arg(&output);
    for program in PROGRAMS {
        command.args(["--bin", program]);
    }
    run(&mut command)?;
    for (from, names) in [
        (output.join("debug"), &PROGRAMS[..]),
        (source.join("packaging"), &UNITS),
    ] {
        for name in names {
            fs::copy(from.join(name), directory.join(name)).with_context(|| format!("cannot copy {name}"))?;
        }
    }
    // The build takes gigabytes.
    for unneeded in [&source, &output] {
        fs::remove_dir_all(unneeded).with_context(|| format!("cannot remove {}", unneeded.display()))?;
    }
    fs::remove_file(&archive).context("cannot remove the archive of the sources")
}
