//! The source of the runtimes that are newer than those of Debian 12.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::apt::{Apt, Archive};

/// A suite of packages
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Suite {
    /// Debian 13, which gets only fixes
    Stable,
    /// Debian unstable of today
    Unstable,
}

impl Suite {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Stable => "trixie",
            Self::Unstable => "sid",
        }
    }

    /// Unpacks packages below a directory unless those of the stable suite are there, and points `links` to them
    pub(crate) fn provide(self, packages: &[&str], directory: &Path, links: &[&str]) -> Result<()> {
        let tree = directory.join(self.name());
        if self == Self::Unstable || !tree.exists() {
            println!("downloading {} of {}", packages.join(", "), self.name());
            let apt = Apt::open(directory, Archive::Debian, &[self.name()])?;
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
