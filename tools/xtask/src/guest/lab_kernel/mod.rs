//! The lab's own User Mode Linux, built once from the sources of the frozen suite and kept in the cache.
//!
//! Debian's build lacks most of nftables and the zones of conntrack, so it holds neither the tables of weaved nor
//! those of Docker and kube-proxy.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::cache;
use crate::command::{run_labeled, sha256, supervised};
use crate::setup::{Needed, setup_only};
use crate::suite::Suite;

/// Package of the sources. Before Linux 6.16, a guest intercepts system calls only by ptrace, which is slower.
const SOURCES: &str = "linux-source-7.0.0";

const OPTIONS: &str = include_str!("options");
const BUILD: &str = include_str!("build.sh");

const NEEDED: &[Needed] = &[
    ("make", "make", "builds the guest's kernel"),
    ("flex", "flex", "builds the guest's kernel"),
    ("bison", "bison", "builds the guest's kernel"),
    ("bc", "bc", "builds the guest's kernel"),
    ("lbzip2", "lbzip2", "unpacks its sources"),
    ("depmod", "kmod", "lists the dependencies of its modules"),
];

/// Returns the directory with the program `linux` and its `modules`; builds them unless the cache has them
pub(crate) fn provide() -> Result<PathBuf> {
    cache::entry(&format!("guest-{}", recipe_hash()?), build)
}

/// Returns a hash of all that this project puts into the build
fn recipe_hash() -> Result<String> {
    let mut recipe = tempfile::NamedTempFile::new()?;
    write!(recipe, "{SOURCES}\n{OPTIONS}{BUILD}")?;
    let sum = sha256(recipe.path())?;
    Ok(sum.chars().take(12).collect())
}

fn build(result: &Path) -> Result<()> {
    setup_only(NEEDED)?;
    println!(
        "building the guest's kernel, once, in {}; this takes several minutes",
        result.display()
    );
    let apt = Suite::Frozen.open(result)?;
    let package = apt.path("package");
    apt.unpack(&[SOURCES.to_owned()], &package)?;
    let mut build = Command::new("bash");
    build.args(["-e", "-c", BUILD, "build.sh"]);
    build
        .arg(package.join(format!("usr/src/{SOURCES}.tar.bz2")))
        .arg(OPTIONS);
    build.arg(apt.path("linux")).arg(result);
    // The unit tests run beside it, and should end first.
    run_labeled(&mut supervised(&build, 10), "kernel| ")
}
