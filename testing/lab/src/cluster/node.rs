//! The power of a node.

use std::fs;
use std::process::Command;

use anyhow::Result;

use super::{Cluster, PATIENCE};
use crate::command::{run, run_here};
use crate::topology::Host;
use crate::{cgroup, inside};

/// Mode of kube-proxy
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proxy {
    /// Rules of iptables
    Iptables,
    /// A table of nftables
    Nftables,
    /// Virtual servers
    Ipvs,
}

impl Proxy {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Iptables => "iptables",
            Self::Nftables => "nftables",
            Self::Ipvs => "ipvs",
        }
    }
}

pub(super) const SCRIPT: &str = include_str!("node.sh");

/// Removes what a boot starts without, but the link to the other hosts
const FORGET: &str = "for device in $(ip -oneline link | sed 's/^[0-9]*: \\([^:@]*\\).*/\\1/'); do
    case $device in lo | \"$0\") ;; *) ip link delete \"$device\" 2>/dev/null || true ;; esac
done
nft flush ruleset";

pub(super) fn power_on(host: &Host) -> Result<()> {
    let (directory, disk) = (host.files().join("boot"), host.files().join("disk"));
    let _first_boot = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory)?;
    if !disk.exists() {
        // Not every file system can be the upper one of an overlay.
        fs::create_dir(&disk)?;
        run_here(&["mount", "-t", "tmpfs", "memory", &disk.to_string_lossy()])?.ok()?;
    }
    inside::boot(host, &directory)
}

pub(super) fn start(cluster: &Cluster, host: &Host) -> Result<()> {
    let mut command = host.command("sh");
    command.args(["-e", "-c", SCRIPT]);
    set_variables(&mut command, cluster, host)?;
    run(command, PATIENCE)?.ok().map(drop)
}

/// Gives a command only the variables of [`SCRIPT`]
pub(super) fn set_variables(command: &mut Command, cluster: &Cluster, host: &Host) -> Result<()> {
    command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    command
        .env("NODE", host.name())
        .env("ADDRESS", host.address()?.to_string())
        .env("ADDRESSES", cluster.profile.addresses(host.address()?).join(","));
    command
        .env("PROXY", cluster.proxy.name())
        .env("CLUSTER", cluster.files())
        .envs(cluster.profile.variables());
    command
        .env("TOOLS", &cluster.tools)
        .env("LOGS", host.files())
        .env("DISK", host.files().join("disk"));
    let runtime = match host.name() {
        "node2" => cluster.tools.join("containerd/usr/bin"),
        _ => "/usr/bin".into(),
    };
    command.env("RUNTIME", runtime);
    Ok(())
}

pub(super) fn power_off(host: &Host) -> Result<()> {
    keep_logs(host);
    host.set_inside(None);
    cgroup::remove(host.namespace().name())?;
    let leg = host
        .legs()
        .first()
        .map(|leg| leg.device.clone())
        .unwrap_or_default();
    host.namespace()
        .output(&["sh", "-e", "-c", FORGET, &leg])
        .map(drop)
}

/// Copies the logs of the DaemonSet's pods to the files of the host
pub(super) fn keep_logs(host: &Host) {
    if host.has_inside() {
        let _best_effort = host.shell(&copying_logs(host));
    }
}

/// Returns the script for that
pub(super) fn copying_logs(host: &Host) -> String {
    format!(
        "sort -u /var/log/*pods/kube-system_weave-net-*/*/*.log | cut -d' ' -f4- >>{}",
        host.files().join("weave-kube.log").display()
    )
}
