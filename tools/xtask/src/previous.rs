//! The programs of earlier releases, for the scenarios about upgrades and for snapshots.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use releases::Release;

use crate::build::Workspace;
use crate::command::{cargo, run};
use crate::package;

/// Directory beside cargo's output, used by the lab
const DIRECTORY: &str = "releases";
const PROGRAMS: [&str; 3] = ["weaved", "weavectl", "weave-docker"];
const UNITS: [&str; 2] = ["weaved.service", "weave-docker.service"];

/// Kind of build
#[derive(Debug, Clone, Copy)]
enum Profile {
    Debug,
    Release,
    Static,
}

/// Builds the programs, unless they exist, and puts the units of the release beside them
pub(crate) fn programs(release: Release) -> Result<()> {
    provide(release, &Workspace::find()?.directory(DIRECTORY)?, Profile::Debug)
}

/// Builds the latest release for a benchmark, as the packages are built or else by `cargo build --release`
pub(crate) fn optimized(releases: &Path, is_static: bool) -> Result<()> {
    let profile = if is_static {
        Profile::Static
    } else {
        Profile::Release
    };
    provide(releases::LATEST, releases, profile)
}

fn provide(Release { version, commit }: Release, releases: &Path, profile: Profile) -> Result<()> {
    let directory = releases.join(version);
    let wanted = match profile {
        Profile::Debug => commit.to_owned(),
        Profile::Release | Profile::Static => format!("{commit} {profile:?}"),
    };
    let stamp = directory.join("commit");
    if fs::read_to_string(&stamp).is_ok_and(|built| built == wanted) {
        return Ok(());
    }
    println!("building release {version} in {}", directory.display());
    build(&Workspace::find()?, commit, &directory, profile)
        .with_context(|| format!("cannot build release {version}, which needs commit {commit} in git"))?;
    fs::write(stamp, wanted).with_context(|| format!("cannot write the commit of release {version}"))
}

fn build(workspace: &Workspace, commit: &str, directory: &Path, profile: Profile) -> Result<()> {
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
    let plain = |name: &str| {
        let mut command = cargo();
        command.args(["build", "--locked", "--profile", name]);
        command.args(PROGRAMS.map(|program| format!("--bin={program}")));
        command
    };
    let (mut command, built) = match profile {
        Profile::Debug => (plain("dev"), output.join("debug")),
        Profile::Release => (plain("release"), output.join("release")),
        Profile::Static => {
            let (command, target) = package::static_build(&source)?;
            (command, output.join(target).join("dist"))
        }
    };
    command.arg("--manifest-path").arg(source.join("Cargo.toml"));
    run(command.arg("--target-dir").arg(&output))?;
    for (from, names) in [(built, &PROGRAMS[..]), (source.join("packaging"), &UNITS)] {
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
