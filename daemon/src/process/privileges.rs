//! Check of the privileges of this process.

use std::fs;

use anyhow::{Context as _, ensure};

/// Required capabilities with their numbers in capabilities(7); weaved.service has some more
const NEEDED: [(u32, &str); 3] = [(12, "CAP_NET_ADMIN"), (13, "CAP_NET_RAW"), (21, "CAP_SYS_ADMIN")];

/// Returns an error that names missing privileges
pub(crate) fn check() -> anyhow::Result<()> {
    ensure!(
        nix::unistd::geteuid().is_root(),
        "weaved must run as root: it creates network devices and enters the namespaces of containers"
    );
    let status = fs::read_to_string("/proc/self/status").context("cannot read /proc/self/status")?;
    let missing = missing(&status);
    ensure!(
        missing.is_empty(),
        "weaved lacks {}; in a container, start it with docker run --privileged",
        missing.join(", ")
    );
    Ok(())
}

fn missing(status: &str) -> Vec<&'static str> {
    let line = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let Some(effective) = line.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok()) else {
        // The kernel may still grant them.
        return Vec::new();
    };
    let lacks = |(number, _name): &&(u32, &str)| effective >> number & 1 == 0;
    NEEDED.iter().filter(lacks).map(|(_number, name)| *name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_missing_capabilities() {
        let status = |effective: &str| format!("Uid:\t0\t0\t0\t0\nCapInh:\t0\nCapEff:\t{effective}\n");
        assert!(missing(&status("000001ffffffffff")).is_empty());
        // Default capabilities of Docker.
        assert_eq!(
            missing(&status("00000000a80425fb")),
            ["CAP_NET_ADMIN", "CAP_SYS_ADMIN"]
        );
        assert!(missing("no such line").is_empty());
    }
}
