//! User Mode Linux: a kernel that runs as a program, with one CPU.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::{Files, registers};

/// The kernel program
const KERNEL: &str = "linux.uml";

pub(super) const MODULES: &str = "/usr/lib/uml/modules";
const MEMORY: &str = "1G";
const MEMORY_BYTES: u64 = 1 << 30;

/// Returns the command that runs the guest, with its console on standard output
pub(super) fn command(files: &Files) -> Result<Command> {
    ensure!(
        Path::new(MODULES).is_dir(),
        "{MODULES} is missing; is user-mode-linux installed?"
    );
    let library = registers::library(files.directory.path())?;
    let mut command = on_this_cpu("env")?;
    command
        .arg(format!("LD_PRELOAD={}", library.display()))
        .arg(KERNEL);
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
