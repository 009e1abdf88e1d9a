//! The newest Docker in Debian, installed beside that of this machine's release in a separate directory for the lab.
//!
//! containerd and runc are those of this machine.

use std::fs;
use std::path::Path;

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
    if let Err(error) = fetch(&directory) {
        println!("  not available, scenarios with it will be skipped: {error:#}");
    }
    Ok(())
}

fn fetch(directory: &Path) -> Result<()> {
    let apt = Apt::open(directory, Archive::Debian, &[SUITE])?;
    let unpacked = apt.path("root");
    apt.unpack(&PACKAGES.map(str::to_owned), &unpacked)?;
    let _absent = fs::remove_dir_all(directory.join("root"));
    // This name exists only after a complete download.
    fs::rename(unpacked, directory.join("root")).context("cannot rename the unpacked package")
}
