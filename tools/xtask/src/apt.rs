//! Packages of other releases, unpacked into directories.
//!
//! apt downloads them and verifies the signatures, with separate package lists and a separate cache, so the
//! configuration of this machine does not change.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::architecture::Architecture;
use crate::command::{output, run_quietly};
use crate::{cache, mirror};

pub(crate) const DEBIAN_KEYS: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// Gives the kernels of Debian's experimental suite the usual priority, so that the highest version of any suite wins
const PREFERENCES: &str = "Package: linux-*\nPin: release a=experimental\nPin-Priority: 500\n";

/// The archive of a distribution
#[derive(Debug, Clone, Copy)]
pub(crate) enum Archive {
    Debian,
    Ubuntu,
}

impl Archive {
    /// Returns the line of apt's sources for a suite
    pub(crate) fn source(self, suite: &str) -> Result<String> {
        let (url, components) = match self {
            Self::Debian => (mirror::debian()?, "main"),
            Self::Ubuntu => (mirror::ubuntu()?, "main universe"),
        };
        let keys = self.keys()?;
        ensure!(
            keys.exists(),
            "{} is missing: does this machine run Debian?",
            keys.display()
        );
        Ok(format!(
            "deb [signed-by={}] {url} {suite} {components}\n",
            keys.display()
        ))
    }

    /// Returns the file with its keys; Debian 13 has a package with those of Ubuntu
    fn keys(self) -> Result<PathBuf> {
        let Self::Ubuntu = self else {
            return Ok(DEBIAN_KEYS.into());
        };
        let tree = cache::entry("ubuntu-keyring", |tree| {
            Apt::open(tree, Self::Debian, &["trixie"])?.unpack(&["ubuntu-keyring".to_owned()], tree)
        })?;
        Ok(tree.join("usr/share/keyrings/ubuntu-archive-keyring.gpg"))
    }
}

/// Separate configuration of apt; its directory is removed on drop
#[derive(Debug)]
pub(crate) struct Apt {
    scratch: PathBuf,
    /// None for that of this machine
    architecture: Option<Architecture>,
}

impl Apt {
    /// Downloads the package lists of these suites to a new directory below this one
    pub(crate) fn open(directory: &Path, archive: Archive, suites: &[&str]) -> Result<Self> {
        Self::open_with(directory, archive, suites, None)
    }

    /// Like [`Self::open`], for the release of Debian on which the packages build
    pub(crate) fn for_packages(directory: &Path, architecture: Architecture) -> Result<Self> {
        Self::open_with(directory, Archive::Debian, &["bookworm"], Some(architecture))
    }

    fn open_with(
        directory: &Path,
        archive: Archive,
        suites: &[&str],
        architecture: Option<Architecture>,
    ) -> Result<Self> {
        let sources: String = suites
            .iter()
            .map(|suite| archive.source(suite))
            .collect::<Result<_>>()?;
        let apt = Self {
            scratch: directory.join(format!("scratch-{}", suites.join("-"))),
            architecture,
        };
        fs::remove_dir_all(&apt.scratch).ok();
        for name in ["lists/partial", "cache/archives/partial"] {
            fs::create_dir_all(apt.path(name)).context("cannot create directories for apt")?;
        }
        for (name, text) in [
            ("sources.list", &*sources),
            ("preferences", PREFERENCES),
            ("status", ""),
        ] {
            fs::write(apt.path(name), text).context("cannot write the configuration of apt")?;
        }
        run_quietly(apt.command("apt-get").args(["update", "--error-on=any"])).with_context(|| {
            format!(
                "cannot read {suites:?}; for Debian, {} names another mirror",
                mirror::DEBIAN
            )
        })?;
        Ok(apt)
    }

    /// Returns a path that is removed with the configuration
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.scratch.join(name)
    }

    /// Returns these packages and all that they may depend on
    pub(crate) fn with_dependencies(&self, packages: &[&str]) -> Result<Vec<String>> {
        let mut command = self.command("apt-cache");
        let text = output(
            command
                .args(["depends", "--recurse", "--important"])
                .args(packages),
        )?;
        // Relations are indented, and virtual packages are in angle brackets.
        let names = text.lines().filter(|line| !line.starts_with([' ', '<']));
        Ok(names.map(str::to_owned).collect())
    }

    /// Downloads exactly these packages; returns the directory of their files
    pub(crate) fn download(&self, packages: &[String]) -> Result<PathBuf> {
        let downloads = self.path("downloads");
        fs::create_dir_all(&downloads).context("cannot create a directory for packages")?;
        run_quietly(
            self.command("apt-get")
                .arg("download")
                .args(packages)
                .current_dir(&downloads),
        )?;
        Ok(downloads)
    }

    /// Downloads exactly these packages, and unpacks them into a directory
    pub(crate) fn unpack(&self, packages: &[String], tree: &Path) -> Result<()> {
        let downloads = self.download(packages)?;
        fs::create_dir_all(tree).context("cannot create a directory for packages")?;
        for package in fs::read_dir(&downloads)? {
            run_quietly(Command::new("dpkg-deb").arg("-x").arg(package?.path()).arg(tree))?;
        }
        fs::remove_dir_all(downloads).context("cannot remove the downloaded packages")
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.args(["-q", "-o", "Dir::Etc::SourceParts=/dev/null"]);
        for (option, name) in [
            ("Dir::Etc::SourceList", "sources.list"),
            ("Dir::Etc::Preferences", "preferences"),
            ("Dir::State::Lists", "lists"),
            ("Dir::State::Status", "status"),
            ("Dir::Cache", "cache"),
            // Container images disable this cache, and every call would parse the lists again.
            ("Dir::Cache::pkgcache", "cache/pkgcache.bin"),
        ] {
            command
                .arg("-o")
                .arg(format!("{option}={}", self.path(name).display()));
        }
        if let Some(name) = self.architecture.map(Architecture::debian_name) {
            for option in ["APT::Architecture", "APT::Architectures"] {
                command.arg("-o").arg(format!("{option}={name}"));
            }
        }
        // The directory may be readable only by root; and only the packages' entries of the lists are needed.
        command.args(["-o", "APT::Sandbox::User=root", "-o", "Acquire::Languages=none"]);
        for list in ["deb::DEP-11", "deb::Contents-deb", "deb::CNF"] {
            let option = format!("Acquire::IndexTargets::{list}::DefaultEnabled=false");
            command.arg("-o").arg(option);
        }
        command
    }
}

impl Drop for Apt {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.scratch).ok();
    }
}
