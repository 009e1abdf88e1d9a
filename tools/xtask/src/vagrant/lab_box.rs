//! A Vagrant box: a disk with a Debian release, and its kernel.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::command::{quoted, run};
use crate::guest::{ECONOMY, is_accelerated};
use crate::release::Release;

/// Packages of the hosts: what Vagrant expects, and what `provision.sh` and the examples use, so that hosts need no
/// access to a mirror
const PACKAGES: &[&str] = &[
    "initramfs-tools",
    "systemd-sysv",
    "dbus",
    "udev",
    "kmod",
    "openssh-server",
    "sudo",
    "ifupdown",
    "isc-dhcp-client",
    "iproute2",
    "procps",
    "iptables",
    "nftables",
    "ca-certificates",
    "iperf3",
    "iputils-ping",
    "tcpdump",
    "openvswitch-switch",
    "apparmor",
    "busybox-static",
];

/// Commands on the new system, which is `$1`
const HOOKS: &[&str] = &[
    r#"chroot "$1" useradd --create-home --shell /bin/bash vagrant"#,
    r#"echo "vagrant ALL=(ALL) NOPASSWD: ALL" >"$1/etc/sudoers.d/vagrant""#,
    r#"printf "auto lo\niface lo inet loopback\nauto eth0\niface eth0 inet dhcp\n" >"$1/etc/network/interfaces""#,
    r#"echo "/dev/vda / ext4 defaults 0 1" >"$1/etc/fstab""#,
    // Each host creates its own at its first boot.
    r#": >"$1/etc/machine-id""#,
];

const METADATA: &str = r#"{"provider": "libvirt", "format": "qcow2", "virtual_size": 6}"#;
const GIBIBYTES: u64 = 6;

/// A box for libvirt
#[derive(Debug)]
pub(crate) struct LabBox {
    pub(crate) name: String,
    pub(crate) file: PathBuf,
}

impl LabBox {
    /// Returns the box of this release; builds it unless it exists
    pub(crate) fn of(release: Release, directory: &Path) -> Result<Self> {
        let name = format!("weave-{}", release.name());
        let file = directory.join(format!("{name}.box"));
        if !file.exists() {
            let scratch = directory.join("scratch");
            fs::remove_dir_all(&scratch).ok();
            fs::create_dir_all(&scratch).context("cannot create a directory for the box")?;
            let built = build(release, &scratch);
            // This name exists only after a complete build.
            let kept = built.and_then(|built| fs::rename(built, &file).context("cannot rename the box"));
            fs::remove_dir_all(&scratch).ok();
            kept?;
        }
        Ok(Self { name, file })
    }
}

fn build(release: Release, scratch: &Path) -> Result<PathBuf> {
    let (tree, disk, result) = (scratch.join("tree"), scratch.join("disk"), scratch.join("box"));
    println!("  … installing {}", release.name());
    let packages = [&[release.kernel()], PACKAGES, release.docker()].concat();
    release.install(&packages, HOOKS, &tree)?;
    authorize(&tree)?;
    println!("  … disk and kernel");
    fs::File::create(&disk)
        .and_then(|file| file.set_len(GIBIBYTES << 30))
        .context("cannot create the disk")?;
    run(Command::new("mkfs.ext4")
        .args(["-q", "-F", "-d"])
        .args([&tree, &disk]))?;
    run(Command::new("qemu-img")
        .args(["convert", "-O", "qcow2"])
        .arg(&disk)
        .arg(scratch.join("box.img")))?;
    for name in ["vmlinuz", "initrd.img"] {
        fs::copy(tree.join(name), scratch.join(name))
            .with_context(|| format!("the release has no /{name}"))?;
    }
    fs::write(scratch.join("metadata.json"), METADATA).context("cannot write the metadata")?;
    fs::write(scratch.join("Vagrantfile"), vagrantfile()).context("cannot write the Vagrantfile")?;
    let mut archive = Command::new("tar");
    archive.arg("-cf").arg(&result).arg("-C").arg(scratch).args([
        "metadata.json",
        "Vagrantfile",
        "box.img",
        "vmlinuz",
        "initrd.img",
    ]);
    run(&mut archive)?;
    Ok(result)
}

/// Allows the key that Vagrant replaces when it creates a host
fn authorize(tree: &Path) -> Result<()> {
    let script = "set -e
key=$(find /usr/share -path '*/keys/vagrant.pub' | head -n 1)
mkdir -p -m 700 home/vagrant/.ssh
cp \"$key\" home/vagrant/.ssh/authorized_keys
chown -R --reference=home/vagrant home/vagrant/.ssh";
    let line = format!("cd {} && {script}", quoted(&tree.to_string_lossy()));
    run(Command::new("sh").args(["-c", &line])).context("Vagrant's public key not found")
}

/// Settings of every host of the box: libvirt boots the kernel, so the disk needs no boot loader
fn vagrantfile() -> String {
    // By default libvirt asks for all features of the emulator, and the newer ones are slow.
    let (driver, cpu_mode, economy) = match is_accelerated() {
        true => ("kvm", "host-model", ""),
        false => ("qemu", "custom", ECONOMY),
    };
    format!(
        r#"Vagrant.configure("2") do |config|
  config.vm.boot_timeout = 1200
  config.vm.provider("libvirt") do |machine|
    machine.driver = "{driver}"
    machine.cpu_mode = "{cpu_mode}"
    machine.cpu_model = "Westmere" if machine.cpu_mode == "custom"
    machine.kernel = File.expand_path("vmlinuz", __dir__)
    machine.initrd = File.expand_path("initrd.img", __dir__)
    machine.cmd_line = "root=/dev/vda rw console=ttyS0 net.ifnames=0 quiet {economy}"
  end
end
"#
    )
}
