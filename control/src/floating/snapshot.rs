//! The advertised routes as the daemon has to follow them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use api::{ListedRoute, Replies, Router, RouterState};
use endpoints::floating::{AdvertisedRoute, Floating};
use ipnetwork::{IpNetwork, Ipv4Network};
use model::{PathKind, PeerName};

use super::offers::Offer;
use crate::ControlPlane;

impl ControlPlane {
    pub(super) fn routes_snapshot(&self) -> Floating {
        let mut snapshot = Floating::default();
        for (id, offers) in &self.floating.offers.routes {
            snapshot
                .routes
                .extend(self.advertised_route(id, offers, &mut snapshot.serials));
        }
        for spec in &self.floating.required {
            let is_it =
                |listed: &ListedRoute| listed.prefix == spec.prefix && listed.selector == spec.selector;
            if !snapshot.routes.iter().any(|route| is_it(&route.listed)) {
                let mut listed = ListedRoute::new(spec.prefix, spec.selector.clone(), Ipv4Addr::UNSPECIFIED);
                listed.source = spec.source;
                listed.accepted = self.accepts(spec.prefix);
                snapshot
                    .routes
                    .push(AdvertisedRoute::new(spec.to_string(), listed));
            }
        }
        if snapshot.routes.is_empty() {
            return snapshot;
        }
        snapshot
            .routes
            .sort_by_cached_key(|AdvertisedRoute { id, listed, .. }| {
                (
                    listed.selector.is_empty(),
                    Reverse(listed.prefix.prefix()),
                    Reverse(listed.selector.len()),
                    listed.selector.clone(),
                    // The routes of one router keep their order, by which it finds their counters.
                    listed.prefix,
                    // Routes that differ only in their egress addresses stand in for each other.
                    listed.active.is_none(),
                    // If all of them miss replies, the containers stay with the last one.
                    listed
                        .active_router()
                        .filter(|router| router.replies != Replies::Expected)
                        .map(|_suspect| Reverse(id.clone())),
                )
            });
        let with_source = self.floating.offers.all().filter(|(_host, offer)| offer.floats);
        snapshot.router_macs = with_source.map(|(_host, offer)| offer.mac).collect();
        snapshot.lacks_next_hop = self.missing_next_hop().is_some();
        snapshot.subnets = self.container_subnets();
        let internal = self
            .present_networks()
            .filter(|network| network.internal == Some(true));
        snapshot.internal = internal
            .flat_map(|network| network.subnets.iter().copied())
            .collect();
        snapshot.underlay = self
            .underlay_addresses()
            .map(|(address, _host)| address)
            .filter(|address| snapshot.routes_cover(*address))
            .collect();
        let mut paths = self
            .topology
            .peers
            .keys()
            .filter_map(|peer| self.neighbors.path(*peer));
        snapshot.needs_daemon = !paths.any(|path| path.kind() == PathKind::Fastdp) && self.member_count() > 1;
        snapshot
    }

    fn advertised_route(
        &self,
        id: &str,
        offers: &BTreeMap<PeerName, Offer>,
        serials: &mut BTreeMap<PeerName, u64>,
    ) -> Option<AdvertisedRoute> {
        let own = self.config.name;
        let state = &self.floating;
        let first = offers.values().next()?;
        let entry = state.ledger.get(&first.next_hop_name());
        let next_hop = entry.and_then(|entry| entry.ip()).unwrap_or(first.next_hop);
        let holder = entry
            .filter(|entry| entry.holder.is_some())
            .map(|entry| entry.host);
        let mut listed = ListedRoute::new(first.spec.prefix, first.spec.selector.clone(), next_hop);
        listed.source = first.floating_source();
        listed.accepted = self.accepts(listed.prefix);
        listed.routers = offers
            .iter()
            .map(|(host, offer)| self.router(*host, offer, holder))
            .collect();
        listed.active = listed.active_router().map(|router| router.host.clone());
        let is_barred = |(_host, offer): (PeerName, &Offer)| {
            offer.spec.source == first.spec.source && state.offers.is_barred(offer)
        };
        let mut route = AdvertisedRoute {
            router_addresses: offers.values().map(|offer| offer.address).collect(),
            own: listed
                .routers
                .iter()
                .find(|router| router.host.name == own)
                .cloned(),
            is_held: holder == Some(own) && offers.contains_key(&own),
            is_handed_over: state.handed_over.contains(&next_hop),
            is_barred: state.offers.all().any(is_barred),
            ..AdvertisedRoute::new(id.to_owned(), listed)
        };
        // The last holder counts also when it is gone, so that no route changes during a failover.
        let last = entry
            .map(|entry| entry.host)
            .filter(|host| offers.get(host).is_some_and(|offer| offer.has_rules));
        let receipt = last.and_then(|router| state.offers.receipts.get(&(router, own)));
        let selections = state.offers.selections.get(&first.audience());
        for ((host, address), serial) in selections.into_iter().flatten() {
            if *host == own && receipt >= Some(serial) {
                route.confirmed.insert(*address);
            }
            let has_moved = state
                .ledger
                .at(*address)
                .is_some_and(|(_name, entry)| entry.host != *host);
            if route.own.is_some() && !has_moved {
                route.selected.insert(*address);
                let latest = serials.entry(*host).or_default();
                *latest = (*latest).max(*serial);
            }
        }
        Some(route)
    }

    fn router(&self, host: PeerName, offer: &Offer, holder: Option<PeerName>) -> Router {
        let state = if !self.forwards(host) {
            RouterState::Unreachable
        } else if offer.obstacle.is_some() {
            RouterState::Unusable
        } else if offer.works() && holder == Some(host) {
            RouterState::Active
        } else if offer.works() && !offer.is_leaving && self.is_running(host) {
            RouterState::Standby
        } else {
            RouterState::Unusable
        };
        let mut router = Router::new(
            self.directory().peer(host),
            offer.spec.clone(),
            offer.device.clone(),
            state,
        );
        router.fault = offer.fault.as_ref().or(offer.obstacle.as_ref()).cloned();
        router.managed = offer.managed;
        router.replies = offer.replies;
        router
    }

    fn accepts(&self, prefix: IpNetwork) -> bool {
        let mut accepted = self.floating.accepted.iter();
        accepted.any(|accepted| covers(*accepted, prefix))
    }

    /// Returns the range, and the subnets of networks and reservations outside of it
    pub(super) fn container_subnets(&self) -> BTreeSet<Ipv4Network> {
        let range = self.config.ipam.as_ref().map(|ipam| ipam.range);
        let of_reservations = self.floating.avoided.iter().filter(|subnet| subnet.prefix() < 32);
        let all = self
            .present_networks()
            .flat_map(|network| &network.subnets)
            .chain(of_reservations)
            .copied();
        all.filter(|subnet| range.is_none_or(|range| !subnet.is_subnet_of(range)))
            .chain(range)
            .collect()
    }

    pub(super) fn underlay_addresses(&self) -> impl Iterator<Item = (IpAddr, PeerName)> {
        let links = self
            .topology
            .peers
            .values()
            .flat_map(|record| record.connections.iter());
        links.map(|(peer, link)| (link.address.ip(), peer))
    }
}

pub(super) fn covers(outer: IpNetwork, inner: IpNetwork) -> bool {
    outer.prefix() <= inner.prefix() && outer.contains(inner.ip())
}
