//! Requirements on the machine: its kernel, and its programs.

use std::fmt;

use anyhow::{Context as _, Result};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use crate::backend::Backend;
use crate::judge::ovs;

/// Kernel required by a scenario
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kernel {
    /// A kernel with Open vSwitch
    OpenVswitch,
    /// Any kernel, with a bridge as the back end
    Plain,
    /// Either; the scenario is useful on both
    Any,
    /// Open vSwitch, which users get; the slow tests also have it on a bridge
    AnyInAll,
    /// Like [`Self::Own`], as the back end makes little difference; the slow tests have both
    OwnFirst,
    /// Either; the back end makes no difference, so it runs once, with the default of this machine's own kernel
    Own,
}

impl Kernel {
    /// Returns true if the scenario is part of a run for this back end, which may be one of the slow tests
    ///
    /// `native` is the default back end of the machine's own kernel.
    pub fn suits(self, run: Backend, native: Backend, all: bool) -> bool {
        match self {
            Self::Any => true,
            Self::AnyInAll => all || run == Backend::OpenVswitch,
            Self::OwnFirst => all || run == native,
            Self::Own => run == native,
            Self::OpenVswitch | Self::Plain => self.backend() == Some(run),
        }
    }

    /// Returns the reason if this kernel is not suitable
    pub fn lacks(self) -> Option<&'static str> {
        (self == Self::OpenVswitch && !ovs::is_here()).then_some("this kernel has no Open vSwitch")
    }

    /// Returns the required back end; none if either suits
    pub const fn backend(self) -> Option<Backend> {
        match self {
            Self::OpenVswitch => Some(Backend::OpenVswitch),
            Self::Plain => Some(Backend::Bridge),
            Self::Any | Self::AnyInAll | Self::OwnFirst | Self::Own => None,
        }
    }
}

impl fmt::Display for Kernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::OpenVswitch => "openvswitch",
            Self::Plain => "plain",
            Self::Any => "any",
            Self::AnyInAll => "any-in-all",
            Self::OwnFirst => "own-first",
            Self::Own => "own",
        })
    }
}

/// Returns true if this kernel is older than a release, such as `[6, 6]`
pub fn is_kernel_before(release: [u32; 2]) -> bool {
    let own = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    is_before(&own, release)
}

fn is_before(name: &str, release: [u32; 2]) -> bool {
    // A suffix can follow the second number directly, as in 7.3-amd64.
    let numbers = name.split(|letter: char| !letter.is_ascii_digit()).take(2);
    numbers.map(|number| number.parse().unwrap_or(0)).lt(release)
}

/// Returns true on a machine that exists only for the lab
pub fn is_guest() -> bool {
    std::env::var_os("WEAVE_LAB_GUEST").is_some()
}

/// The machine lacks a requirement of the scenario
#[derive(Debug)]
pub struct Skip(pub String);

impl fmt::Display for Skip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Skip {}

/// Raises this process's limit of open files to the hard limit, or to `at_least` if that is higher
///
/// A guest starts with the kernel's own limits: 1,024, and a hard one of 4,096.
pub fn allow_open_files(at_least: u64) -> Result<()> {
    let (_soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let files = hard.max(at_least);
    setrlimit(Resource::RLIMIT_NOFILE, files, files)
        .with_context(|| format!("cannot allow {files} open files"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_run_prefers_open_vswitch_and_repeats_only_what_differs() {
        use Backend::{Bridge, OpenVswitch};
        let cases: [(Kernel, Backend, &[Backend]); 6] = [
            (Kernel::Own, OpenVswitch, &[OpenVswitch]),
            (Kernel::Own, Bridge, &[Bridge]),
            (Kernel::AnyInAll, Bridge, &[OpenVswitch]),
            (Kernel::Any, Bridge, &[OpenVswitch, Bridge]),
            (Kernel::OpenVswitch, Bridge, &[OpenVswitch]),
            (Kernel::Plain, OpenVswitch, &[Bridge]),
        ];
        for (kernel, native, expected) in cases {
            let mut runs = vec![OpenVswitch, Bridge];
            runs.retain(|run| kernel.suits(*run, native, false));
            assert_eq!(runs, expected, "{kernel} on a machine with {native}");
        }
    }

    #[test]
    fn kernels_are_compared_with_any_suffix() {
        for name in ["6.7.0-28-amd64", "6.7-amd64", "6.7+unreleased-amd64", "6.7\n"] {
            assert!(!is_before(name, [6, 7]), "{name}");
            assert!(is_before(name, [6, 10]), "{name}");
        }
    }
}
