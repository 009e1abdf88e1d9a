//! Requirements on the machine: its kernel, and its programs.

use std::fmt;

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
    /// Either; useful on both, but so slow that only a run of all scenarios includes both
    AnyInAll,
    /// Either; the kernel makes no difference, so this machine's own is sufficient
    Own,
}

impl Kernel {
    /// Returns true if the scenario is part of a run for this kernel, which may be a run of all scenarios
    pub fn suits(self, run: Self, all: bool) -> bool {
        match self {
            Self::Any => true,
            Self::AnyInAll => all || run == Self::Plain,
            Self::Own => run == Self::Plain,
            Self::OpenVswitch | Self::Plain => self == run,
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
            Self::Any | Self::AnyInAll | Self::Own => None,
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
            Self::Own => "own",
        })
    }
}

/// Returns true if this kernel is older than a release, such as `[6, 6]`
pub fn is_kernel_before(release: [u32; 2]) -> bool {
    let own = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let numbers = own.split('.').take(2).map(|number| number.parse().unwrap_or(0));
    numbers.lt(release)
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
