//! The newest callers of network plugins in Debian, for the lab: podman, and a program around libcni.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::apt::{Apt, Archive};
use crate::build::Workspace;
use crate::command::run_quietly;

/// Directory beside cargo's output, used by the lab
const DIRECTORY: &str = "cni-callers";

/// Compiles the file `$1` as `$2`, with the Go and the libraries in the tree `$0`
const COMPILE: &str = "export GOROOT=$(echo \"$0\"/usr/lib/go-1*) GOPATH=$0/usr/share/gocode GOCACHE=$0/cache
GO111MODULE=off CGO_ENABLED=0 \"$GOROOT/bin/go\" build -o \"$2\" \"$1\"";

/// Downloads and unpacks them, unless they exist
pub(crate) fn download() -> Result<()> {
    let directory = Workspace::find()?.directory(DIRECTORY)?;
    if directory.join("root/usr/lib/cni").exists() {
        return Ok(());
    }
    println!("downloading podman and libcni to {}", directory.display());
    let apt = Apt::open(&directory, Archive::Debian, &["sid"])?;
    let [root, go, source] = ["root", "go", "cni_caller.go"].map(|name| apt.path(name));
    apt.unpack(
        &apt.with_dependencies(&["podman", "netavark", "crun", "containernetworking-plugins"])?,
        &root,
    )?;
    let mut packages = apt.with_dependencies(&["golang-go", "golang-github-appc-cni-dev"])?;
    packages.retain(|name| name.starts_with("golang-"));
    apt.unpack(&packages, &go)?;
    fs::write(&source, include_str!("cni_caller.go"))?;
    let program = root.join("usr/bin/cni-caller");
    run_quietly(
        Command::new("sh")
            .args(["-e", "-c", COMPILE])
            .args([go, source, program]),
    )?;
    let _absent = fs::remove_dir_all(directory.join("root"));
    // This name exists only after a complete download.
    fs::rename(root, directory.join("root")).context("cannot rename the unpacked packages")
}
