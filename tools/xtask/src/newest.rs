//! The newest programs in Debian, in directories of their own: Docker for the lab, and the rivals of the benchmark.
//!
//! containerd and runc are those of this machine.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use crate::apt::{Apt, Archive};
use crate::build::Workspace;

/// Directory beside cargo's output, used by the lab
const DIRECTORY: &str = "docker-newest";
/// Debian's rolling release
const SUITE: &str = "sid";
const PACKAGES: [&str; 2] = ["docker.io", "docker-compose"];
/// A program of the last package
const COMPOSE: &str = "root/usr/libexec/docker/cli-plugins/docker-compose";

/// Downloads and unpacks the packages, unless they exist; prints the reason if they are not available
pub(crate) fn docker() -> Result<()> {
    let directory = Workspace::find()?.directory(DIRECTORY)?;
    if directory.join(COMPOSE).is_file() {
        return Ok(());
    }
    println!(
        "downloading the newest Docker for the lab to {}",
        directory.display()
    );
    if let Err(error) = fetch(&directory, &PACKAGES) {
        println!("  not available, scenarios with it will be skipped: {error:#}");
    }
    Ok(())
}

/// Downloads and unpacks the rivals, unless they exist; returns the directory of their programs
pub(crate) fn rivals() -> Result<PathBuf> {
    let directory = Workspace::find()?.directory("rivals-newest")?;
    let programs = directory.join("root/usr/bin");
    if !programs.is_dir() {
        fetch(&directory, &["wireguard-go", "nebula"])?;
    }
    Ok(programs)
}

fn fetch(directory: &Path, packages: &[&str; 2]) -> Result<()> {
    let apt = Apt::open(directory, Archive::Debian, &[SUITE])?;
    let unpacked = apt.path("root");
    apt.unpack(&packages.map(str::to_owned), &unpacked)?;
    let _absent = fs::remove_dir_all(directory.join("root"));
    // This name exists only after a complete download.
    fs::rename(unpacked, directory.join("root")).context("cannot rename the unpacked package")
}
