//! Attachment of containers to the overlay, and their detachment.
//!
//! ```text
//!   Attach ──plan──> AttachPlan ──apply──> Attached ──undo──> previous state
//!     reads the kernel,   each step can       records how to
//!     changes nothing     be undone           undo each step
//! ```
//!
//! A plan contains only the missing changes. It is empty for an attached container, and it completes an
//! attachment that a killed process left unfinished. If a step fails, the previous steps are undone.
//!
//! Concurrent changes of the same container interface interfere with each other, so the caller must serialize
//! them per container. Dropping the future of [`AttachPlan::apply`] stops between two steps without undoing
//! any; spawn a task if it must complete.

mod apply;
mod detach;
mod hidden_routes;
mod pending;
mod plan;
mod repair;
mod routes;
pub(crate) mod shaping;

use std::fmt;

use ipnetwork::IpNetwork;
use model::{IfName, Mac};

pub use self::apply::{AnnounceAttachedError, Attached};
pub use self::detach::{Detach, DetachError, DetachPlan, DetachStep, Detached};
pub use self::pending::{CreatedPair, PendingPair, PendingPairError};
pub use self::plan::{AttachPlan, are_pair};
pub use self::repair::{Handover, History};
pub use self::routes::Route;
use crate::devices::sysctl::SysctlWarning;
use crate::error::{NetlinkError, OpenError};
use crate::frames::announce::AnnounceError;
use crate::netns::{EnterError, NetnsError, NetnsRef};
use crate::rtnl::state::LinkKind;

/// Desired state of a container's interface in the overlay
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attach {
    /// Network namespace of the container
    pub netns: NetnsRef,
    /// Interface in the container: `ethwe`
    pub container_if: IfName,
    /// Other end on the host, see [`host_end`](crate::host_end)
    pub host_if: IfName,
    /// MAC address of the interface in the container; `None`: chosen by the kernel
    pub mac: Option<Mac>,
    /// MTU of both ends
    pub mtu: u16,
    /// A smaller MTU for the end in the container; that on the host would lower the MTU of its bridge
    pub container_mtu: Option<u16>,
    /// Required addresses; other addresses of the interface are kept
    pub addresses: Vec<IpNetwork>,
    /// Add a route for 224.0.0.0/4, which sends multicast over this interface
    pub multicast_route: bool,
    /// Routes of a new interface, and those that a repair restores
    pub routes: Vec<Route>,
    /// Bridge of the host's end; `None` if the caller connects it to the overlay
    pub master: Option<u32>,
    /// Allow the bridge to send frames back to the container
    pub hairpin: bool,
    /// Set if another program moved the interface into the container and activated it, so that its sysctls
    /// are not set
    pub moved_in: bool,
}

/// Atomic change
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Create the veth pair with one end in the container's namespace
    CreatePair,
    /// Set the MTU of both ends
    SetMtu(u16),
    /// Set the MTU of the host's end
    SetHostMtu(u16),
    /// Set the sysctls of both ends
    SetSysctls,
    /// Make the host's end a port of the bridge with this index
    SetMaster(u32),
    /// Activate the host's end
    HostUp,
    /// Add an address in the container
    AddAddress(IpNetwork),
    /// Activate the container's end
    ContainerUp,
    /// Add the multicast route
    AddMulticastRoute,
    /// Add a route, unless another interface has it
    AddRoute(Route),
    /// Add a route again, if the kernel still accepts it
    RestoreRoute(Route),
    /// Allow the bridge to send frames back to the container
    SetHairpin,
    /// Announce the added addresses to the neighbors
    Announce,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreatePair => f.write_str("create the veth pair"),
            Self::SetMtu(mtu) | Self::SetHostMtu(mtu) => write!(f, "set the MTU to {mtu}"),
            Self::SetSysctls => f.write_str("set the sysctls"),
            Self::SetMaster(index) => write!(f, "add the interface to bridge {index}"),
            Self::HostUp => f.write_str("activate the host's end"),
            Self::AddAddress(address) => write!(f, "add address {address}"),
            Self::ContainerUp => f.write_str("activate the container's end"),
            Self::AddMulticastRoute => f.write_str("add the multicast route"),
            Self::AddRoute(route) | Self::RestoreRoute(route) => write!(f, "add the route {route}"),
            Self::SetHairpin => f.write_str("switch hairpin mode on"),
            Self::Announce => f.write_str("announce the addresses"),
        }
    }
}

/// Minor problem of a container that is attached and works
#[derive(Debug, thiserror::Error)]
pub enum Warning {
    /// A sysctl could not be set
    #[error("a sysctl could not be set")]
    Sysctl(#[from] SysctlWarning),
    /// Another route for 224.0.0.0/4 exists in the container and is kept
    #[error("another interface already has the multicast route")]
    OtherMulticastRoute,
    /// The route was not added
    #[error("the route {0} was not added: another one has its destination, or its gateway is not reachable")]
    NoRoute(Route),
    /// The new addresses were not announced to the neighbors
    #[error("the addresses were not announced")]
    Announce(#[from] AnnounceError),
}

/// Container not attached; all changes were undone, except those in `left`
#[derive(Debug, thiserror::Error)]
pub enum AttachError {
    /// The namespace does not exist, is not a network namespace, or is that of the host. If it disappeared
    /// during the operation, all changes were undone.
    #[error("cannot use the container's network namespace")]
    Netns(#[from] NetnsError),
    /// The reference points to another namespace than during planning, because the container restarted.
    /// Create a new plan.
    #[error("{0} now refers to another network namespace")]
    OtherNetns(NetnsRef),
    /// No socket in the namespace
    #[error("cannot work in the container's network namespace")]
    Open(#[from] OpenError),
    /// The current state could not be read
    #[error("cannot read the network devices")]
    Read(#[from] NetlinkError),
    /// The container has an unrelated interface of this name
    #[error("the container has another interface {name} ({kind})")]
    OtherInterface {
        /// Name of the interface
        name: IfName,
        /// Type of the interface
        kind: LinkKind,
    },
    /// The host has a device of this name that does not belong to the container
    #[error("the host has another device {name} ({kind})")]
    OtherHostInterface {
        /// Name of the device
        name: IfName,
        /// Type of the device
        kind: LinkKind,
    },
    /// The interface is attached with another MAC address
    #[error("the interface has the MAC address {found}, not {requested}")]
    OtherMac {
        /// Requested address
        requested: Mac,
        /// Current address
        found: Mac,
    },
    /// The subnet of an address overlaps that of another address of the interface
    #[error("{address} overlaps {with}")]
    Overlap {
        /// Requested address
        address: IpNetwork,
        /// Address of the interface, or another requested address
        with: IpNetwork,
    },
    /// Multicast, broadcast or unspecified address
    #[error("{0} cannot be the address of an interface")]
    NotAnAddress(IpNetwork),
    /// A step failed; the previous steps were undone
    #[error("cannot {step}")]
    Step {
        /// Failed step
        step: Step,
        /// Cause
        #[source]
        source: StepError,
        /// Changes that could not be undone
        left: Vec<FailedUndo>,
    },
}

/// Reason that a step failed
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// Netlink request failed
    #[error("a netlink request failed")]
    Netlink(#[from] NetlinkError),
    /// No thread could enter the namespace
    #[error("cannot enter the network namespace")]
    Enter(#[from] EnterError),
    /// No netlink socket in the namespace
    #[error("cannot open a netlink socket in the network namespace")]
    Open(#[from] OpenError),
}

/// Change that could not be undone
#[derive(Debug, thiserror::Error)]
#[error("cannot {step}")]
pub struct FailedUndo {
    /// Failed undo step
    pub step: UndoStep,
    /// Cause
    #[source]
    pub source: NetlinkError,
}

/// Action that undoes a step; it identifies devices by index, which the kernel does not reuse soon
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UndoStep {
    /// Delete the veth pair by its host end
    DeletePair(u32),
    /// Restore the MTU of an end
    RestoreMtu {
        /// End of the pair
        end: End,
        /// Index of the device
        index: u32,
        /// Previous MTU
        mtu: u32,
    },
    /// Restore the bridge of the host's end
    RestoreMaster {
        /// Index of the device
        index: u32,
        /// Previous bridge
        master: Option<u32>,
    },
    /// Deactivate an end
    Down {
        /// End of the pair
        end: End,
        /// Index of the device
        index: u32,
    },
    /// Remove an address in the container
    RemoveAddress {
        /// Index of the device
        index: u32,
        /// Address to remove
        address: IpNetwork,
    },
    /// Restore an address in the container
    RestoreAddress {
        /// Index of the device
        index: u32,
        /// Address to restore
        address: IpNetwork,
    },
    /// Remove the multicast route of a device in the container
    RemoveMulticastRoute(u32),
}

/// End of a veth pair
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// End on the host
    Host,
    /// End in the container
    Container,
}

impl fmt::Display for UndoStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DeletePair(index) => write!(f, "delete the veth pair of device {index}"),
            Self::RestoreMtu { end, index, mtu } => {
                write!(f, "restore MTU {mtu} of device {index} {end}")
            }
            Self::RestoreMaster { index, .. } => write!(f, "restore the bridge of device {index}"),
            Self::Down { end, index } => write!(f, "deactivate device {index} {end}"),
            Self::RemoveAddress { index, address } => {
                write!(f, "remove {address} from device {index} in the container")
            }
            Self::RestoreAddress { index, address } => {
                write!(f, "restore {address} on device {index} in the container")
            }
            Self::RemoveMulticastRoute(index) => write!(f, "remove the multicast route of device {index}"),
        }
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Host => "on the host",
            Self::Container => "in the container",
        })
    }
}

#[cfg(test)]
mod tests;
