//! The processors for which packages are built.

use anyhow::{Context as _, Result};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Architecture {
    Amd64,
    Arm64,
}

impl Architecture {
    pub(crate) const ALL: [Self; 2] = [Self::Amd64, Self::Arm64];

    pub(crate) fn of_this_machine() -> Result<Self> {
        let own = std::env::consts::ARCH;
        let found = Self::ALL.into_iter().find(|known| known.name() == own);
        found.with_context(|| {
            format!("there are no packages for {own}; install from source, as in docs/install.md")
        })
    }

    /// Returns its name in Rust, RPM and the kernel
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }

    /// Returns its name in Debian and in container images
    pub(crate) const fn debian_name(self) -> &'static str {
        match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// Returns Rust's target for static programs
    pub(crate) fn target(self) -> String {
        format!("{}-unknown-linux-musl", self.name())
    }
}
