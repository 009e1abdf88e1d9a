//! libvirt: that of this machine, or one that runs only for the lab.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::command::run_quietly;
use crate::guest::is_accelerated;

const PATIENCE: Duration = Duration::from_secs(60);

/// libvirt enables it for its networks
const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";

/// Daemons of libvirt; ended on drop if they were started here
#[derive(Debug)]
pub(crate) struct Libvirt {
    daemons: Vec<std::process::Child>,
    /// Value of [`FORWARDING`] before
    forwarding: String,
}

impl Libvirt {
    /// Uses the running libvirt, or starts one
    pub(crate) fn find_or_start() -> Result<Self> {
        let mut libvirt = Self {
            daemons: vec![],
            forwarding: std::fs::read_to_string(FORWARDING).context("cannot read a setting")?,
        };
        if responds() {
            return Ok(libvirt);
        }
        for daemon in ["virtlogd", "libvirtd"] {
            // libvirt tests /dev/kvm, which may hang.
            let hide = if is_accelerated() {
                ""
            } else {
                "mount --bind /dev/null /dev/kvm 2>/dev/null; "
            };
            let child = Command::new("setpriv")
                .args(["--pdeathsig", "TERM", "--", "unshare", "--mount", "sh", "-c"])
                .arg(format!("{hide}exec {daemon}"))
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

fn responds() -> bool {
    run_quietly(Command::new("virsh").args(["--connect", "qemu:///system", "list"])).is_ok()
}

impl Drop for Libvirt {
    fn drop(&mut self) {
        if self.daemons.is_empty() {
            return;
        }
        for daemon in self.daemons.iter_mut().rev() {
            let pid = daemon.id().to_string();
            Command::new("kill").arg(pid).status().ok();
            daemon.wait().ok();
        }
        std::fs::write(FORWARDING, &self.forwarding).ok();
    }
}
