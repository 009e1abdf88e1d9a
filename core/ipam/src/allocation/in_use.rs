//! The subnets that the allocation avoids.

use std::collections::BTreeSet;

use ipnetwork::Ipv4Network;

use super::{Allocation, Kind};
use crate::range::Span;
use crate::subnets::{narrower_around, outside_narrower, subnet_of};

/// Subnets in use
#[derive(Debug, Default)]
pub(crate) struct InUse {
    own: BTreeSet<Ipv4Network>,
    has_own_changed: bool,
    /// Subnets of all hosts, as far as the driver knows; none are avoided if it does not exchange them
    reported: Option<BTreeSet<Ipv4Network>>,
    /// Both together
    all: BTreeSet<Ipv4Network>,
    /// Earlier default subnets that the present one contains
    pub(crate) widened: BTreeSet<Ipv4Network>,
}

impl InUse {
    pub(crate) fn take_own(&mut self) -> Option<BTreeSet<Ipv4Network>> {
        std::mem::take(&mut self.has_own_changed).then(|| self.own.clone())
    }

    /// Returns the subnets of this host's addresses and requests that are narrower than the range
    pub(crate) const fn own(&self) -> &BTreeSet<Ipv4Network> {
        &self.own
    }

    /// Returns the subnets of all hosts; some may appear twice
    pub(super) fn known(&self) -> impl Iterator<Item = Ipv4Network> {
        self.all.iter().chain(&self.own).copied()
    }

    pub(crate) fn set_reported(&mut self, subnets: BTreeSet<Ipv4Network>) {
        let subnets = BTreeSet::from_iter(subnets.difference(&self.widened).copied());
        self.all = &subnets | &self.own;
        self.reported = Some(subnets);
    }

    /// Returns the parts of a span that are open to addresses of the subnet `whole`
    pub(crate) fn open(&self, span: Span, whole: Span) -> Vec<Span> {
        outside_narrower(span, whole, &self.all)
    }

    pub(crate) fn around(&self, address: Ipv4Network) -> Option<Ipv4Network> {
        narrower_around(address, &self.all)
    }
}

impl Allocation {
    /// Finds the subnets of this host; with those of its requests, so that a donor avoids them before it donates
    pub(crate) fn review_subnets(&mut self, range: Span) {
        let requested = self.requests.iter().filter_map(|request| match request.kind {
            Kind::Subnet(subnet) | Kind::Address(subnet) => Some(subnet),
            Kind::First | Kind::Removal(_) => None,
        });
        let all = self.held.values().map(|held| held.network).chain(requested);
        let is_narrower =
            |it: &Ipv4Network| it.prefix() <= 30 && range.covers(Span::of(*it)) && Span::of(*it) != range;
        let mut own: BTreeSet<Ipv4Network> = all.filter(is_narrower).map(subnet_of).collect();
        for widened in &self.subnets.widened {
            own.remove(widened);
            // Containers with the earlier prefix take these two for broadcast addresses, so no host may give them out.
            own.extend([widened.network(), widened.broadcast()].map(Ipv4Network::from));
        }
        let subnets = &mut self.subnets;
        if own != subnets.own {
            subnets.all = subnets
                .reported
                .as_ref()
                .map(|reported| reported | &own)
                .unwrap_or_default();
            (subnets.own, subnets.has_own_changed) = (own, true);
        }
    }
}
