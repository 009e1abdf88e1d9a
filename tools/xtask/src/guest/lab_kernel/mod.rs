//! The lab's own User Mode Linux, built once from the newest sources of Debian's backports and kept in the cache.
//!
//! Debian's build lacks most of nftables and the zones of conntrack, so it holds neither the tables of weaved nor
//! those of Docker and kube-proxy.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail};

use crate::apt::{Apt, Archive};
use crate::cache;
use crate::command::{run_labeled, sha256, supervised};
use crate::setup::{Needed, setup_only};

/// Suite of the sources. Debian 13 itself has Linux 6.12, and before 6.16 a guest intercepts system calls only by
/// ptrace, which is slower.
const SUITE: &str = "trixie-backports";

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
    // The package without a version in its name depends on the newest one.
    let mut sources = apt.with_dependencies(&["linux-source"])?;
    sources.retain(|name| name.starts_with("linux-source-"));
    let [name] = sources.as_slice() else {
        bail!("linux-source of {SUITE} should depend on one version of Linux, and has {sources:?}");
    };
    let package = apt.path("package");
    apt.unpack(&sources, &package)?;
    let mut build = Command::new("bash");
    build.args(["-e", "-c", BUILD, "build.sh"]);
    build
        .arg(package.join(format!("usr/src/{name}.tar.xz")))
        .arg(OPTIONS);
    build.arg(apt.path("linux")).arg(result);
    run_labeled(&mut supervised(&build, 0), "kernel| ")
}
