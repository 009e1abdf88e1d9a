//! The back end of the hosts: a parameter of a run.

use std::fmt;

use crate::judge::ovs;
use crate::requirement::is_guest;

/// Variable of weaved and weavectl that selects the back end; all programs of a scenario inherit it
pub const VARIABLE: &str = "WEAVE_FASTDP";

/// The kernel's switch on the hosts
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend {
    /// A datapath of Open vSwitch
    OpenVswitch,
    /// A Linux bridge with VXLAN devices
    Bridge,
}

impl Backend {
    /// Returns the back end of hosts that this process launches without options
    pub fn of_this_run() -> Self {
        let wants_bridge = std::env::var(VARIABLE).is_ok_and(|value| value == Self::Bridge.name());
        match !wants_bridge && ovs::is_here() {
            true => Self::OpenVswitch,
            false => Self::Bridge,
        }
    }

    /// Returns the default back end of this machine's own kernel; a guest exists because that has no Open vSwitch
    pub fn of_this_machine() -> Self {
        match !is_guest() && ovs::is_here() {
            true => Self::OpenVswitch,
            false => Self::Bridge,
        }
    }

    /// Returns the value of [`VARIABLE`] that selects this back end; none if the default does
    pub fn setting(self) -> Option<&'static str> {
        (self == Self::Bridge && ovs::is_here()).then(|| self.name())
    }

    /// Returns the name, which is also the kind of the switch's device in `ip link`
    pub const fn name(self) -> &'static str {
        match self {
            Self::OpenVswitch => "openvswitch",
            Self::Bridge => "bridge",
        }
    }
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Returns true if the hosts of this run use Open vSwitch
pub fn is_openvswitch() -> bool {
    Backend::of_this_run() == Backend::OpenVswitch
}
