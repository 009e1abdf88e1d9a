//! Separate mounts, processes and cgroups of a host, in addition to its network.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::command::{Background, DEADLINE, run};
use crate::topology::Host;
use crate::wait::{Look, wait_for};

pub(crate) const SCRIPT: &str = include_str!("boot.sh");

/// Time limit for the boot; a guest has only one CPU
const PATIENCE: Duration = Duration::from_secs(60);

/// Time limit for the end of the last process
const ENDING: Duration = Duration::from_secs(10);

/// Number of calls of [`Host::power_on`] by this process
static BOOTS: AtomicU32 = AtomicU32::new(0);

/// Replaces the id of the kernel's boot, by which programs recognize a reboot
const NEW_BOOT_ID: &str = "cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id";

impl Host {
    /// Gives the host its own mounts and processes, with an empty `/run` and a new id of the boot
    ///
    /// They end with the calling thread.
    pub fn power_on(&self) -> Result<()> {
        let boot = format!("boot{}", BOOTS.fetch_add(1, Ordering::Relaxed));
        let directory = self.files().join(&boot);
        fs::create_dir_all(&directory)?;
        // The cgroups of an earlier boot stay until the lab ends.
        boot_in(self, &directory, &format!("{}-{boot}", self.namespace().name()))?;
        let mut shell = self.command("sh");
        shell.args(["-ec", NEW_BOOT_ID]);
        run(shell, DEADLINE)?.ok().map(drop)
    }

    /// Ends all processes of a host that was [powered on](Self::power_on); its files and its devices stay
    pub fn power_off(&self) {
        self.set_inside(None);
    }

    /// Returns the path by which this program finds a file among the host's own mounts
    pub fn path_inside(&self, path: &str) -> Result<PathBuf> {
        let root = self.with_inside(|inside| format!("/proc/{}/root", inside.first));
        let root = root.with_context(|| format!("{self} has no mounts of its own"))?;
        Ok(format!("{root}{path}").into())
    }
}

/// Processes of a host with more than its own network; all of them end on drop
#[derive(Debug)]
pub(crate) struct Inside {
    /// First process, as seen by this program; its end ends all others
    first: i32,
    /// Ends the first process by its own end
    namespaces: Option<Background>,
}

/// Gives a host its own mounts, processes and cgroups; `directory` is for the files of that
pub(crate) fn boot(host: &Host, directory: &Path) -> Result<()> {
    boot_in(host, directory, host.namespace().name())
}

fn boot_in(host: &Host, directory: &Path, cgroup: &str) -> Result<()> {
    let script = directory.join("boot.sh");
    fs::write(&script, SCRIPT)?;
    let mut command = host.namespace().tied_command("unshare");
    command
        .args(["--mount", "--propagation", "slave", "sh"])
        .args([&script, directory])
        .arg(cgroup);
    let mut namespaces = Background::start(command)?;
    wait_for("a host with mounts of its own", PATIENCE, || {
        ensure!(namespaces.is_running()?, "{}", namespaces.complained());
        ensure!(directory.join("booted").exists(), "{}", namespaces.complained());
        Ok(Look::Done(()))
    })?;
    let (first, _took) = wait_for("its first process waits", PATIENCE, || {
        let processes = host.namespace().processes()?;
        let found = processes.iter().find(|process| process.name == "sleep");
        Ok(match found {
            Some(found) => Look::Done(parent_of(found.pid)?),
            None => Look::NotYet(format!("{processes:?}")),
        })
    })?;
    host.set_inside(Some(Inside {
        first,
        namespaces: Some(namespaces),
    }));
    Ok(())
}

fn parent_of(process: i32) -> Result<i32> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("PPid:"));
    line.context("no PPid")?
        .trim()
        .parse()
        .context("PPid is no number")
}

impl Inside {
    /// Returns a command that runs there
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--target={}", self.first))
            .args(["--net", "--mount", "--pid", "--cgroup", "--"])
            .arg(program);
        command
    }
}

impl Drop for Inside {
    fn drop(&mut self) {
        // From within, so that each process is still waited for by its parent.
        kill(Pid::from_raw(self.first), Signal::SIGKILL).ok();
        if let Some(namespaces) = self.namespaces.take() {
            namespaces.wait(ENDING).ok();
        }
    }
}
