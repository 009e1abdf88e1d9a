//! Installed systems of each supported release, for the scenario that installs the package on them.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::build::Workspace;
use crate::release::Release;
use crate::setup::{NEEDED_FOR_RELEASES, setup_only};

/// Directory beside cargo's output, used by the lab
const DIRECTORY: &str = "systems";

/// Packages of a usual host beside Docker, and the requirements of our package
const PACKAGES: &[&str] = &[
    "apt",
    "systemd-sysv",
    "procps",
    "iproute2",
    "iputils-ping",
    "kmod",
    "man-db",
    "iptables",
    "nftables",
    "busybox-static",
    "rpm",
];

/// Installs the systems, unless they exist; prints the reason if that is not possible
pub(crate) fn systems(releases: &[Release]) -> Result<()> {
    let directory = Workspace::find()?.directory(DIRECTORY)?;
    for release in releases {
        if !directory.join(release.name()).exists() {
            println!("installing {} in {}", release.name(), directory.display());
            let packages = [PACKAGES, release.docker()].concat();
            if let Err(error) = install(*release, &packages, &[], &directory.join(release.name())) {
                println!("  not available, the scenario about packages will be skipped: {error:#}");
            }
        }
    }
    Ok(())
}

fn install(release: Release, packages: &[&str], hooks: &[&str], system: &Path) -> Result<()> {
    setup_only(NEEDED_FOR_RELEASES)?;
    let scratch = system.with_file_name("scratch");
    fs::remove_dir_all(&scratch).ok();
    release.install(packages, hooks, &scratch)?;
    // This name exists only after a complete installation.
    fs::rename(scratch, system).context("cannot rename the new system")
}

/// Installs a system with firewalls and network managers, none of which starts by itself, unless it exists
pub(crate) fn managers() -> Result<()> {
    const PACKAGES: &str = "systemd-sysv,dbus,procps,iproute2,kmod,iptables,nftables,busybox-static";
    const DISABLE: &str = r#"rm -rf "$1"/etc/systemd/system/*.wants "$1"/etc/systemd/system/dbus-org.*"#;
    let system = Workspace::find()?.directory(DIRECTORY)?.join("managers");
    if !system.exists()
        && let Err(error) = install(
            Release::Trixie,
            &[PACKAGES, "firewalld", "ufw", "network-manager"],
            &[DISABLE],
            &system,
        )
    {
        println!("no system with firewalld, whose scenarios will be skipped: {error:#}");
    }
    Ok(())
}
