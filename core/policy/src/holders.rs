//! The workloads by their address. Copies share their nodes, so a change costs no pass over all workloads.

use std::net::Ipv4Addr;
use std::sync::Arc;

use crate::trie::Trie;
use crate::world::Workload;

/// The holder of each address
#[derive(Debug, Clone, Default)]
pub struct Holders(Trie<Ipv4Addr, Holder>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(crate) workload: Arc<Workload>,
    /// The name of a container that shares its workload with others
    pub(crate) name: Option<Arc<str>>,
}

impl Holder {
    pub(crate) fn of(workload: &Arc<Workload>) -> Self {
        Self {
            workload: Arc::clone(workload),
            name: None,
        }
    }
}

impl Holders {
    /// Returns the holder of an address; in the world of a [`Roster`](crate::Roster), only [`Self::name_of`] names it
    pub fn get(&self, address: &Ipv4Addr) -> Option<&Arc<Workload>> {
        self.0.get(address).map(|holder| &holder.workload)
    }

    /// Returns the name for people of the holder of an address
    pub fn name_of(&self, address: Ipv4Addr) -> Option<&str> {
        let holder = self.0.get(&address)?;
        Some(holder.name.as_deref().unwrap_or(&holder.workload.name))
    }

    /// Returns all addresses in ascending order, with their holders
    pub fn iter(&self) -> impl Iterator<Item = (&Ipv4Addr, &Arc<Workload>)> {
        self.0.iter().map(|(address, holder)| (address, &holder.workload))
    }

    /// Sets or removes the holder of an address
    pub(crate) fn set(&mut self, address: Ipv4Addr, workload: Option<&Arc<Workload>>) {
        self.set_holder(address, workload.map(Holder::of));
    }

    pub(crate) fn set_holder(&mut self, address: Ipv4Addr, holder: Option<Holder>) {
        self.0.set(address, holder);
    }

    /// Returns the addresses that have another holder there, or only one here or there
    pub(crate) fn differences(&self, other: &Self) -> Vec<Ipv4Addr> {
        self.0.differences(&other.0)
    }
}
