//! Packages for users: `.deb`, `.rpm`, a tarball with an installer, and a container image.
//!
//! ```text
//!  static programs ──► tree: usr/, etc/ ──┬──► dpkg-deb
//!                                         ├──► rpmbuild
//!                                         ├──► tar, with install.sh
//!                                         └──► images for `docker load` and Kubernetes
//! ```
//! The programs are statically linked, so they run on every distribution. Packing them twice gives the same bytes:
//! files have the time of the commit, and no path of the build machine is in them.

mod deb;
mod description;
mod image;
mod notices;
mod programs;
pub(crate) mod release;
mod rpm;
mod tarball;
mod tree;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use clap::ValueEnum;
use nix::sys::stat::{Mode, umask};

use self::description::{Origin, Package};
pub(crate) use self::programs::{static_build, static_programs};
use self::tree::Tree;
use crate::apt::DEBIAN_KEYS;
use crate::architecture::Architecture;
use crate::build::Workspace;
use crate::command::output;
use crate::setup::{Needed, setup_only};
use crate::stage::Stages;

/// Requirements of this command
const NEEDED: &[Needed] = &[
    ("dpkg-deb", "dpkg", "builds the .deb"),
    ("rpmbuild", "rpm", "builds the .rpm"),
    (
        DEBIAN_KEYS,
        "debian-archive-keyring",
        "verifies the tools in the image for Kubernetes",
    ),
    ("readelf", "binutils", "finds their libraries"),
];

/// Kind of package
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Debian, Ubuntu
    Deb,
    /// Fedora, RHEL, openSUSE
    Rpm,
    /// Any distribution, with an installer
    Tar,
    /// Container image for `docker load`
    Image,
    /// Container image for the DaemonSet
    Kubernetes,
}

/// Builds packages of these formats, or of all, in `target/package`
pub(crate) fn package(formats: &[Format]) -> Result<()> {
    let formats = match formats {
        [] => Format::value_variants(),
        some => some,
    };
    let workspace = Workspace::find()?;
    let directory = workspace.directory("package")?;
    let mut stages = Stages::default();
    let files = build(
        &workspace,
        Architecture::of_this_machine()?,
        formats,
        &directory,
        &mut stages,
    )?;
    checksums(&directory, &files)?;
    stages.summary();
    for file in &files {
        println!("{}", file.display());
    }
    Ok(())
}

/// Builds packages into a directory, and returns their files
fn build(
    workspace: &Workspace,
    architecture: Architecture,
    formats: &[Format],
    directory: &Path,
    stages: &mut Stages,
) -> Result<Vec<PathBuf>> {
    // Packages have the modes of the files and directories that are created from here on.
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    stages.run("setup", || setup_only(NEEDED))?;
    let programs = stages.run("static programs", || programs::build(workspace, architecture))?;
    let tree = stages.run("files", || {
        let weavectl = static_programs(workspace)?.join("weavectl");
        Tree::create(
            workspace,
            &programs,
            &weavectl,
            &workspace.directory("package")?.join("tree"),
        )
    })?;
    let package = Package {
        tree: &tree,
        programs: &programs,
        architecture,
        origin: &Origin::read(workspace)?,
        output: directory,
    };
    let mut files = Vec::new();
    for format in formats {
        let (name, build): (_, fn(&Package<'_>) -> Result<PathBuf>) = match format {
            Format::Deb => (".deb", deb::build),
            Format::Rpm => (".rpm", rpm::build),
            Format::Tar => ("tarball", tarball::build),
            Format::Image => ("container image", image::build),
            Format::Kubernetes => ("image for Kubernetes", image::build_for_kubernetes),
        };
        files.push(stages.run(name, || build(&package))?);
    }
    Ok(files)
}

/// Writes `SHA256SUMS` in the format of `sha256sum --check`
fn checksums(directory: &Path, files: &[PathBuf]) -> Result<()> {
    let names = files.iter().filter_map(|file| file.file_name());
    let sums = output(Command::new("sha256sum").args(names).current_dir(directory))?;
    std::fs::write(directory.join("SHA256SUMS"), sums).context("cannot write SHA256SUMS")
}
