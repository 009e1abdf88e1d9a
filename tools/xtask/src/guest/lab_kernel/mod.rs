//! The lab's own User Mode Linux, built once from Debian's sources and kept in the cache.
//!
//! Debian's build lacks most of nftables and the zones of conntrack, so it holds neither the tables of weaved nor
//! those of Docker and kube-proxy.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::apt::{Apt, Archive};
use crate::cache;
use crate::command::{run_quietly, sha256};
use crate::setup::{Needed, setup_only};

/// Release of the sources. Before Linux 6.16, a guest intercepts system calls only by ptrace, which is slower.
const SUITE: &str = "sid";

const OPTIONS: &str = include_str!("options");
const BUILD: &str = include_str!("build.sh");

const NEEDED: &[Needed] = &[
    ("make", "make", "builds the guest's kernel"),
    ("flex", "flex", "builds the guest's kernel"),
    ("bison", "bison", "builds the guest's kernel"),
    ("bc", "bc", "builds the guest's kernel"),
    ("xz", "xz-utils", "unpacks its sources"),
    ("depmod", "kmod", "lists the dependencies of its modules"),
];

/// Returns the directory with the program `linux` and its `modules`; builds them unless the cache has them
pub(crate) fn provide() -> Result<PathBuf> {
    cache::entry(&format!("guest-{}", recipe_hash()?), build)
}

/// Returns a hash of all that this project puts into the build
fn recipe_hash() -> Result<String> {
    let mut recipe = tempfile::NamedTempFile::new()?;
    write!(recipe, "{SUITE}\n{OPTIONS}{BUILD}")?;
    let sum = sha256(recipe.path())?;
    Ok(sum.chars().take(12).collect())
}

fn build(result: &Path) -> Result<()> {
    setup_only(NEEDED)?;
    println!(
        "building the guest's kernel, once, in {}; this takes several minutes",
        result.display()
    );
    let apt = Apt::open(result, Archive::Debian, &[SUITE])?;
    let mut packages = apt.with_dependencies(&["linux-source"])?;
    packages.retain(|name| name.starts_with("linux-source-"));
    let package = apt.path("package");
    apt.unpack(&packages, &package)?;
    let archive = fs::read_dir(package.join("usr/src"))?
        .next()
        .context("Debian's package of the kernel's sources has no archive")??;
    let mut build = Command::new("sh");
    build.args(["-e", "-c", BUILD, "build.sh"]);
    build.arg(archive.path()).arg(OPTIONS);
    run_quietly(build.arg(apt.path("linux")).arg(result))
}
