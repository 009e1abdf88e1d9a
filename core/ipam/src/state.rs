//! The stored state.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;
use model::ContainerId;
use serde::{Deserialize, Serialize};

/// Changes that have to be stored at once; parts that are `None` did not change
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// This owner, and the registers
    pub space: Option<Vec<u8>>,
    /// The configuration and the removed owners
    pub ledger: Option<Vec<u8>>,
    /// The record of this peer
    pub record: Option<Vec<u8>>,
    /// The records of other owners, and when they were last seen
    pub heard: Option<Vec<u8>>,
    /// Addresses with their new container, or none
    pub addresses: Vec<(Ipv4Addr, Option<Held>)>,
}

impl Change {
    /// Returns true if there is nothing to store
    pub fn is_empty(&self) -> bool {
        self.space.is_none()
            && self.ledger.is_none()
            && self.record.is_none()
            && self.heard.is_none()
            && self.addresses.is_empty()
    }
}

/// The sum of all stored changes
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The last [`Change::space`]
    pub space: Option<Vec<u8>>,
    /// The last [`Change::ledger`]
    pub ledger: Option<Vec<u8>>,
    /// The last [`Change::record`]
    pub record: Option<Vec<u8>>,
    /// The last [`Change::heard`]
    pub heard: Option<Vec<u8>>,
    /// The container of each address
    pub addresses: BTreeMap<Ipv4Addr, Held>,
}

impl State {
    /// Applies a change
    pub fn apply(&mut self, change: Change) {
        let Change {
            space,
            ledger,
            record,
            heard,
            addresses,
        } = change;
        for (kept, new) in [
            (&mut self.space, space),
            (&mut self.ledger, ledger),
            (&mut self.record, record),
            (&mut self.heard, heard),
        ] {
            if new.is_some() {
                *kept = new;
            }
        }
        for (address, held) in addresses {
            match held {
                Some(held) => self.addresses.insert(address, held),
                None => self.addresses.remove(&address),
            };
        }
    }
}

/// An address that a container has
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    /// The container
    pub container: ContainerId,
    /// The address with its subnet's prefix length
    pub network: Ipv4Network,
}
