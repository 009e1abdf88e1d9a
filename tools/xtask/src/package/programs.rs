//! The static programs of the packages.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::architecture::Architecture;
use crate::build::Workspace;
use crate::command::{cargo, output, run, run_quietly};
use crate::setup::setup_only;

/// The whole workspace would select the features that only tests need
const SELECTION: [&str; 5] = [
    "--package=daemon",
    "--package=ctl",
    "--package=docker-agent",
    "--package=cni-plugin",
    "--package=kube-agent",
];

const CROSS_COMPILER: &str = "aarch64-linux-gnu-gcc";

/// A library of others
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Crate {
    pub(super) name: String,
    pub(super) version: String,
}

/// Builds static programs for this machine, and returns their directory
pub(crate) fn static_programs(workspace: &Workspace) -> Result<PathBuf> {
    build(workspace, Architecture::of_this_machine()?)
}

/// Returns the command that builds them from these sources, and their target
pub(crate) fn static_build(root: &Path) -> Result<(Command, String)> {
    let architecture = Architecture::of_this_machine()?;
    Ok((command(root, architecture)?, architecture.target()))
}

pub(super) fn build(workspace: &Workspace, architecture: Architecture) -> Result<PathBuf> {
    run(&mut command(&workspace.root, architecture)?)?;
    Ok(workspace.directory(&architecture.target())?.join("dist"))
}

/// Returns the crates of others that the programs contain on any of these architectures
pub(super) fn linked_crates(architectures: &[Architecture]) -> Result<BTreeSet<Crate>> {
    let mut tree = cargo();
    tree.args([
        "tree",
        "--locked",
        "--edges=normal,no-proc-macro",
        "--prefix=none",
    ])
    .args(SELECTION);
    for architecture in architectures {
        tree.arg("--target").arg(architecture.target());
    }
    let parse = |line: &str| {
        let mut words = line.split(' ');
        Some(Crate {
            name: words.next()?.to_owned(),
            version: words.next()?.strip_prefix('v')?.to_owned(),
        })
    };
    // Our own crates are followed by their directory.
    Ok(output(&mut tree)?
        .lines()
        .filter(|line| !line.contains(" (/"))
        .filter_map(parse)
        .collect())
}

fn command(root: &Path, architecture: Architecture) -> Result<Command> {
    setup_only(&[("musl-gcc", "musl-tools", "links programs statically")])?;
    let target = architecture.target();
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
    command.args(SELECTION).env("RUSTFLAGS", flags);
    if architecture != Architecture::of_this_machine()? {
        setup_only(&[
            (
                CROSS_COMPILER,
                "gcc-aarch64-linux-gnu",
                "compiles and links for arm64",
            ),
            (
                "/usr/aarch64-linux-gnu/include/string.h",
                "libc6-dev-arm64-cross",
                "has its headers",
            ),
        ])?;
        command.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_MUSL_LINKER", CROSS_COMPILER);
        command.env("CC_aarch64_unknown_linux_musl", CROSS_COMPILER);
        // The headers are those of glibc, and Rust links its own musl, which lacks the functions of this option.
        command.env("CFLAGS_aarch64_unknown_linux_musl", "-U_FORTIFY_SOURCE");
    }
    Ok(command)
}
