//! Outputs of the machine, which the driver carries out.

use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;
use model::{ContainerId, PeerName};

use crate::owner::Owner;
use crate::state::Change;

/// The driver's number for a request
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// An action for the driver; all are carried out in order
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Make this durable, all of it or nothing, before any later output is carried out
    Keep(Change),
    /// The container has the address
    Granted {
        /// The request
        ticket: Ticket,
        /// The address, with its subnet's prefix length
        address: Ipv4Network,
    },
    /// The request is refused
    Refused {
        /// The request
        ticket: Ticket,
        /// The reason
        why: Refusal,
    },
    /// The peer is removed
    Removed {
        /// The request
        ticket: Ticket,
        /// The number of addresses that it owned
        addresses: u64,
    },
    /// Every address has an owner, or a check is complete
    Primed {
        /// The request
        ticket: Ticket,
    },
    /// The other voters do not need this peer
    MayStop {
        /// The request
        ticket: Ticket,
    },
    /// The replicated state changed: call `Exchange::flood`
    Flood,
    /// Neighbors may have removals that were rejected too early: call `Exchange::compare_all_soon`
    Compare,
    /// An event for the log
    Event(Event),
}

/// The reason for which a request is refused
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A container of another peer has the address
    #[error("{address} belongs to host {peer}: attach the container there, or choose another address")]
    OwnedByPeer {
        /// The address
        address: Ipv4Network,
        /// The peer
        peer: PeerName,
    },
    /// Another container of this host has the address
    #[error("{address} is in use by container {container}")]
    OwnedByContainer {
        /// The address
        address: Ipv4Addr,
        /// The container
        container: ContainerId,
    },
    /// An address was given as a subnet
    #[error("invalid subnet - bits after network prefix are not all zero: {0}")]
    HostBits(Ipv4Network),
    /// A subnet without two host addresses
    #[error("invalid subnet - smaller than minimum size 4: {0}")]
    TooSmall(Ipv4Network),
    /// A subnet that is not in the range
    #[error("subnet {subnet} is not inside {range}: choose another, or widen --ipalloc-range on all hosts")]
    OutOfBounds {
        /// The subnet
        subnet: Ipv4Network,
        /// The range
        range: Ipv4Network,
    },
    /// Too many requests wait
    #[error("{0} requests for addresses are waiting already; see 'weavectl status ipam'")]
    TooMany(usize),
    /// This peer has left the network
    #[error("this peer has left the network; restart weaved to join again")]
    Left,
    /// The peer runs: only dead peers can be removed
    #[error(
        "peer {0} can be reached, or its kernel still forwards: run 'weavectl reset' there, which gives its addresses \
         away; if its weaved has stopped, run 'weavectl reset --force' there, and then rmpeer again"
    )]
    Reachable(PeerName),
    /// This peer cannot remove itself
    #[error("{0} is this peer: 'weavectl reset' gives its addresses away")]
    Itself(PeerName),
}

/// An event for the log
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// Addresses have another owner
    Moved {
        /// The first address
        first: Ipv4Addr,
        /// The last address
        last: Ipv4Addr,
        /// The owner before, if there was one
        from: Option<Owner>,
        /// The present owner
        to: Owner,
        /// The reason of the transfer
        why: Why,
        /// The number of times that an heir took them over
        epoch: u64,
    },
    /// Containers here and of another peer have the same address; the younger one should be stopped
    Conflict {
        /// The address
        address: Ipv4Addr,
        /// The container here
        container: ContainerId,
        /// The other peer
        peer: PeerName,
    },
    /// A peer allocates from another range, so the two ignore each other's registers
    OtherRange {
        /// The peer
        peer: PeerName,
        /// Its range
        range: Ipv4Network,
    },
    /// This peer was unreachable for so long that others may own its addresses: it allocates none
    Fenced,
    /// Enough voters are reachable again
    Unfenced,
    /// The first configuration is decided
    Ready {
        /// The founders, which share the range
        voters: Vec<Owner>,
    },
    /// This network met one that had started apart, and follows its configuration
    Joined,
    /// This peer was removed while it was unreachable, or lost its state: it continues as another owner
    Renewed {
        /// The owner before
        before: Owner,
        /// The present owner
        now: Owner,
    },
    /// An owner was removed
    Gone {
        /// The owner
        owner: Owner,
        /// The owner that inherits its addresses
        heir: Owner,
    },
    /// The stored state cannot be read, and is not used
    Unreadable,
    /// This peer gave all its addresses away
    Left {
        /// The new owner, if there was one
        heir: Option<Owner>,
    },
}

/// The reason for which addresses have another owner
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Why {
    /// The first configuration shared the range
    First,
    /// The owner donated them
    Given,
    /// The owner was removed
    Inherited,
    /// This peer follows the configuration of another network
    Joined,
}
