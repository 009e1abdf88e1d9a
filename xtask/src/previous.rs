//! The programs of the version before this one, for the scenario about upgrades.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::build::Workspace;
use crate::command::{cargo, run};

/// Commit of that version; a release sets it to the release before
const COMMIT: &str = "49a954c299f8be669b0f2cc7ecbbb8db343d2ed5";
/// Directory beside cargo's output, used by the lab
const DIRECTORY: &str = "previous";
const PROGRAMS: [&str; 2] = ["weaved", "weavectl"];

/// Builds the programs, unless they exist
pub(crate) fn programs() -> Result<()> {
    let workspace = Workspace::find()?;
    let directory = workspace.directory(DIRECTORY)?;
    let stamp = directory.join("commit");
    if fs::read_to_string(&stamp).is_ok_and(|commit| commit == COMMIT) {
        return Ok(());
    }
    println!("building the version before this one in {}", directory.display());
    build(&workspace, &directory).with_context(|| format!("cannot build the release {COMMIT}"))?;
    fs::write(stamp, COMMIT).context("cannot write the commit of the version before")
}

fn build(workspace: &Workspace, directory: &Path) -> Result<()> {
    let (source, output) = (directory.join("source"), directory.join("build"));
    let archive = directory.join("source.tar");
    fs::create_dir_all(&source).context("cannot create the directory for the sources")?;
    run(Command::new("git")
        .arg("-C")
        .arg(&workspace.root)
        .args(["archive", "--output"])
        .arg(&archive)
        .arg(COMMIT))?;
    run(Command::new("tar")
        .arg("-xf")
        .arg(&archive)
        .arg("-C")
        .arg(&source))?;
    let mut command = cargo();
    command.args(["build", "--manifest-path"]);
    command
        .arg(source.join("Cargo.toml"))
        .arg("--target-dir")
        .arg(&output);
    for program in PROGRAMS {
        command.args(["--bin", program]);
    }
    run(&mut command)?;
    for program in PROGRAMS {
        fs::copy(output.join("debug").join(program), directory.join(program))
            .with_context(|| format!("cannot copy {program}"))?;
    }
    // The build takes gigabytes.
    for unneeded in [&source, &output] {
        fs::remove_dir_all(unneeded).with_context(|| format!("cannot remove {}", unneeded.display()))?;
    }
    fs::remove_file(&archive).context("cannot remove the archive of the sources")
}
