//! Settings of the node that the packages give a host. None outlasts a reboot, and a failure is only logged.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use nix::mount::{MsFlags, mount};
use nix::sys::statvfs::{FsFlags, statvfs};

use crate::state::absent_is_ok;

const SYSCTLS: &str = "/proc/sys";

/// Lowest limits of the neighbor tables and of the backlog, as `-NAME = VALUE` on each line
const LIMITS: &str = include_str!("../../../packaging/host/usr/lib/sysctl.d/20-weave.conf");

/// The node's directory for rules of udev, which reads it again by itself
const UDEV_RULES: &str = "/host/run/udev/rules.d";
const RULE_FILE: &str = "85-weave.rules";

/// Keeps NetworkManager and systemd-networkd from our devices; their own files would need a reload
const RULE: &str = "SUBSYSTEM==\"net\", ACTION!=\"remove\", KERNEL==\"weave|weave-sleeve|vethwe*|vxw*|vxlan-6784\", \
                    ENV{NM_UNMANAGED}=\"1\", ENV{ID_NET_MANAGED_BY}=\"works.weave\"\n";

/// Runtimes mount /proc/sys read-only unless the container is privileged, and weaved sets up each interface there
pub(crate) fn make_sysctls_writable() {
    if statvfs(SYSCTLS).is_ok_and(|mount| mount.flags().contains(FsFlags::ST_RDONLY)) {
        let (none, flags) = (None::<&str>, MsFlags::MS_REMOUNT | MsFlags::MS_BIND);
        if let Err(error) = mount(none, SYSCTLS, none, flags, none) {
            log::warn!("cannot make {SYSCTLS} writable ({error}); run the container privileged");
        }
    }
}

/// Makes the settings, before weaved creates its devices
pub(crate) fn prepare() {
    for outcome in [raise_limits(Path::new(SYSCTLS)), add_rule()] {
        if let Err(error) = outcome {
            log::warn!("{error:#}");
        }
    }
}

/// Removes the rule; the limits stay, because other programs may have come to rely on them
pub(crate) fn clean_up() -> Result<()> {
    let file = Path::new(UDEV_RULES).join(RULE_FILE);
    absent_is_ok(fs::remove_file(&file)).with_context(|| format!("cannot remove {}", file.display()))
}

fn raise_limits(sysctls: &Path) -> Result<()> {
    let limits = LIMITS
        .lines()
        .filter_map(|line| line.strip_prefix('-')?.split_once(" = "));
    for (name, wanted) in limits {
        let file = sysctls.join(name.replace('.', "/"));
        // A node that is a container lacks the file.
        let present = fs::read_to_string(&file)
            .ok()
            .and_then(|text| text.trim().parse::<u64>().ok());
        if present.is_some_and(|present| wanted.parse().is_ok_and(|wanted| present < wanted)) {
            fs::write(&file, wanted).with_context(|| format!("cannot set {name}={wanted}"))?;
            log::info!("set {name}={wanted}");
        }
    }
    Ok(())
}

/// The pod of an earlier manifest lacks the directory
fn add_rule() -> Result<()> {
    let file = Path::new(UDEV_RULES).join(RULE_FILE);
    absent_is_ok(fs::write(&file, RULE)).with_context(|| format!("cannot write {}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raises_the_kernels_limits_and_keeps_higher_ones() {
        let sysctls = tempfile::tempdir().unwrap();
        let table = sysctls.path().join("net/ipv4/neigh/default");
        fs::create_dir_all(&table).unwrap();
        fs::write(table.join("gc_thresh2"), "999999\n").unwrap();
        fs::write(table.join("gc_thresh3"), "1024\n").unwrap();
        raise_limits(sysctls.path()).unwrap();
        let limits = ["gc_thresh2", "gc_thresh3"].map(|name| fs::read_to_string(table.join(name)).unwrap());
        assert_eq!(limits, ["999999\n", "131072"]);
    }
}
