//! The kernel of a release, in a virtual machine.
//!
//! ```text
//!  apt ─► kernel, modules, nft, iptables ─► initramfs that mounts this machine's files ─► QEMU
//! ```

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use clap::ValueEnum;

use super::{Files, KERNELS};
use crate::apt::{Apt, Archive};
use crate::build::Workspace;
use crate::command::{quoted, run_quietly};
use crate::setup::{Needed, setup_only};

/// Requirements of these guests
const NEEDED: &[Needed] = &[
    ("qemu-system-x86_64", "qemu-system-x86", "runs virtual machines"),
    ("cpio", "cpio", "packs their initramfs"),
    ("xz", "xz-utils", "unpacks kernel modules"),
    ("zstd", "zstd", "unpacks kernel modules"),
    ("depmod", "kmod", "lists the dependencies of kernel modules"),
];

/// Directory of a kernel with the nft and iptables of its release
const TOOLS: &str = "tools";
/// Beginnings of the names of the packages into which releases divide a kernel
const KERNEL_PARTS: [&str; 4] = ["linux-image-", "linux-binary-", "linux-modules-", "linux-base-"];

/// Options of the kernel that save the emulator work; it translates a program again for each random address
pub(crate) const ECONOMY: &str = "mitigations=off norandmaps init_on_alloc=0 cryptomgr.notests";
const MEMORY: &str = "2G";
/// MAC addresses of the guest's virtio-net cards; a hub joins them with each other, and with nothing else
const CARDS: [&str; 2] = ["52:54:00:00:00:01", "52:54:00:00:00:02"];

/// Returns true if the processor runs virtual machines; /dev/kvm may exist without, and hangs
pub(crate) fn is_accelerated() -> bool {
    let cpu = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let has = |flag| cpu.split_ascii_whitespace().any(|word| word == flag);
    Path::new("/dev/kvm").exists() && (has("vmx") || has("svm"))
}

/// The clock of a guest
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Clock {
    Real,
    /// An instruction takes 2 ns, so the timers of weaved hold however busy this machine is
    Counting,
    /// An instruction takes 1 ns: times are numbers of instructions, and the CPU keeps up with the benchmark's load
    Measuring,
}

impl Clock {
    /// Counting leaves no parallelism; `WEAVE_GUEST_SMP` selects two emulated CPUs in real time instead
    pub(super) fn for_tests() -> Self {
        match is_accelerated() || std::env::var_os("WEAVE_GUEST_SMP").is_some() {
            true => Self::Real,
            false => Self::Counting,
        }
    }

    /// Returns the options of QEMU for the guest's CPUs
    fn processors(self) -> &'static str {
        match self {
            Self::Counting => "-accel tcg -cpu Westmere -smp 1 -icount shift=1,sleep=on",
            Self::Measuring => "-accel tcg -cpu Westmere -smp 1 -icount shift=0,sleep=on",
            Self::Real if is_accelerated() => "-accel kvm -cpu max -smp 2",
            Self::Real => "-accel tcg,thread=multi -cpu Westmere -smp 2",
        }
    }
}

/// A release whose kernel, nft and iptables a guest can have
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum KernelOf {
    /// Debian 11, Linux 5.10
    Bullseye,
    /// Debian 12, Linux 6.1
    Bookworm,
    /// Debian 13, Linux 6.12
    Trixie,
    /// The highest version in Debian unstable and experimental at the time of the download
    Newest,
    /// Ubuntu 22.04 LTS, Linux 5.15
    Jammy,
    /// Ubuntu 24.04 LTS, Linux 6.8
    Noble,
}

impl KernelOf {
    /// Downloads the kernel unless it exists, which parallel guests must not do at once
    pub(crate) fn fetch(self) -> Result<()> {
        ReleaseKernel::of(self).map(drop)
    }

    /// Returns the name on the command line
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Bullseye => "bullseye",
            Self::Bookworm => "bookworm",
            Self::Trixie => "trixie",
            Self::Newest => "newest",
            Self::Jammy => "jammy",
            Self::Noble => "noble",
        }
    }

    /// Returns the release's packages, and the one with a kernel that has 9P
    fn packages(self, directory: &Path) -> Result<(Apt, &'static str)> {
        let debian = |suites| {
            Ok((
                Apt::open(directory, Archive::Debian, suites)?,
                "linux-image-amd64",
            ))
        };
        let own = [self.name()];
        match self {
            Self::Bullseye | Self::Bookworm | Self::Trixie => debian(&own),
            Self::Newest => debian(&["sid", "experimental"]),
            Self::Jammy | Self::Noble => {
                let suites = [self.name(), &format!("{}-updates", self.name())];
                Ok((
                    Apt::open(directory, Archive::Ubuntu, &suites)?,
                    "linux-image-virtual",
                ))
            }
        }
    }
}

/// A kernel, its modules and its initramfs
#[derive(Debug)]
pub(super) struct ReleaseKernel {
    directory: PathBuf,
}

impl ReleaseKernel {
    /// Returns the kernel of this release; downloads it unless it exists
    pub(super) fn of(release: KernelOf) -> Result<Self> {
        setup_only(NEEDED)?;
        let directory = Workspace::find()?.directory(KERNELS)?;
        let kernel = Self {
            directory: directory.join(release.name()),
        };
        if !kernel.directory.join(TOOLS).exists() {
            println!("downloading the kernel of {}", release.name());
            let (apt, package) = release.packages(&directory)?;
            let unpacked = download(&apt, package)?;
            fs::remove_dir_all(&kernel.directory).ok();
            // This name exists only after a complete download.
            fs::rename(unpacked, &kernel.directory).context("cannot rename the unpacked kernel")?;
        }
        Ok(kernel)
    }

    /// Returns the directory with the modules of each version
    pub(super) fn modules(&self) -> PathBuf {
        self.directory.join("modules")
    }

    /// Returns the commands that give the guest the nft and iptables of the release, and tell the lab of its cards
    pub(super) fn tools(&self) -> String {
        let tools = quoted(&self.directory.join(TOOLS).to_string_lossy());
        let cards = CARDS.join(",");
        format!(
            "export WEAVE_LAB_CARDS={cards}\ntools={tools}\n{}",
            include_str!("tools.sh")
        )
    }

    /// Returns the command that runs the guest, with its console on standard output
    pub(super) fn command(&self, files: &Files, clock: Clock) -> Command {
        let mut command = Command::new("qemu-system-x86_64");
        command.args(["-machine", "q35", "-m", MEMORY]);
        command.args(clock.processors().split(' '));
        command.args([
            "-nodefaults",
            "-display",
            "none",
            "-serial",
            "stdio",
            "-no-reboot",
        ]);
        command.args([
            "-virtfs",
            "local,path=/,mount_tag=root,security_model=passthrough,multidevs=remap",
        ]);
        for (number, mac) in CARDS.iter().enumerate() {
            let port = format!("hubport,id=port{number},hubid=0");
            let card = format!("virtio-net-pci,netdev=port{number},mac={mac},romfile=");
            command.args(["-netdev", &port, "-device", &card]);
        }
        command.arg("-kernel").arg(self.directory.join("vmlinuz"));
        command.arg("-initrd").arg(self.directory.join("initramfs"));
        let init = files.init();
        let line = format!("console=ttyS0 quiet panic=-1 {ECONOMY} init={}", init.display());
        command.args(["-append", &line]);
        command
    }
}

/// Returns a new directory with the kernel of this package, and the tools
fn download(apt: &Apt, package: &str) -> Result<PathBuf> {
    let [tree, result, script] = ["tree", "result", "initramfs.sh"].map(|name| apt.path(name));
    let mut parts = apt.with_dependencies(&[package])?;
    parts.retain(|name| KERNEL_PARTS.iter().any(|part| name.starts_with(part)));
    apt.unpack(&parts, &tree)?;
    apt.unpack(
        &apt.with_dependencies(&["nftables", "iptables"])?,
        &result.join(TOOLS),
    )?;
    fs::write(&script, include_str!("initramfs.sh")).context("cannot write a script")?;
    run_quietly(Command::new("sh").args([&script, &tree, &result]))?;
    Ok(result)
}
