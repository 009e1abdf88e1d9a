//! Releases of Debian and Ubuntu, installed into directories.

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
        let mut command = self.mmdebstrap(&packages.join(","))?;
        for hook in hooks {
            command.arg(format!("--customize-hook={hook}"));
        }
        run_quietly(
            command
                .arg(self.name())
                .arg(directory)
                .arg(self.archive().mirror()?),
        )
    }

    fn mmdebstrap(self, packages: &str) -> Result<Command> {
        let mut command = Command::new("mmdebstrap");
        command.arg("--format=directory");
        command.arg("--variant=minbase");
        command.arg(format!("--components={}", self.archive().components().join(",")));
        command.arg(format!("--include={packages}"));
        command.arg("--aptopt=APT::Install-Recommends \"false\"");
        command.arg(format!("--keyring={}", self.archive().keys()?.display()));
        Ok(command)
    }
}
