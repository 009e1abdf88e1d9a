//! The programs under test, and those of earlier releases.

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use releases::Release;

use crate::download::downloaded;
use crate::requirement::Skip;

/// Version of weaved and weavectl
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Version {
    /// The version that is tested
    #[default]
    This,
    /// The latest release, which only a run of all scenarios builds
    Previous,
    /// A release, which the same run builds
    Released(Release),
}

impl Version {
    /// Returns the path of a program or, for a release, also of a unit for systemd
    pub fn program(self, name: &str) -> Result<PathBuf> {
        let Some(Release { version, .. }) = self.release() else {
            return program(name);
        };
        let directory = downloaded("WEAVE_RELEASES", "releases");
        let path = directory.map(|directory| directory.join(version).join(name));
        let missing = format!("release {version} is not built; cargo xtask test upgrade builds it");
        path.filter(|path| path.is_file())
            .ok_or_else(|| Skip(missing).into())
    }

    const fn release(self) -> Option<Release> {
        match self {
            Self::This => None,
            Self::Previous => Some(releases::LATEST),
            Self::Released(release) => Some(release),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.release().map_or("this version", |release| release.version))
    }
}

/// Returns the path of one of our programs: in `WEAVE_BIN_DIR`, else beside this one
pub fn program(name: &str) -> Result<PathBuf> {
    let beside = std::env::current_exe()?.parent().map(Path::to_owned);
    let directories = std::env::var_os("WEAVE_BIN_DIR")
        .map(PathBuf::from)
        .into_iter()
        .chain(beside);
    let found = directories
        .map(|directory| directory.join(name))
        .find(|path| path.is_file());
    found.with_context(|| format!("{name} is not beside this program; build it, or set WEAVE_BIN_DIR"))
}
