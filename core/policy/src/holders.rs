//! The workloads by their address. Copies share pages, so a change costs no pass over all workloads.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use crate::world::Workload;

type Page = BTreeMap<Ipv4Addr, Arc<Workload>>;

/// The holder of each address
#[derive(Debug, Clone, Default)]
pub struct Holders {
    /// By the first 24 bits of their addresses
    pages: BTreeMap<u32, Arc<Page>>,
}

const fn page_of(address: Ipv4Addr) -> u32 {
    address.to_bits() >> 8
}

impl Holders {
    /// Returns the holder of an address
    pub fn get(&self, address: &Ipv4Addr) -> Option<&Arc<Workload>> {
        self.pages.get(&page_of(*address))?.get(address)
    }

    /// Returns all addresses in ascending order, with their holders
    pub fn iter(&self) -> impl Iterator<Item = (&Ipv4Addr, &Arc<Workload>)> {
        self.pages.values().flat_map(|page| page.iter())
    }

    /// Sets or removes the holder of an address
    pub(crate) fn set(&mut self, address: Ipv4Addr, holder: Option<&Arc<Workload>>) {
        if self.get(&address) == holder {
            return;
        }
        let page = Arc::make_mut(self.pages.entry(page_of(address)).or_default());
        match holder {
            Some(holder) => page.insert(address, Arc::clone(holder)),
            None => page.remove(&address),
        };
        if page.is_empty() {
            self.pages.remove(&page_of(address));
        }
    }

    /// Returns the addresses that have another holder there, or only one here or there
    pub(crate) fn differences(&self, other: &Self) -> BTreeSet<Ipv4Addr> {
        let mut found = BTreeSet::new();
        for (here, there) in [(self, other), (other, self)] {
            let is_own = |(key, page): &(&u32, &Arc<Page>)| {
                there.pages.get(key).is_none_or(|it| !Arc::ptr_eq(it, page))
            };
            let holders = here
                .pages
                .iter()
                .filter(is_own)
                .flat_map(|(_key, page)| page.iter());
            let differing = holders.filter(|(address, holder)| there.get(address) != Some(holder));
            found.extend(differing.map(|(address, _holder)| *address));
        }
        found
    }
}
