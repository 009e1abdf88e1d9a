//! Path of frames to a neighbor.

use std::net::IpAddr;

use api::{PathReason, PeerRef};
use model::PathKind;
use overlay::{Choice, FastdpHere, Reason, TunnelFault};

/// The path to a neighbor
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Path {
    /// VXLAN by the kernel's datapath
    Fastdp {
        /// UDP port of the neighbor
        udp_port: u16,
        /// Address of this host; unspecified for any
        local: IpAddr,
        /// Address of the neighbor, with the same IP version
        remote: IpAddr,
        /// MTU for containers on this path
        mtu: u16,
    },
    /// The sleeve
    Sleeve,
}

impl Path {
    /// Returns the kind of the path
    pub const fn kind(self) -> PathKind {
        match self {
            Self::Fastdp { .. } => PathKind::Fastdp,
            Self::Sleeve => PathKind::Sleeve,
        }
    }
}

/// Logs a changed path to a neighbor, whose sleeve uses this port
pub(super) fn log_path(peer: &PeerRef, choice: Choice, sleeve_port: u16) {
    match (choice.path, choice.reason) {
        (Some(kind), None) => log::info!("{peer}: path {kind}"),
        (Some(kind), Some(reason)) => log::info!("{peer}: path {kind}: {reason}"),
        (None, _) => log::warn!("{peer}: no path: {}", no_path(choice, sleeve_port)),
    }
}

/// Returns the reason for a missing path to a neighbor, whose sleeve uses this port
pub(super) fn no_path(choice: Choice, sleeve_port: u16) -> String {
    let sleeve = format!("sleeve: no heartbeat (UDP {sleeve_port} blocked?)");
    match choice.reason {
        Some(reason) => format!("{sleeve}; {reason}"),
        None => sleeve,
    }
}

/// Returns the identifier of a reason
pub(super) const fn reason_id(reason: Reason) -> PathReason {
    match reason {
        Reason::Here(FastdpHere::NoOpenVSwitch) => PathReason::NoOpenVSwitch,
        Reason::Here(FastdpHere::NoVxlan) => PathReason::NoVxlan,
        Reason::Here(FastdpHere::NoNftables) => PathReason::NoNftables,
        Reason::Here(FastdpHere::Disabled | FastdpHere::Datapath | FastdpHere::Bridge) => {
            PathReason::Disabled
        }
        Reason::NoOpenVSwitchThere => PathReason::NotOffered,
        Reason::Encrypted => PathReason::Encrypted,
        Reason::Relays(_) => PathReason::Relays,
        Reason::NoPort { .. } => PathReason::PortInUse,
        Reason::NoTunnel(TunnelFault::Limit(_)) => PathReason::NeighborLimit,
        Reason::NoTunnel(TunnelFault::NoFilter) => PathReason::NoFilter,
        Reason::Here(FastdpHere::Refused) | Reason::NoTunnel(TunnelFault::Refused(_)) => PathReason::NoDevice,
        Reason::NoHeartbeatYet { .. } => PathReason::NoHeartbeatYet,
        Reason::OneWay { .. } => PathReason::OneWay,
        Reason::Silent { .. } => PathReason::Silent,
        Reason::OtherMtu { .. } => PathReason::OtherMtu,
        Reason::SmallMtu { .. } => PathReason::SmallMtu,
        Reason::HoldOff { .. } => PathReason::HoldOff,
    }
}
