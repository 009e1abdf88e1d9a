//! Requests about advertised routes, and their part of the snapshot.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use api::{
    ADVERTISED_ROUTES_LIMIT, AdvertiseRequest, ApiError, ErrorKind, ListedRoute, RouteSpec, Router,
    RouterState,
};
use endpoints::floating::{AdvertisedRoute, Floating};
use ipnetwork::{IpNetwork, Ipv4Network};
use model::{IfName, PathKind, PeerName};

use super::offers::{Offer, Receipts, RouteOffers, Selections};
use super::reservations::conflict;
use crate::ControlPlane;

/// The place of a new route on its router
#[derive(Debug, Clone)]
pub struct Uplink {
    /// The device toward the prefix
    pub device: IfName,
    /// The route has a source that the host does not have by itself
    pub floats: bool,
    /// The address of the host on the network
    pub address: Ipv4Addr,
    /// An address that the allocation has granted, in case the route has no next hop yet
    pub spare: Ipv4Addr,
}

/// The state of this host's routes in the kernel
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RouterReport {
    /// The ids of the routes, each with its fault
    pub faults: BTreeMap<String, Option<String>>,
    /// The [serials](Floating::serials) of the rules; none if they could not be written
    pub serials: Option<BTreeMap<PeerName, u64>>,
    /// The routes whose source another machine has, each with a message
    pub obstacles: BTreeMap<String, String>,
}

impl ControlPlane {
    /// Sets the prefixes within which the containers of this host use routes
    pub fn accept_routes(&mut self, prefixes: Vec<IpNetwork>) {
        self.floating.accepted = prefixes;
        self.floating.is_outdated = true;
    }

    /// Checks that a new route of this host would not capture the network's own traffic
    pub fn check_route(&self, spec: &RouteSpec, ipv6: Option<model::Ipv6Prefix>) -> Result<(), ApiError> {
        spec.check()
            .map_err(|fault| ApiError::new(ErrorKind::BadInput, fault))?;
        let prefix = spec.prefix;
        let own = self.floating.offers.of_host(self.config.name);
        if own.values().filter(|offer| !spec.replaces(&offer.spec)).count() >= ADVERTISED_ROUTES_LIMIT {
            return Err(conflict(format!(
                "a host advertises at most {ADVERTISED_ROUTES_LIMIT} routes; withdraw some, or join their prefixes"
            )));
        }
        let captures = |what: String| {
            conflict(format!(
                "{prefix} would capture {what}; give a narrower prefix, or a selector"
            ))
        };
        let subnets = self.container_subnets().into_iter().map(IpNetwork::V4);
        for subnet in subnets.chain(ipv6.map(|ipv6| ipv6.whole().into())) {
            if covers(subnet, prefix) || spec.source.is_some_and(|source| subnet.contains(source)) {
                return Err(conflict(format!(
                    "{subnet} is the range of containers; give a prefix and a source outside of it"
                )));
            }
            if covers(prefix, subnet) && spec.selector.is_empty() {
                return Err(captures(format!("the range {subnet} of containers")));
            }
        }
        for (address, host) in self
            .underlay_addresses()
            .filter(|(_address, host)| *host != self.config.name)
        {
            let nickname = || self.directory().peer(host).nickname;
            if spec.source == Some(address) {
                return Err(conflict(format!(
                    "{address} is the address of {}; choose a free source",
                    nickname()
                )));
            }
            if prefix.contains(address) && spec.selector.is_empty() {
                return Err(captures(format!(
                    "the underlay address {address} of {}",
                    nickname()
                )));
            }
        }
        Ok(())
    }

    /// Checks that the subnet of a new reservation would not take packets away from a route
    pub(super) fn check_outside_routes(&self, address: Ipv4Network) -> Result<(), ApiError> {
        let subnets = self.container_subnets();
        if subnets.iter().any(|subnet| address.is_subnet_of(*subnet)) {
            return Ok(());
        }
        let offers = self.floating.offers.routes.values().flat_map(BTreeMap::values);
        let is_taken = |spec: &&RouteSpec| {
            let takes_source = spec
                .source
                .is_some_and(|source| IpNetwork::from(address).contains(source));
            takes_source || covers(address.into(), spec.prefix)
        };
        match offers.map(|offer| &offer.spec).find(is_taken) {
            Some(spec) => Err(conflict(format!(
                "{address} lies in the route to {}, which containers would no longer use; choose an address \
                 outside of it",
                spec.prefix
            ))),
            None => Ok(()),
        }
    }

    /// Advertises a checked route
    pub fn advertise(&mut self, request: AdvertiseRequest, uplink: Uplink) -> Result<(), ApiError> {
        let mut offer = Offer {
            spec: request.route,
            device: uplink.device,
            floats: uplink.floats,
            managed: request.managed,
            address: uplink.address,
            next_hop: uplink.spare,
            has_rules: false,
            is_leaving: false,
            fault: None,
            obstacle: None,
        };
        let name = offer.next_hop_name();
        self.change_offers(|own| {
            // A repeated command must not cause a failover.
            offer.has_rules = own.get(&offer.id()).is_some_and(|earlier| earlier.has_rules);
            own.retain(|_id, earlier| !offer.spec.replaces(&earlier.spec));
            own.insert(offer.id(), offer);
        })?;
        self.reserve_next_hop(&name, uplink.spare)
    }

    /// Gives an address that the allocation has granted to one of this host's routes whose next hop was released
    pub fn renew_next_hop(&mut self, spare: Ipv4Addr) -> Result<(), ApiError> {
        match self.missing_next_hop() {
            Some(name) => self.reserve_next_hop(&name, spare),
            None => Ok(()),
        }
    }

    /// Other hosts release a next hop when they know no router for it, as after the removal of this host
    fn missing_next_hop(&self) -> Option<String> {
        let routes = self.floating.offers.routes.values();
        let own = routes.filter_map(|offers| offers.get(&self.config.name));
        own.map(Offer::next_hop_name)
            .find(|name| self.floating.ledger.get(name).is_none())
    }

    fn reserve_next_hop(&mut self, name: &str, spare: Ipv4Addr) -> Result<(), ApiError> {
        let ledger = &mut self.floating.ledger;
        if ledger.get(name).is_some() {
            return Ok(());
        }
        let table = &mut self.auxiliary.table.state;
        ledger
            .define(name, Some(spare.into()), None, table, self.unix_ms)
            .map_err(no_room)
    }

    /// Asks the other routers to take over one route of this host, or all
    pub fn hand_over_routes(&mut self, spec: Option<&RouteSpec>) {
        self.set_leaving(|offer| offer.is_leaving || spec.is_none_or(|spec| spec.replaces(&offer.spec)));
    }

    /// Has this host contend for its routes again, after the stop of the previous run
    pub(crate) fn resume_routes(&mut self) {
        self.set_leaving(|_offer| false);
    }

    fn set_leaving(&mut self, is_leaving: impl Fn(&Offer) -> bool) {
        let changed = self.change_offers(|own| {
            own.values_mut()
                .for_each(|offer| offer.is_leaving = is_leaving(offer))
        });
        changed.unwrap_or_else(|error| log::error!("{error}"));
    }

    /// Ends a route of this host
    pub fn withdraw_route(&mut self, spec: &RouteSpec) -> Result<(), ApiError> {
        self.change_offers(|own| own.retain(|_id, offer| !spec.replaces(&offer.spec)))
    }

    /// Tells the other hosts which routes of this one work, and for which of their containers
    pub fn report_router(&mut self, report: RouterReport) -> Result<(), ApiError> {
        self.change_offers(|own| {
            for (id, fault) in report.faults {
                if let Some(offer) = own.get_mut(&id) {
                    offer.has_rules = report.serials.is_some();
                    offer.fault = fault;
                    offer.obstacle = report.obstacles.get(&id).cloned();
                }
            }
        })?;
        self.auxiliary
            .table
            .state
            .publish::<Receipts>(report.serials.unwrap_or_default())
            .map_err(no_room)
    }

    /// Tells the routers which containers of this host their routes select
    pub fn select_for_routes(&mut self, records: &endpoints::Records) -> Result<(), ApiError> {
        let own = self.config.name;
        let offers = &self.floating.offers;
        // The clock may have gone back, and no earlier receipt must cover a new selection.
        let given = offers
            .selections
            .values()
            .flatten()
            .filter_map(|((host, _address), serial)| (*host == own).then_some(serial));
        let confirmed = offers
            .receipts
            .iter()
            .filter_map(|((_router, host), serial)| (*host == own).then_some(serial));
        let next = given
            .chain(confirmed)
            .max()
            .map_or(0, |last| last.saturating_add(1))
            .max(self.unix_ms);
        let mut entries: BTreeMap<Ipv4Addr, BTreeMap<String, u64>> = BTreeMap::new();
        for (id, address) in self.floating.snapshot.selections(records) {
            let Some(offer) = offers.routes.get(&id).and_then(|routers| routers.values().next()) else {
                continue;
            };
            let audience = offer.audience();
            let known = offers
                .selections
                .get(&audience)
                .and_then(|selected| selected.get(&(own, address)));
            entries
                .entry(address)
                .or_default()
                .insert(audience, known.copied().unwrap_or(next));
        }
        self.auxiliary
            .table
            .state
            .publish::<Selections>(entries)
            .map_err(no_room)
    }

    fn change_offers(&mut self, change: impl FnOnce(&mut BTreeMap<String, Offer>)) -> Result<(), ApiError> {
        let table = &mut self.auxiliary.table.state;
        let state = &mut self.floating;
        state.is_outdated |= state.offers.follow(table);
        let mut own = state.offers.of_host(self.config.name);
        change(&mut own);
        for offer in own.values_mut() {
            let reserved = state
                .ledger
                .get(&offer.next_hop_name())
                .and_then(|entry| entry.ip());
            offer.next_hop = reserved.unwrap_or(offer.next_hop);
        }
        table.publish::<RouteOffers>(own).map_err(no_room)
    }

    pub(super) fn routes_snapshot(&self) -> Floating {
        let mut snapshot = Floating::default();
        for (id, offers) in &self.floating.offers.routes {
            snapshot
                .routes
                .extend(self.advertised_route(id, offers, &mut snapshot.serials));
        }
        if snapshot.routes.is_empty() {
            return snapshot;
        }
        snapshot
            .routes
            .sort_by_cached_key(|AdvertisedRoute { listed, .. }| {
                (
                    listed.selector.is_empty(),
                    Reverse(listed.prefix.prefix()),
                    Reverse(listed.selector.len()),
                    listed.selector.clone(),
                    // Routes that differ only in their egress addresses stand in for each other.
                    listed.active.is_none(),
                )
            });
        snapshot.lacks_next_hop = self.missing_next_hop().is_some();
        snapshot.subnets = self.container_subnets();
        let internal = self
            .present_networks()
            .filter(|network| network.internal == Some(true));
        snapshot.internal = internal
            .flat_map(|network| network.subnets.iter().copied())
            .collect();
        let is_covered = |address: &IpAddr| {
            snapshot
                .routes
                .iter()
                .any(|route| route.listed.prefix.contains(*address))
        };
        snapshot.underlay = self
            .underlay_addresses()
            .map(|(address, _host)| address)
            .filter(is_covered)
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
        listed.accepted = state
            .accepted
            .iter()
            .any(|accepted| covers(*accepted, listed.prefix));
        listed.routers = offers
            .iter()
            .map(|(host, offer)| self.router(*host, offer, holder))
            .collect();
        listed.active = listed
            .routers
            .iter()
            .find(|router| router.state == RouterState::Active)
            .map(|router| router.host.clone());
        let mut route = AdvertisedRoute {
            id: id.to_owned(),
            router_addresses: offers.values().map(|offer| offer.address).collect(),
            own: listed
                .routers
                .iter()
                .find(|router| router.host.name == own)
                .cloned(),
            is_held: holder == Some(own) && offers.contains_key(&own),
            is_handed_over: state.handed_over.contains(&next_hop),
            selected: BTreeSet::new(),
            confirmed: BTreeSet::new(),
            listed,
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
        router
    }

    /// Returns the range, and the subnets of networks and reservations outside of it
    fn container_subnets(&self) -> BTreeSet<Ipv4Network> {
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

    fn underlay_addresses(&self) -> impl Iterator<Item = (IpAddr, PeerName)> {
        let links = self
            .topology
            .peers
            .values()
            .flat_map(|record| record.connections.iter());
        links.map(|(peer, link)| (link.address.ip(), peer))
    }
}

fn covers(outer: IpNetwork, inner: IpNetwork) -> bool {
    outer.prefix() <= inner.prefix() && outer.contains(inner.ip())
}

fn no_room(error: replica::table::WriteError) -> ApiError {
    conflict(format!(
        "other hosts cannot learn about the routes of this one: {error}"
    ))
}
