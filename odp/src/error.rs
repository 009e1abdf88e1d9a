//! Error types, one for each kind of operation.

use std::io;

use model::IfName;
use openvswitch_sys::uapi::{EEXIST, EINVAL, ENODEV, ENOENT, EPERM};
use openvswitch_sys::{DecodeError, PortNo, TooLong, VportKind};

/// A request to the kernel failed as a whole
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// Socket failure; it is unknown whether the kernel acted
    #[error("the netlink socket failed")]
    Socket(#[source] io::Error),
    /// The kernel refused the request; nothing changed
    #[error("the kernel refused: {}", io::Error::from_raw_os_error(*errno))]
    Refused {
        /// Error number of the kernel
        errno: i32,
    },
    /// The process lacks `CAP_NET_ADMIN` in its network namespace; nothing changed
    #[error("changing the datapath needs CAP_NET_ADMIN: run as root")]
    PermissionDenied,
    /// The datapath was deleted: create it again
    #[error("the datapath does not exist any more")]
    DatapathGone,
    /// The socket's buffer overflowed and replies are missing; it is unknown whether the kernel acted. Read the
    /// state again
    #[error("replies of the kernel were lost: the receive buffer of this process was full")]
    RepliesLost,
    /// Changes to the table interrupted each attempt to dump it; nothing changed. Try again later
    #[error("a dump was interrupted by changes, {attempts} times in a row")]
    DumpInterrupted {
        /// Number of attempts
        attempts: u32,
    },
    /// Malformed reply
    #[error("a reply of the kernel could not be decoded")]
    Decode(#[from] DecodeError),
    /// A frame or an action list does not fit into a netlink message; nothing was sent
    #[error("the request does not fit into a netlink message")]
    TooLong(#[from] TooLong),
}

impl RequestError {
    /// Converts an error number other than 0
    pub(crate) const fn refused(errno: i32) -> Self {
        match errno {
            EPERM => Self::PermissionDenied,
            ENODEV => Self::DatapathGone,
            errno => Self::Refused { errno },
        }
    }
}

/// Turns the error for a missing datapath or port into success
pub(crate) fn ignore_gone(result: Result<(), RequestError>) -> Result<(), RequestError> {
    match result {
        Err(RequestError::DatapathGone) => Ok(()),
        other => other,
    }
}

/// Open vSwitch cannot be used
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The kernel has no Open vSwitch and could not load the module: use another data plane, or
    /// `modprobe openvswitch`
    #[error("this kernel has no Open vSwitch (module openvswitch is missing)")]
    NoOpenVSwitch,
    /// The process lacks `CAP_NET_ADMIN` in its network namespace
    #[error("Open vSwitch needs CAP_NET_ADMIN: run as root")]
    PermissionDenied,
    /// No generic-netlink socket could be opened
    #[error("no generic-netlink socket")]
    Socket(#[source] io::Error),
    /// Unexpected reply
    #[error("the request for Open vSwitch's netlink families failed")]
    Request(#[source] RequestError),
}

/// Converts the error of a look-up: a family unknown to the kernel means that its module is missing
pub(crate) fn no_family(error: RequestError) -> OpenError {
    match error {
        RequestError::Refused { errno: ENOENT } => OpenError::NoOpenVSwitch,
        RequestError::PermissionDenied => OpenError::PermissionDenied,
        RequestError::Socket(e) => OpenError::Socket(e),
        other @ (RequestError::Refused { .. }
        | RequestError::DatapathGone
        | RequestError::RepliesLost
        | RequestError::DumpInterrupted { .. }
        | RequestError::Decode(_)
        | RequestError::TooLong(_)) => OpenError::Request(other),
    }
}

/// A datapath could not be created or adopted
#[derive(Debug, thiserror::Error)]
pub enum DatapathError {
    /// A network device other than a datapath has the name; nothing changed. Remove the device, or
    /// choose another name
    #[error("{name} is a network device already, and not an Open vSwitch datapath")]
    NameTaken {
        /// Requested name
        name: IfName,
    },
    /// The request failed
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// A port could not be added; nothing changed
#[derive(Debug, thiserror::Error)]
pub enum VportError {
    /// There is no network device of this name
    #[error("there is no network device {name}")]
    NoDevice {
        /// Requested name
        name: IfName,
    },
    /// The device is a port of a bridge, a bond or another datapath: remove it from there first
    #[error("{name} belongs to a bridge or another datapath")]
    DeviceBusy {
        /// Requested name
        name: IfName,
    },
    /// The kernel accepts no such device as a port: loopback, or not Ethernet
    #[error("{name} cannot be a port: not an Ethernet device, or the internal port of a datapath")]
    Unsuitable {
        /// Requested name
        name: IfName,
    },
    /// The datapath has a port of this name and of another type: delete it, or choose another name
    #[error("{name} is a port already, of type {found:?}")]
    OtherKind {
        /// Requested name
        name: IfName,
        /// Type of the existing port
        found: VportKind,
    },
    /// Another device has the name, or another VXLAN device has the UDP port
    #[error("cannot create {name}: a device of this name, or a VXLAN device on its UDP port, exists")]
    DeviceExists {
        /// Requested name
        name: IfName,
    },
    /// Another program listens on the UDP port
    #[error("UDP port {udp_port} is in use: another overlay network on this host?")]
    PortInUse {
        /// Requested UDP port
        udp_port: u16,
    },
    /// The kernel does not support ports of this type: module vxlan is missing
    #[error("this kernel has no ports of type {kind:?}")]
    NoSuchKind {
        /// Requested type
        kind: VportKind,
    },
    /// The request failed
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// The kernel refused one flow or packet of a batch; the other items are not affected
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ItemError {
    /// The datapath was deleted
    #[error("the datapath does not exist any more")]
    DatapathGone,
    /// A flow of another program, with another mask, matches the same packets: delete it first
    #[error("another flow matches the same packets")]
    Overlaps,
    /// Invalid key or actions; the kernel's log has the reason. An output to a port that does not exist is valid:
    /// it drops
    #[error("the kernel considers the key or the actions invalid")]
    Invalid,
    /// The frame or the action list does not fit into a netlink message; it was not sent
    #[error("the flow or packet does not fit into a netlink message")]
    TooLong,
    /// Another error of the kernel
    #[error("the kernel refused: {}", io::Error::from_raw_os_error(*errno))]
    Other {
        /// Error number of the kernel
        errno: i32,
    },
}

impl ItemError {
    pub(crate) const fn check(errno: i32) -> Result<(), Self> {
        match errno {
            0 => Ok(()),
            ENODEV => Err(Self::DatapathGone),
            EEXIST | ENOENT => Err(Self::Overlaps),
            EINVAL => Err(Self::Invalid),
            errno => Err(Self::Other { errno }),
        }
    }
}

/// A port could not be deleted
#[derive(Debug, thiserror::Error)]
pub enum DelVportError {
    /// The internal port of the datapath lives as long as the datapath
    #[error("port {0} is the datapath's own; delete the datapath instead")]
    Local(PortNo),
    /// The request failed
    #[error(transparent)]
    Request(#[from] RequestError),
}
