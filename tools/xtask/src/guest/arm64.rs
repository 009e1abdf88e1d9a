//! An emulated arm64 machine. It cannot run the programs of this one, so all its files are in its initramfs.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{BEGIN, BOOT, EMULATED, END, KERNELS, Running};
use crate::apt::Apt;
use crate::architecture::Architecture;
use crate::build::Workspace;
use crate::command::run_quietly;
use crate::setup::{Needed, setup_only};

const NEEDED: &[Needed] = &[
    ("qemu-system-aarch64", "qemu-system-arm", "emulates arm64"),
    ("cpio", "cpio", "packs the files of that machine"),
    ("depmod", "kmod", "lists the dependencies of its kernel modules"),
];

const KERNEL: &str = "linux-image-cloud-arm64";
const TOOLS: [&str; 6] = [
    "busybox-static",
    "iproute2",
    "iptables",
    "kmod",
    "nftables",
    "openvswitch-switch",
];

const LIMIT: Duration = Duration::from_secs(30 * 60);

/// Its clock counts instructions, so the timers of weaved hold however busy this machine is
const MACHINE: &str = "-machine virt -cpu cortex-a72 -m 2G -icount shift=1,sleep=on -nodefaults -display none \
                       -serial stdio -no-reboot";

/// Turns the unpacked packages in the current directory into a kernel and an archive, in the directory `$0`
const PACK_SYSTEM: &str = r#"mkdir "$0"
mv boot/vmlinuz-* "$0/vmlinuz"
depmod --basedir . "$(ls lib/modules)"
rm -rf usr/share usr/lib/python3*
find . | cpio --quiet --create --format=newc >"$0/system.cpio""#;

/// Writes the archive `$0` and then the current directory to the file `$1`; the kernel unpacks both
const PACK_ALL: &str = r#"{ cat "$0"; find . | cpio --quiet --create --format=newc --owner=0:0; } >"$1""#;

/// Runs `arm64.sh` on Debian's kernel, with the files of this directory on top of Debian's tools
pub(crate) fn run_main_job(workspace: &Workspace, files: &Path) -> Result<()> {
    setup_only(NEEDED)?;
    let system = system(workspace)?;
    let init = format!("#!/bin/busybox sh\necho {BEGIN}\n/main-job\necho {END} $?\npoweroff -f\n");
    for (name, script) in [("init", init.as_str()), ("main-job", include_str!("arm64.sh"))] {
        fs::write(files.join(name), script)?;
        fs::set_permissions(files.join(name), fs::Permissions::from_mode(0o755))?;
    }
    let initramfs = tempfile::NamedTempFile::new_in(workspace.scratch()?)?;
    run_quietly(
        Command::new("sh")
            .args(["-ec", PACK_ALL])
            .arg(system.join("system.cpio"))
            .arg(initramfs.path())
            .current_dir(files),
    )?;

    let mut qemu = Command::new("qemu-system-aarch64");
    qemu.args(MACHINE.split(' '));
    qemu.arg("-kernel").arg(system.join("vmlinuz"));
    qemu.arg("-initrd").arg(initramfs.path());
    qemu.args([
        "-append",
        &format!(
            "console=ttyAMA0 quiet panic=-1 {}",
            super::release_kernel::ECONOMY
        ),
    ]);
    let code = Running::start(&qemu, super::NICENESS)?.follow(BOOT * EMULATED, LIMIT, "arm64| ")?;
    ensure!(code == 0, "the main job on arm64 ended with {code}");
    Ok(())
}

/// Returns the directory with the kernel and the archive of the tools; downloads them unless it exists
fn system(workspace: &Workspace) -> Result<PathBuf> {
    let kernels = workspace.directory(KERNELS)?;
    let system = kernels.join("arm64");
    if system.exists() {
        return Ok(system);
    }
    println!("downloading Debian for arm64");
    let apt = Apt::for_packages(&kernels, Architecture::Arm64)?;
    let mut packages = apt.with_dependencies(&[KERNEL])?;
    packages.retain(|name| name.starts_with("linux-image-"));
    packages.extend(apt.with_dependencies(&TOOLS)?);
    let tree = apt.path("tree");
    let packed = apt.path("packed");
    apt.unpack(&packages, &tree)?;
    run_quietly(
        Command::new("sh")
            .args(["-ec", PACK_SYSTEM])
            .arg(&packed)
            .current_dir(tree),
    )?;
    fs::rename(packed, &system).context("cannot rename the packed system")?;
    Ok(system)
}
