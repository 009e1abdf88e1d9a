//! libvirt: that of this machine, or one that runs only for the lab.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use nix::sched::{CloneFlags, unshare};

use crate::command::run_quietly;
use crate::guest::is_accelerated;

const PATIENCE: Duration = Duration::from_secs(60);

/// libvirt looks for its devices in /sys, which shows those of the network namespace that mounted it
const OWN_DEVICES: &str = "umount --lazy /sys; mount -t sysfs sysfs /sys";

/// Daemons of libvirt; ended on drop if they were started here
#[derive(Debug)]
pub(crate) struct Libvirt {
    daemons: Vec<std::process::Child>,
}

impl Libvirt {
    /// Uses the running libvirt, or starts one
    ///
    /// For a new one, this thread enters a network namespace, so that the bridges, firewall rules and settings of
    /// libvirt end with the run.
    pub(crate) fn find_or_start() -> Result<Self> {
        let mut libvirt = Self { daemons: vec![] };
        if responds() {
            return Ok(libvirt);
        }
        unshare(CloneFlags::CLONE_NEWNET).context("cannot create a network namespace for libvirt")?;
        run_quietly(Command::new("ip").args(["link", "set", "lo", "up"]))?;
        for daemon in ["virtlogd", "libvirtd"] {
            // libvirt tests /dev/kvm, which may hang.
            let hide = if is_accelerated() {
                ""
            } else {
                "mount --bind /dev/null /dev/kvm 2>/dev/null; "
            };
            let child = Command::new("setpriv")
                .args(["--pdeathsig", "TERM", "--", "unshare", "--mount", "sh", "-c"])
                .arg(format!("{OWN_DEVICES}; {hide}exec {daemon}"))
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .with_context(|| format!("cannot start {daemon}"))?;
            libvirt.daemons.push(child);
        }
        let begun = Instant::now();
        while !responds() {
            ensure!(
                begun.elapsed() < PATIENCE,
                "libvirtd does not respond; its log is in /var/log/libvirt"
            );
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(libvirt)
    }
}

pub(super) fn responds() -> bool {
    run_quietly(Command::new("virsh").args(["--connect", "qemu:///system", "list"])).is_ok()
}

impl Drop for Libvirt {
    fn drop(&mut self) {
        for daemon in self.daemons.iter_mut().rev() {
            let pid = daemon.id().to_string();
            Command::new("kill").arg(pid).status().ok();
            daemon.wait().ok();
        }
    }
}
