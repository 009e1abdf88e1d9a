//! The programs of earlier releases, for the scenarios about upgrades and for snapshots.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use releases::Release;

use crate::architecture::Architecture;
use crate::build::Workspace;
use crate::command::{cargo, run};
use crate::{cache, package};

/// Directory beside cargo's output in which the lab finds a link for each version
const DIRECTORY: &str = "releases";
const UNITS: [&str; 2] = ["weaved.service", "weave-docker.service"];

const MANIFEST: &str = "weave-net.yaml";

/// Number of the set of files in an entry of the cache
const CONTENT: u8 = 3;

/// Replaces the profiles of each release, so that all share their dependencies; only cryptography needs its speed
const DEBUG_PROFILE: &str = r#"
[profile.dev]
debug = false
debug-assertions = false
overflow-checks = true
incremental = false

[profile.dev.package]
"*".codegen-units = 1
argon2.opt-level = 3
blake2.opt-level = 3
blake3.opt-level = 2
curve25519-dalek.opt-level = 2
ring.opt-level = 2
"#;

/// The profile of packages, for a test of their files and scripts
const UNOPTIMIZED_DIST: &str = r#"
[profile.dist]
inherits = "dev"
strip = true
"#;

/// Kind of build
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Profile {
    Debug,
    /// Like [`Self::Debug`], but only weaved and weavectl
    Daemon,
    Release,
    Static,
}

/// Builds the programs of these releases, unless the cache has them, and puts their units beside them
pub(crate) fn programs(releases: &[Release]) -> Result<()> {
    provide(
        releases,
        &Workspace::find()?.directory(DIRECTORY)?,
        Profile::Debug,
    )
}

/// Like [`programs`], for weaved and weavectl of one release; the others would double the gate's wait
pub(crate) fn daemon(release: Release) -> Result<()> {
    provide(
        &[release],
        &Workspace::find()?.directory(DIRECTORY)?,
        Profile::Daemon,
    )
}

/// Builds releases for a benchmark, as the packages are built or else by `cargo build --release`
pub(crate) fn optimized(releases: &[Release], links: &Path, is_static: bool) -> Result<()> {
    let profile = if is_static {
        Profile::Static
    } else {
        Profile::Release
    };
    provide(releases, links, profile)
}

/// Has a release build its own Debian package, unless the cache has it
pub(crate) fn debian_package(Release { version, commit }: Release) -> Result<()> {
    let file = format!("{version}.deb");
    let workspace = Workspace::find()?;
    let entry = cache::entry(&format!("package-{version}-{commit}"), |directory| {
        println!("packaging release {version}");
        let scratch = tempfile::tempdir_in(workspace.scratch()?)?;
        let clone = scratch.path();
        // Its xtask reads the time of the commit from git.
        run(Command::new("git")
            .args(["clone", "--quiet", "--no-checkout"])
            .arg(&workspace.root)
            .arg(clone))?;
        run(Command::new("git")
            .args(["checkout", "--quiet", commit])
            .current_dir(clone))?;
        replace_profiles(&clone.join("Cargo.toml"))?;
        run(cargo()
            .args(["xtask", "package", "deb"])
            .current_dir(clone)
            .env("CARGO_TARGET_DIR", clone.join("target")))?;
        let architecture = Architecture::of_this_machine()?.debian_name();
        let package = clone.join(format!("target/package/weave_{version}_{architecture}.deb"));
        fs::copy(package, directory.join(&file))
            .map(drop)
            .context("cannot keep the package")
    })?;
    fs::copy(entry.join(&file), workspace.directory(DIRECTORY)?.join(&file))
        .map(drop)
        .context("cannot copy the package")
}

/// Unpacks the sources of a release below a directory; returns their own directory
fn sources(Release { version, commit }: Release, parent: &Path) -> Result<PathBuf> {
    let source = parent.join(version);
    let archive = parent.join("source.tar");
    fs::create_dir_all(&source).context("cannot create the directory for the sources")?;
    run(Command::new("git")
        .arg("-C")
        .arg(&Workspace::find()?.root)
        .args(["archive", "--output"])
        .arg(&archive)
        .arg(commit))
    .with_context(|| {
        format!(
            "release {version} needs commit {commit} in git; in a shallow clone, run git fetch --unshallow"
        )
    })?;
    // With the times of the commit, cargo could take the crates of another release for these.
    run(Command::new("tar")
        .args(["--extract", "--touch", "--file"])
        .arg(&archive)
        .arg("-C")
        .arg(&source))?;
    Ok(source)
}

/// Returns the directory of the cache with the sources of a release
pub(crate) fn cached_sources(release: Release) -> Result<PathBuf> {
    let unpack = |directory: &Path| sources(release, directory).map(drop);
    Ok(cache::entry(&format!("sources-{}", release.commit), unpack)?.join(release.version))
}

fn provide(releases: &[Release], links: &Path, profile: Profile) -> Result<()> {
    let scratch = links.join("build");
    fs::create_dir_all(&scratch).with_context(|| format!("cannot create {}", scratch.display()))?;
    for &release in releases {
        let name = format!("release-{}-{profile:?}-{CONTENT}", release.commit).to_lowercase();
        let entry = cache::entry(&name, |directory| build(release, profile, &scratch, directory))
            .with_context(|| format!("cannot build release {}", release.version))?;
        let link = links.join(release.version);
        let _absent = fs::remove_dir_all(&link);
        symlink(entry, &link).with_context(|| format!("cannot create {}", link.display()))?;
    }
    // The builds take gigabytes.
    fs::remove_dir_all(&scratch).with_context(|| format!("cannot remove {}", scratch.display()))
}

fn build(release: Release, profile: Profile, scratch: &Path, directory: &Path) -> Result<()> {
    println!("building release {}", release.version);
    let source = sources(release, scratch)?;
    let manifest = source.join("Cargo.toml");
    let output = scratch.join("target");
    let mut programs = vec!["weaved", "weavectl", "weave-docker"];
    let mut manifests = Vec::new();
    if profile == Profile::Daemon {
        programs.retain(|program| *program != "weave-docker");
    } else if release.is_since(releases::V0_3_0) {
        programs.extend(["weave-cni", "weave-kube"]);
        manifests.push(MANIFEST);
        run(Command::new("cp")
            .arg("--recursive")
            .arg(source.join("packaging/kubernetes/chart"))
            .arg(directory))?;
    }
    let plain = |name: &str| {
        let mut command = cargo();
        command.args(["build", "--locked", "--profile", name]);
        command.args(programs.iter().map(|program| format!("--bin={program}")));
        command
    };
    let (mut command, built) = match profile {
        Profile::Debug | Profile::Daemon => {
            replace_profiles(&manifest)?;
            (plain("dev"), output.join("debug"))
        }
        Profile::Release => (plain("release"), output.join("release")),
        Profile::Static => {
            let (command, target) = package::static_build(&source)?;
            (command, output.join(target).join("dist"))
        }
    };
    command.arg("--manifest-path").arg(manifest);
    run(command.arg("--target-dir").arg(&output))?;
    for (from, names) in [
        (built, &programs[..]),
        (source.join("packaging"), &UNITS),
        (source.join("packaging/kubernetes"), &manifests),
    ] {
        for name in names {
            fs::copy(from.join(name), directory.join(name)).with_context(|| format!("cannot copy {name}"))?;
        }
    }
    Ok(())
}

/// Replaces the profiles, with which the manifest of each release ends
fn replace_profiles(manifest: &Path) -> Result<()> {
    let text = fs::read_to_string(manifest).context("cannot read the manifest")?;
    let (rest, _profiles) = text.split_once("\n[profile.").context("no profile")?;
    fs::write(manifest, format!("{rest}{DEBUG_PROFILE}{UNOPTIMIZED_DIST}"))
        .context("cannot write the manifest")
}
