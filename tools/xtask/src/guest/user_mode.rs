//! User Mode Linux: a kernel that runs as a program, with one CPU.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};

use super::{Files, KERNELS, lab_kernel, registers};
use crate::apt::{Apt, Archive};
use crate::build::Workspace;
use crate::command::run_quietly;
use crate::runs::has_open_vswitch;

/// Release of Debian's kernel. That of Debian 12 starts programs at half the speed, and later ones have no iptables.
const SUITE: &str = "trixie";

/// Puts the legacy programs first in the PATH; the default ones need the families of nftables that Debian's build lacks
const LEGACY_IPTABLES: &str = "mkdir /run/legacy
for name in iptables iptables-save iptables-restore ip6tables ip6tables-save ip6tables-restore; do
    ln -s /usr/sbin/xtables-legacy-multi /run/legacy/$name
done
PATH=/run/legacy:$PATH
";

/// A build of User Mode Linux
#[derive(Debug, Clone, Copy)]
pub(crate) enum UserMode {
    /// The lab's own, which has all that weaved, Docker and Kubernetes use
    Own,
    /// Debian's, which is only a download
    Debian,
}

impl UserMode {
    /// Builds or downloads the kernel unless it exists, which parallel guests must not do at once
    ///
    /// A machine with Open vSwitch needs no guest.
    pub(crate) fn provide_if_needed(self) -> Result<()> {
        match has_open_vswitch() {
            true => Ok(()),
            false => self.modules().map(drop),
        }
    }

    /// Returns the directory with the modules
    pub(super) fn modules(self) -> Result<PathBuf> {
        Ok(match self {
            Self::Own => lab_kernel::provide()?.join("modules"),
            Self::Debian => fetch()?.join("usr/lib/uml/modules"),
        })
    }

    /// Returns the commands that give the guest an iptables which works with this kernel
    pub(super) const fn tools(self) -> &'static str {
        match self {
            Self::Own => "",
            Self::Debian => LEGACY_IPTABLES,
        }
    }

    /// Returns the command that runs the guest, with its console on standard output
    pub(super) fn command(self, files: &Files) -> Result<Command> {
        let directory = files.directory.path();
        let mut command = on_this_cpu("env")?;
        match self {
            // Where this machine refuses the filter, the guest falls back to ptrace.
            Self::Own => command
                .arg(lab_kernel::provide()?.join("linux"))
                .arg("seccomp=auto"),
            Self::Debian => command
                .arg(format!("LD_PRELOAD={}", registers::library(directory)?.display()))
                .arg(program(files)?),
        };
        command.arg(format!("mem={}G", self.gibibytes()));
        command.arg(format!("uml_dir={}", directory.display()));
        command.args(["rootfstype=hostfs", "rw", "quiet"]);
        command.args(["con=null", "con0=null,fd:1", "con1=null,fd:1"]);
        command.arg(format!("init={}", files.init().display()));
        if free_shared_memory() < self.gibibytes() << 30 {
            // Otherwise the guest's memory is a file there.
            command.env("TMPDIR", directory);
        }
        Ok(command)
    }

    /// Returns the size of the guest's memory; it takes only what it has touched
    const fn gibibytes(self) -> u64 {
        match self {
            // A cluster keeps its programs, images and containers there.
            Self::Own => 4,
            Self::Debian => 1,
        }
    }
}

/// Returns the directory with the files of Debian's package and its C library; downloads them unless it exists
fn fetch() -> Result<PathBuf> {
    let kernels = Workspace::find()?.directory(KERNELS)?;
    let directory = kernels.join(format!("user-mode-{SUITE}"));
    if !directory.exists() {
        println!("downloading User Mode Linux");
        let apt = Apt::open(&kernels, Archive::Debian, &[SUITE])?;
        let tree = apt.path("tree");
        apt.unpack(&["user-mode-linux", "libc6"].map(str::to_owned), &tree)?;
        // This name exists only after a complete download.
        fs::rename(tree, &directory).context("cannot rename the unpacked kernel")?;
    }
    Ok(directory)
}

/// Returns a copy of Debian's kernel program that runs with the C library of its release
///
/// The kernel executes itself again, so a call through the library's loader would not do.
fn program(files: &Files) -> Result<PathBuf> {
    let tree = fetch()?;
    let libraries = tree.join("usr/lib/x86_64-linux-gnu");
    let program = files.directory.path().join("linux.uml");
    fs::copy(tree.join("usr/bin/linux.uml"), &program).context("cannot copy the guest's kernel")?;
    let mut patch = Command::new("patchelf");
    patch
        .arg("--set-interpreter")
        .arg(libraries.join("ld-linux-x86-64.so.2"));
    run_quietly(patch.arg("--set-rpath").args([&libraries, &program]))?;
    Ok(program)
}

/// Returns a command that stays on the CPU of the calling thread, with its children
///
/// Each system call in the guest wakes another process of this machine, which is much faster on the same CPU.
fn on_this_cpu(program: &str) -> Result<Command> {
    let cpu = nix::sched::sched_getcpu().context("cannot read the current CPU")?;
    let mut command = Command::new("taskset");
    command.args(["--cpu-list", &cpu.to_string(), program]);
    Ok(command)
}

/// Returns the free bytes of /dev/shm
fn free_shared_memory() -> u64 {
    let shared = nix::sys::statvfs::statvfs("/dev/shm");
    shared.map_or(0, |shared| shared.blocks_available() * shared.fragment_size())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guest_gets_one_cpu() {
        let output = on_this_cpu("nproc")
            .unwrap()
            .env_remove("OMP_NUM_THREADS")
            .output();
        assert_eq!(output.unwrap().stdout, b"1\n");
    }
}
