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
const PACKAGE: &str = "docker.io";

/// Downloads and unpacks the package, unless it exists; prints the reason if it is not available
pub(crate) fn docker() -> Result<()> {
    let directory = Workspace::find()?.directory(DIRECTORY)?;
    if directory.join("root/usr/sbin/dockerd").is_file() {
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
    apt.unpack(&[PACKAGE.to_owned()], &unpacked)?;
    // This name exists only after a complete download.
    fs::rename(unpacked, directory.join("root")).context("cannot rename the unpacked package")
}
