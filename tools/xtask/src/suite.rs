//! The source of the kernel and the runtimes that are newer than those of Debian 12.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::apt::{Apt, Archive};

/// A suite of packages
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Suite {
    /// Ubuntu 26.04 LTS as it was released. Its updates are in other suites, so it never changes
    Frozen,
    /// Debian unstable of today
    Unstable,
}

impl Suite {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Frozen => "resolute",
            Self::Unstable => "sid",
        }
    }

    /// Downloads its lists of packages to a new directory below this one
    pub(crate) fn open(self, directory: &Path) -> Result<Apt> {
        let archive = match self {
            Self::Frozen => Archive::Ubuntu,
            Self::Unstable => Archive::Debian,
        };
        Apt::open(directory, archive, &[self.name()])
    }

    /// Unpacks packages below a directory unless they are there and cannot have changed, and points `links` to them
    pub(crate) fn provide(self, packages: &[&str], directory: &Path, links: &[&str]) -> Result<()> {
        let tree = directory.join(self.name());
        if self == Self::Unstable || !tree.exists() {
            println!("downloading {} of {}", packages.join(", "), self.name());
            let apt = self.open(directory)?;
            let unpacked = apt.path("tree");
            apt.unpack(
                &Vec::from_iter(packages.iter().map(ToString::to_string)),
                &unpacked,
            )?;
            let _absent = fs::remove_dir_all(&tree);
            // This name exists only after a complete download.
            fs::rename(unpacked, &tree).context("cannot rename the unpacked packages")?;
        }
        for link in links.iter().map(|name| directory.join(name)) {
            if !fs::read_link(&link).is_ok_and(|target| target == Path::new(self.name())) {
                let _absent = fs::remove_dir_all(&link);
                symlink(self.name(), &link).with_context(|| format!("cannot create {}", link.display()))?;
            }
        }
        Ok(())
    }
}
