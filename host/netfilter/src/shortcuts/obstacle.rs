//! The reasons against a shortcut.

use std::fmt;

use model::IfName;

/// A part of the packet filter that a shortcut skips
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Way {
    /// The hooks of IPv4 for VXLAN packets; all connections to a neighbor share one verdict
    Tunnel,
    /// The hooks between two ports of a bridge
    Switched,
    /// The hooks for packets that the host routes from the switch back to it; it includes [`Way::Switched`]
    Routed,
    /// The hooks of one device
    Device(IfName),
    /// The hooks for packets that the host routes between the switch and a card; the obstacles of [`Way::Routed`] also
    /// count for it, and are not repeated
    Outside,
}

/// The demand of an obstacle on the accelerator
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Demand {
    /// The verdict on one connection of a client can change without an event, while the others pass
    ShortLeases,
    /// The verdict about one packet says nothing about the next
    EachPacket,
    /// The verdict on one connection may say nothing about the others of its client, so each needs one every second
    EachConnection,
}

/// A part of the packet filter that restricts the shortcuts on a way; it is displayed as a clause
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Obstacle {
    /// The way on which it lies
    pub way: Way,
    /// The restriction
    pub demand: Demand,
    pub(super) subject: String,
    pub(super) cause: Cause,
}

/// The property that makes an obstacle; the greatest of a rule is reported, so they are in the order of their demands
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Marking,
    ChangingPorts,
    ChangingSet,
    Time,
    Socket,
    ConnectionData,
    Unreadable,
    Legacy,
    Unknown(String),
    Timeouts,
    Content,
    Length,
    Chance,
    Program,
    Copy,
    Queue,
    Quota,
    Limit,
}

impl Cause {
    /// Returns true if the result only changes from time to time; the packet that is judged each second shows that
    pub(super) const fn is_silent_change(&self) -> bool {
        matches!(self, Self::ChangingSet | Self::Time) || self.is_of_connection()
    }

    /// Returns true if that packet may belong to a connection with another result
    pub(super) const fn is_of_connection(&self) -> bool {
        matches!(self, Self::Socket | Self::ConnectionData)
    }

    pub(super) const fn demand(&self) -> Demand {
        match self {
            Self::Marking | Self::ChangingPorts => Demand::EachConnection,
            Self::Unreadable
            | Self::Legacy
            | Self::Unknown(_)
            | Self::ChangingSet
            | Self::Time
            | Self::Socket
            | Self::ConnectionData => Demand::ShortLeases,
            Self::Timeouts
            | Self::Content
            | Self::Length
            | Self::Chance
            | Self::Program
            | Self::Copy
            | Self::Queue
            | Self::Quota
            | Self::Limit => Demand::EachPacket,
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let predicate = match &self.cause {
            Cause::Unreadable => "cannot be read",
            Cause::Legacy => "has rules that weaved cannot read",
            Cause::Unknown(name) => &format!("uses {name:?}, which weaved does not know"),
            Cause::Marking => "marks single connections",
            Cause::ChangingPorts => "may look up ports in a set whose changes the kernel does not report",
            Cause::ChangingSet => "looks up source ports in a set whose changes the kernel does not report",
            Cause::Time => "depends on source ports and on the time",
            Cause::Socket => "depends on sockets",
            Cause::ConnectionData => "depends on the marks, labels or number of connections",
            Cause::Timeouts => "gives connections timeouts of their own",
            Cause::Content => "uses content that differs from packet to packet",
            Cause::Length => "depends on the length of packets",
            Cause::Chance => "selects packets at random or in turn",
            Cause::Program => "runs a BPF program",
            Cause::Copy => "copies or diverts packets",
            Cause::Queue => "queues packets for a program",
            Cause::Quota => "has a quota",
            Cause::Limit => "has a limit",
        };
        write!(f, "{} {predicate}", self.subject)
    }
}
