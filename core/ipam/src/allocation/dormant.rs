//! Addresses that are kept for containers that do not run.
//!
//! The container gets such an address again without any other host. But it yields to every real need: an explicit
//! request on any host, a container elsewhere that has it, or a request of any host in a subnet without another free
//! address.

use std::net::Ipv4Addr;
use std::time::Instant;

use model::ContainerId;

use super::Allocation;
use crate::cluster::Cluster;
use crate::range::Span;

/// The terms on which an address is kept
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dormant {
    /// The time at which the address is released
    pub until: Instant,
    /// A user chose the address: it is no answer to a request for any address
    pub is_fixed: bool,
}

impl Allocation {
    /// Keeps an address for its container, which does not run
    pub(crate) fn keep(&mut self, container: &ContainerId, address: Ipv4Addr, terms: Dormant) {
        let address = u32::from(address);
        if self
            .held
            .get(&address)
            .is_some_and(|held| held.container == *container)
        {
            self.displaced.remove(&address);
            self.dormant.insert(address, terms);
        }
    }

    /// Releases the addresses that are kept for a container
    pub(crate) fn release_dormant(&mut self, cluster: &mut Cluster, container: &ContainerId) {
        let is_its = |address: &u32| {
            self.held
                .get(address)
                .is_some_and(|held| held.container == *container)
        };
        let addresses: Vec<u32> = self.dormant.keys().copied().filter(is_its).collect();
        for address in addresses {
            self.free(cluster, address);
        }
    }

    /// Releases kept addresses whose time is over, or that another host uses or requests
    pub(crate) fn yield_dormant(&mut self, cluster: &mut Cluster, now: Instant) {
        if self.dormant.is_empty() {
            return;
        }
        let requests = cluster.records().notable().flat_map(|record| &record.requests);
        let requested = requests.filter(|request| request.exact && request.donor == cluster.me());
        let requested = requested.map(|request| request.span.first);
        let is_over =
            |(address, terms): &(&u32, &Dormant)| terms.until <= now || cluster.is_used_elsewhere(**address);
        let over = self.dormant.iter().filter(is_over).map(|(address, _)| *address);
        let addresses: Vec<u32> = requested.chain(over).collect();
        for address in addresses {
            if self.dormant.contains_key(&address) {
                self.free(cluster, address);
            }
        }
    }

    /// Returns the kept addresses that a new container of a subnet could get
    pub(super) fn yielding(&self, cluster: &Cluster, subnet: Span) -> impl Iterator<Item = (u32, Dormant)> {
        let open = self
            .subnets
            .open(subnet, subnet)
            .into_iter()
            .filter_map(move |open| open.meet(subnet.without_ends()?));
        let kept = open.flat_map(|open| self.dormant.range(open.first..=open.last));
        kept.filter_map(|(address, terms)| cluster.own(*address).map(|_register| (*address, *terms)))
    }

    /// Releases the kept address of a subnet that this peer owns and would release next, and returns it
    pub(crate) fn yield_one(&mut self, cluster: &mut Cluster, subnet: Span) -> Option<Span> {
        let (address, _terms) = self
            .yielding(cluster, subnet)
            .min_by_key(|(_address, terms)| terms.until)?;
        self.free(cluster, address);
        Some(Span::one(address))
    }

    /// Keeps the addresses of a container until this time at the latest
    pub(crate) fn shorten(&mut self, container: &ContainerId, until: Instant) {
        for (address, terms) in &mut self.dormant {
            if self
                .held
                .get(address)
                .is_some_and(|held| held.container == *container)
            {
                terms.until = terms.until.min(until);
            }
        }
    }

    /// Ends the keeping of an address for a start, and remembers it in case that start fails
    pub(super) fn wake(&mut self, address: u32) {
        if let Some(terms) = self.dormant.remove(&address)
            && let Some(held) = self.held.get(&address)
        {
            self.displaced.insert(address, (held.clone(), terms));
        }
    }

    /// Returns the terms on which an address was kept before its last grant
    pub(crate) fn former_terms(&self, address: Ipv4Addr) -> Option<Dormant> {
        self.displaced.get(&address.into()).map(|(_held, terms)| *terms)
    }

    /// Takes an address from a container that has failed to start: it is kept or free, as it was before
    pub(crate) fn revert(&mut self, cluster: &mut Cluster, container: &ContainerId, address: Ipv4Addr) {
        let address = u32::from(address);
        let has_it = self
            .held
            .get(&address)
            .is_some_and(|held| held.container == *container);
        if !has_it || self.dormant.contains_key(&address) {
            return;
        }
        match self.displaced.remove(&address) {
            Some((held, terms)) => {
                self.reclaim(cluster, held);
                self.dormant.insert(address, terms);
            }
            None => self.free(cluster, address),
        }
    }

    /// Returns the addresses of running containers
    pub(crate) fn active(&self) -> impl Iterator<Item = &crate::state::Held> {
        let active = self
            .held
            .iter()
            .filter(|(address, _)| !self.dormant.contains_key(address));
        active.map(|(_, held)| held)
    }

    /// Returns the number of addresses in a span that running containers have
    pub(crate) fn active_within(&self, span: Span) -> usize {
        let held = self.held_within(span);
        held.filter(|address| !self.dormant.contains_key(address)).count()
    }
}
