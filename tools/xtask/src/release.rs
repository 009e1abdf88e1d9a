//! Releases of Debian and Ubuntu, installed into directories.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use clap::ValueEnum;

use crate::apt::Archive;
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

    const fn archive(self) -> Archive {
        match self {
            Self::Bookworm | Self::Trixie => Archive::Debian,
            Self::Noble => Archive::Ubuntu,
        }
    }

    /// Installs the release with these packages into a directory; each hook is a shell command for the new system,
    /// which is `$1`
    pub(crate) fn install(self, packages: &[&str], hooks: &[&str], directory: &Path) -> Result<()> {
        let mut command = Self::mmdebstrap(&packages.join(","));
        for hook in hooks {
            command.arg(format!("--customize-hook={hook}"));
        }
        // In a file, mmdebstrap takes each kind of source that apt knows, such as a list of mirrors.
        let sources = tempfile::Builder::new().suffix(".list").tempfile()?;
        fs::write(&sources, self.archive().source(self.name())?)?;
        run_quietly(command.arg(self.name()).arg(directory).arg(sources.path()))
    }

    fn mmdebstrap(packages: &str) -> Command {
        let mut command = Command::new("mmdebstrap");
        command.arg("--format=directory");
        command.arg("--variant=minbase");
        command.arg(format!("--include={packages}"));
        command.arg("--aptopt=APT::Install-Recommends \"false\"");
        command
    }
}
