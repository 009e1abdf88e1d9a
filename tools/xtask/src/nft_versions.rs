//! The `nft` of each release of Debian, for the lab.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result};

use crate::apt::{Apt, Archive};
use crate::build::Workspace;

/// Directory beside cargo's output, used by the lab
const DIRECTORY: &str = "nft-versions";

const SUITES: [&str; 4] = ["bullseye", "bookworm", "trixie", "sid"];

/// Runs `nft` with the C library of its release, which may have it below `/lib` or `/usr/lib`
const SCRIPT: &str = r#"#!/bin/sh
tree=${0%/*}
libraries=$tree/usr/lib/x86_64-linux-gnu:$tree/lib/x86_64-linux-gnu
loader=$tree/usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2
[ -e "$loader" ] || loader=$tree/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2
exec "$loader" --library-path "$libraries" "$tree/usr/sbin/nft" "$@"
"#;

/// Downloads and unpacks those that do not exist
pub(crate) fn download() -> Result<()> {
    let directory = Workspace::find()?.directory(DIRECTORY)?;
    for suite in SUITES.into_iter().filter(|suite| !directory.join(suite).exists()) {
        println!("downloading the nft of {suite} to {}", directory.display());
        let apt = Apt::open(&directory, Archive::Debian, &[suite])?;
        let tree = apt.path("root");
        apt.unpack(&apt.with_dependencies(&["nftables"])?, &tree)?;
        let script = tree.join("nft");
        fs::write(&script, SCRIPT)?;
        fs::set_permissions(&script, Permissions::from_mode(0o755))?;
        // This name exists only after a complete download.
        fs::rename(tree, directory.join(suite)).context("cannot rename the unpacked packages")?;
    }
    Ok(())
}
