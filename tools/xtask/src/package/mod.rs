//! Packages for users: `.deb`, `.rpm`, a tarball with an installer, and a container image.
//!
//! ```text
//!  static programs ──► tree: usr/, etc/ ──┬──► dpkg-deb
//!                                         ├──► rpmbuild
//!                                         ├──► tar, with install.sh
//!                                         └──► images for `docker load` and Kubernetes
//! ```
//! The programs are statically linked, so they run on every distribution. Two builds of a commit give the same bytes:
//! files have the time of the commit, and no path of the build machine is in them.

mod deb;
mod description;
mod image;
mod rpm;
mod tarball;
mod tree;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use clap::ValueEnum;

use self::description::{Package, architecture};
use self::tree::Tree;
use crate::build::Workspace;
use crate::command::{cargo, output, run, run_quietly};
use crate::setup::{Needed, setup_only};
use crate::stage::Stages;

/// Requirements of this command
const NEEDED: &[Needed] = &[
    ("dpkg-deb", "dpkg", "builds the .deb"),
    ("rpmbuild", "rpm", "builds the .rpm"),
    ("nft", "nftables", "is a part of the image for Kubernetes"),
    ("iptables-legacy", "iptables", "is another part"),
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
    let output_directory = workspace.directory("package")?;
    let mut stages = Stages::default();
    stages.run("setup", || setup_only(NEEDED))?;
    let programs = stages.run("static programs", || static_programs(&workspace))?;
    let epoch = commit_time(&workspace)?;
    let tree = stages.run("files", || {
        Tree::create(&workspace, &programs, &output_directory.join("tree"))
    })?;
    let package = Package {
        tree: &tree,
        programs: &programs,
        version: workspace.version()?,
        epoch: epoch.trim(),
        output: &output_directory,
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
    checksums(&output_directory, &files)?;
    stages.summary();
    for file in &files {
        println!("{}", file.display());
    }
    Ok(())
}

/// Builds static programs, and returns their directory
pub(crate) fn static_programs(workspace: &Workspace) -> Result<PathBuf> {
    let (mut command, target) = static_build(&workspace.root)?;
    run(&mut command)?;
    Ok(workspace.directory(&target)?.join("dist"))
}

/// Returns the command that builds static programs from these sources, and their target
pub(crate) fn static_build(root: &Path) -> Result<(Command, String)> {
    setup_only(&[("musl-gcc", "musl-tools", "links programs statically")])?;
    let target = format!("{}-unknown-linux-musl", architecture());
    // Without rustup, the toolchain has to have the target already.
    let _optional = run_quietly(Command::new("rustup").args(["target", "add", &target]));
    let home = std::env::var("CARGO_HOME").or_else(|_unset| {
        let home = std::env::var("HOME").context("HOME is not set")?;
        anyhow::Ok(format!("{home}/.cargo"))
    })?;
    let flags = format!(
        "-Cforce-unwind-tables=no --remap-path-prefix={}=weave --remap-path-prefix={home}=cargo",
        root.display()
    );
    let mut command = cargo();
    command.args(["build", "--profile=dist", "--locked", "--target", &target]);
    // By packages: the whole workspace would select the features that only tests need.
    command.args([
        "--package=daemon",
        "--package=ctl",
        "--package=docker-agent",
        "--package=cni-plugin",
        "--package=kube-agent",
    ]);
    command.env("RUSTFLAGS", flags);
    Ok((command, target))
}

fn commit_time(workspace: &Workspace) -> Result<String> {
    output(
        Command::new("git")
            .arg("-C")
            .arg(&workspace.root)
            .args(["log", "-1", "--format=%ct"]),
    )
}

/// Writes `SHA256SUMS` in the format of `sha256sum --check`
fn checksums(directory: &Path, files: &[PathBuf]) -> Result<()> {
    let names = files.iter().filter_map(|file| file.file_name());
    let sums = output(Command::new("sha256sum").args(names).current_dir(directory))?;
    std::fs::write(directory.join("SHA256SUMS"), sums).context("cannot write SHA256SUMS")
}
