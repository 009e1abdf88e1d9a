//! User Mode Linux: a kernel that runs as a program, with one CPU.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};

use super::{Files, KERNELS, registers};
use crate::apt::{Apt, Archive};
use crate::build::Workspace;
use crate::command::run_quietly;

/// Release of the kernel. That of Debian 12 starts programs at half the speed, and later ones have no iptables.
const SUITE: &str = "trixie";

const MEMORY: &str = "1G";
const MEMORY_BYTES: u64 = 1 << 30;

/// Returns the directory with the files of the kernel's package and its C library; downloads them unless it exists
///
/// Parallel guests must not download at once.
pub(crate) fn fetch() -> Result<PathBuf> {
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

/// Returns the directory with the modules
pub(super) fn modules() -> Result<PathBuf> {
    Ok(fetch()?.join("usr/lib/uml/modules"))
}

/// Returns a copy of the kernel program that runs with the C library of its release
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

/// Returns the command that runs the guest, with its console on standard output
pub(super) fn command(files: &Files) -> Result<Command> {
    let library = registers::library(files.directory.path())?;
    let mut command = on_this_cpu("env")?;
    command
        .arg(format!("LD_PRELOAD={}", library.display()))
        .arg(program(files)?);
    command.args([
        format!("mem={MEMORY}"),
        format!("uml_dir={}", files.directory.path().display()),
    ]);
    command.args([
        "rootfstype=hostfs",
        "rw",
        "quiet",
        "con=null",
        "con0=null,fd:1",
        "con1=null,fd:1",
    ]);
    command.arg(format!("init={}", files.init().display()));
    if shared_memory_is_small() {
        // Otherwise the guest's memory is a file there.
        command.env("TMPDIR", files.directory.path());
    }
    Ok(command)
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

fn shared_memory_is_small() -> bool {
    let Ok(shared) = nix::sys::statvfs::statvfs("/dev/shm") else {
        return true;
    };
    shared.blocks_available() * shared.fragment_size() < MEMORY_BYTES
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
