//! The version of Docker on the hosts of a lab.

use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::command::run_here;
use crate::download::downloaded;
use crate::requirement::Skip;

/// Directory of the newest Docker, installed by `cargo xtask setup`, relative to the build directory
const NEWEST: &str = "docker-newest/root/usr";

/// A version of Docker
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Release {
    /// The installed version
    #[default]
    Installed,
    /// The version of Debian 13; in the part `unstable`, that of Debian unstable
    Newest,
}

impl Release {
    /// All versions
    pub const ALL: [Self; 2] = [Self::Installed, Self::Newest];

    /// Returns the program of Docker Compose, which comes with the newest version; skips the scenario without it
    pub fn compose() -> Result<PathBuf> {
        let program = Self::Newest.program("../libexec/docker/cli-plugins/docker-compose");
        let missing = "this machine has no Docker Compose; cargo xtask setup fetches it";
        ensure!(program.is_file(), Skip(missing.to_owned()));
        Ok(program)
    }

    /// Returns the suffix for names of scenarios with this version
    pub fn suffix(self) -> &'static str {
        match self {
            Self::Installed => "",
            Self::Newest => "@newest",
        }
    }

    /// Returns the directory `sbin` with its daemon, or `bin` with its client and containerd, unless they are installed
    fn directory(self, name: &str) -> Option<PathBuf> {
        match self {
            Self::Installed => None,
            Self::Newest => downloaded("WEAVE_NEWEST_DOCKER", NEWEST).map(|tree| tree.join(name)),
        }
    }

    /// Returns the path of a program
    pub fn program(self, name: &str) -> PathBuf {
        let directory = self.directory("sbin");
        directory.map_or_else(
            || Path::new("/usr/sbin").join(name),
            |directory| directory.join(name),
        )
    }

    /// Returns the versions of `docker` that this daemon accepts; their protocols differ
    pub fn clients(self) -> Vec<PathBuf> {
        if let Some(own) = self.own_client() {
            return vec![own];
        }
        let installed = ["/usr/local/bin/docker", "/usr/bin/docker"].map(PathBuf::from);
        installed.into_iter().filter(|path| path.exists()).collect()
    }

    /// Returns the client that came with a download; Docker 29 refuses the client of Debian 12
    pub(super) fn own_client(self) -> Option<PathBuf> {
        Some(self.directory("bin")?.join("docker")).filter(|path| path.exists())
    }

    /// Returns the PATH for hosts with this version
    pub fn path(self) -> OsString {
        let mut path = OsString::from("/run/bin:");
        path.push(self.path_of_clients());
        path
    }

    /// Returns the PATH in which the programs of this version come first
    pub fn path_of_clients(self) -> OsString {
        let usual = std::env::var_os("PATH").unwrap_or_default();
        let own = ["sbin", "bin"]
            .into_iter()
            .filter_map(|name| self.directory(name));
        let all = own.chain(std::env::split_paths(&usual));
        std::env::join_paths(all).unwrap_or(usual)
    }

    /// Fails with the missing programs of this machine
    pub fn expect(self) -> Result<()> {
        let is_here = run_here(&["sh", "-c", "command -v dockerd && command -v docker"])?;
        ensure!(
            is_here.status.success(),
            Skip("this machine has no Docker; cargo xtask setup installs it".to_owned())
        );
        if let Some(directory) = self.directory("sbin") {
            ensure!(
                directory.join("dockerd").is_file(),
                Skip(format!(
                    "there is no newest Docker in {}; cargo xtask setup fetches it",
                    directory.display()
                ))
            );
        }
        Ok(())
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Installed => "the installed Docker",
            Self::Newest => "the newest Docker",
        })
    }
}
