//! Abilities of the back ends of the data plane.

use crate::{FastdpHere, Mode};

/// Abilities of the back end of a host; code asks for these, not for the kind of the back end
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capabilities {
    /// The kernel exchanges frames with neighbors through VXLAN tunnels
    pub tunnels: bool,
    /// The kernel forwards frames of other peers from one tunnel to another
    pub relays: bool,
    /// Frames on the TAP have peer tags; without them, the sleeve's threads keep the table of stations
    pub tags_sleeve: bool,
    /// The kernel answers packets that are too large for a tunnel, by the path MTU that it knows; weaved sees none
    pub kernel_pmtu: bool,
    /// The counters of the VXLAN devices include heartbeats
    pub counts_heartbeats: bool,
    /// Frames between containers can pass the packet filter of the host
    pub passes_netfilter: bool,
}

impl Capabilities {
    /// An Open vSwitch datapath
    pub const DATAPATH: Self = Self {
        tunnels: true,
        relays: true,
        tags_sleeve: true,
        kernel_pmtu: false,
        counts_heartbeats: true,
        passes_netfilter: false,
    };

    /// A Linux bridge with VXLAN devices
    pub const BRIDGE: Self = Self {
        tunnels: true,
        kernel_pmtu: true,
        ..Self::SLEEVE_ONLY
    };

    /// A Linux bridge that reaches other hosts only through the sleeve
    pub const SLEEVE_ONLY: Self = Self {
        tunnels: false,
        relays: false,
        tags_sleeve: false,
        kernel_pmtu: false,
        counts_heartbeats: false,
        passes_netfilter: true,
    };

    /// Returns the format of frames on the TAP
    pub const fn mode(self) -> Mode {
        if self.tags_sleeve {
            Mode::Tagged
        } else {
            Mode::Bridge
        }
    }
}

impl FastdpHere {
    /// Returns the abilities of the back end of this host
    pub const fn capabilities(self) -> Capabilities {
        match self {
            Self::Datapath => Capabilities::DATAPATH,
            Self::Bridge => Capabilities::BRIDGE,
            Self::NoOpenVSwitch | Self::NoVxlan | Self::NoNftables | Self::Disabled | Self::Refused => {
                Capabilities::SLEEVE_ONLY
            }
        }
    }
}
