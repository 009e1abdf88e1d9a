//! Content and description shared by all packages.

use std::path::Path;
use std::process::Command;

use super::tree::Tree;

/// Content and description shared by all packages
#[derive(Debug)]
pub(super) struct Package<'a> {
    pub(super) tree: &'a Tree,
    /// Directory of all programs, also of those that only an image has
    pub(super) programs: &'a Path,
    pub(super) version: &'a str,
    /// Time of the commit, in seconds of Unix time
    pub(super) epoch: &'a str,
    /// Directory for the results
    pub(super) output: &'a Path,
}

impl Package<'_> {
    /// Returns a command that creates an archive which depends only on the content of its files
    pub(super) fn archive(&self) -> Command {
        let mut tar = Command::new("tar");
        tar.args(["--create", "--sort=name", "--format=gnu"]);
        tar.args(["--owner=0", "--group=0", "--numeric-owner"]);
        tar.arg(format!("--mtime=@{}", self.epoch));
        tar
    }
}

/// Returns the architecture of this machine in the names of Rust
pub(super) const fn architecture() -> &'static str {
    std::env::consts::ARCH
}

/// Returns the architecture of this machine in the names of Debian, which container images share
pub(super) fn debian_architecture() -> &'static str {
    match architecture() {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
