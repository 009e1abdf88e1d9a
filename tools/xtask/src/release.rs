//! Releases of Debian and Ubuntu, installed into directories.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use clap::ValueEnum;

use crate::build::Workspace;
use crate::command::run_quietly;

/// Release of a distribution
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Release {
    /// Debian 12, Linux 6.1
    Bookworm,
    /// Debian 13, Linux 6.12
    Trixie,
    /// Ubuntu 24.04 LTS, Linux 6.8
    Noble,
}

impl Release {
    /// Returns the name in the sources of apt
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Bookworm => "bookworm",
            Self::Trixie => "trixie",
            Self::Noble => "noble",
        }
    }

    /// Returns the package with a kernel for virtual machines
    pub(crate) const fn kernel(self) -> &'static str {
        match self {
            Self::Bookworm | Self::Trixie => "linux-image-cloud-amd64",
            Self::Noble => "linux-image-virtual",
        }
    }

    /// Returns the packages of Docker
    pub(crate) const fn docker(self) -> &'static [&'static str] {
        match self {
            Self::Bookworm | Self::Noble => &["docker.io"],
            Self::Trixie => &["docker.io", "docker-cli"],
        }
    }

    const fn components(self) -> &'static str {
        match self {
            Self::Bookworm | Self::Trixie => "main",
            Self::Noble => "main,universe",
        }
    }

    /// Installs the release with these packages into a directory; each hook is a shell command for the new system,
    /// which is `$1`
    pub(crate) fn install(self, packages: &[&str], hooks: &[&str], directory: &Path) -> Result<()> {
        let mut command = self.mmdebstrap(&packages.join(","))?;
        for hook in hooks {
            command.arg(format!("--customize-hook={hook}"));
        }
        run_quietly(command.arg(self.name()).arg(directory))
    }

    fn mmdebstrap(self, packages: &str) -> Result<Command> {
        let mut command = Command::new("mmdebstrap");
        command.arg("--format=directory");
        command.arg("--variant=minbase");
        command.arg(format!("--components={}", self.components()));
        command.arg(format!("--include={packages}"));
        command.arg("--aptopt=APT::Install-Recommends \"false\"");
        if self == Self::Noble {
            command.arg(format!("--keyring={}", ubuntu_keys()?.display()));
        }
        Ok(command)
    }
}

/// File with the keys of Ubuntu's archive, on a host that has it
const UBUNTU_KEYS: &str = "/usr/share/keyrings/ubuntu-archive-keyring.gpg";
/// Ubuntu's package with this file, because not every release of Debian has one
const UBUNTU_KEYRING: &str =
    "http://archive.ubuntu.com/ubuntu/pool/main/u/ubuntu-keyring/ubuntu-keyring_2023.11.28.1_all.deb";
const UBUNTU_KEYRING_HASH: &str = "SHA256:36de43b15853ccae0028e9a767613770c704833f82586f28eb262f0311adb8a8";

/// Returns the file with the keys of Ubuntu's archive; downloads it unless it exists
pub(crate) fn ubuntu_keys() -> Result<PathBuf> {
    let own = PathBuf::from(UBUNTU_KEYS);
    if own.exists() {
        return Ok(own);
    }
    let directory = Workspace::find()?.directory("ubuntu-keyring")?;
    let keys = directory.join("ubuntu-archive-keyring.gpg");
    if !keys.exists() {
        let package = directory.join("ubuntu-keyring.deb");
        // apt verifies the hash.
        let mut download = Command::new("/usr/lib/apt/apt-helper");
        download.args(["download-file", UBUNTU_KEYRING]).arg(&package);
        run_quietly(download.arg(UBUNTU_KEYRING_HASH))?;
        let unpacked = directory.join("root");
        run_quietly(Command::new("dpkg-deb").arg("-x").arg(package).arg(&unpacked))?;
        let found = unpacked.join(UBUNTU_KEYS.trim_start_matches('/'));
        fs::rename(found, &keys).context("cannot rename the keys of Ubuntu's archive")?;
    }
    Ok(keys)
}
