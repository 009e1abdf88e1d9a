//! Requests of the driver that wait.

use std::collections::BTreeSet;
use std::time::Instant;

use ipnetwork::Ipv4Network;
use model::{ContainerId, PeerName};

use crate::output::Ticket;
use crate::owner::Owner;
use crate::status::{Pending, Waits, Wanted};

/// A request that is not answered yet
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) ticket: Ticket,
    pub(crate) container: Option<ContainerId>,
    pub(crate) kind: Kind,
    pub(crate) waits: Waits,
    /// Time at which the decision about a removal is overdue
    pub(crate) ping_voters_at: Option<Instant>,
    /// End of the wait for a donation outside the avoided ranges
    pub(crate) avoids_until: Option<Instant>,
    /// That wait is over
    pub(crate) has_stopped_avoiding: bool,
}

#[derive(Debug, Clone)]
pub(crate) enum Kind {
    /// Any address of the subnet
    Subnet(Ipv4Network),
    Address(Ipv4Network),
    /// The first configuration
    First,
    Removal(Removal),
}

/// The removal of a peer by an operator
#[derive(Debug, Clone)]
pub(crate) struct Removal {
    pub(crate) name: PeerName,
    pub(crate) owners: BTreeSet<Owner>,
    /// The number of addresses that the peer owned
    pub(crate) addresses: u64,
}

impl Request {
    pub(crate) const fn new(ticket: Ticket, container: Option<ContainerId>, kind: Kind) -> Self {
        Self {
            ticket,
            container,
            kind,
            waits: Waits::Consensus,
            ping_voters_at: None,
            avoids_until: None,
            has_stopped_avoiding: false,
        }
    }

    pub(crate) fn status(&self) -> Pending {
        let wanted = match &self.kind {
            Kind::Subnet(subnet) => Wanted::Subnet(*subnet),
            Kind::Address(address) => Wanted::Address(*address),
            Kind::First => Wanted::First,
            Kind::Removal(removal) => Wanted::Removal(removal.name),
        };
        Pending {
            ticket: self.ticket,
            container: self.container.clone(),
            wanted,
            waits: self.waits.clone(),
        }
    }
}
