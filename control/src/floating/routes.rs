//! Requests about advertised routes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Instant;

use api::{ADVERTISED_ROUTES_LIMIT, AdvertiseRequest, ApiError, ErrorKind, Replies, RouteSpec};
use endpoints::floating::RouteTraffic;
use ipnetwork::{IpNetwork, Ipv4Network};
use model::{IfName, Mac, PathKind, PeerName};

use super::offers::{Offer, Receipts, RouteOffers, Selections};
use super::reservations::{conflict, no_room};
use super::silence::Standing;
use super::snapshot::covers;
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
    /// The [serials](endpoints::floating::Floating::serials) of the rules; none if they could not be written
    pub serials: Option<BTreeMap<PeerName, u64>>,
    /// The routes whose source another machine has, each with a message
    pub obstacles: BTreeMap<String, String>,
    /// The routes among these where that machine is no router, each with its MAC address
    pub barred: BTreeMap<String, Mac>,
    /// The MAC addresses of the devices toward the prefixes
    pub macs: BTreeMap<IfName, Mac>,
}

impl ControlPlane {
    /// Sets the prefixes within which the containers of this host use routes
    pub fn accept_routes(&mut self, prefixes: Vec<IpNetwork>) {
        self.floating.accepted = prefixes;
        self.floating.settings_version += 1;
    }

    /// Sets the routes that some host should advertise; the containers that they select never take another way
    pub fn require_routes(&mut self, routes: Vec<RouteSpec>) {
        self.floating.required = routes;
        self.floating.settings_version += 1;
    }

    /// Checks that a new route of this host takes no address of containers or of another host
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
        let subnets = self.container_subnets().into_iter().map(IpNetwork::V4);
        for subnet in subnets.chain(ipv6.map(|ipv6| ipv6.whole().into())) {
            if covers(subnet, prefix) || spec.source.is_some_and(|source| subnet.contains(source)) {
                return Err(conflict(format!(
                    "{subnet} is the range of containers; give a prefix and a source outside of it"
                )));
            }
            if covers(prefix, subnet) && spec.selector.is_empty() {
                return Err(conflict(format!(
                    "{prefix} would capture the range {subnet} of containers; give a narrower prefix, or a selector"
                )));
            }
        }
        let mut others = self
            .underlay_addresses()
            .filter(|(_address, host)| *host != self.config.name);
        match others.find(|(address, _host)| spec.source == Some(*address)) {
            Some((address, host)) => Err(conflict(format!(
                "{address} is the address of {}; choose a free source",
                self.directory().peer(host).nickname
            ))),
            None => Ok(()),
        }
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
            barred_by: None,
            mac: None,
            replies: Replies::Expected,
            restarts: 0,
        };
        let name = offer.next_hop_name();
        self.change_offers(|own| {
            // A repeated command must not cause a failover.
            if let Some(earlier) = own.get(&offer.id()) {
                offer.has_rules = earlier.has_rules;
                offer.mac = earlier.mac;
            }
            offer.restarts = own.values().map(|other| other.restarts).max().unwrap_or_default();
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
    pub(super) fn missing_next_hop(&self) -> Option<String> {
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

    /// Asks the other routers to wait for the next run of this host, if a restart interrupts one of its paths
    pub fn announce_restart(&mut self) -> Result<(), ApiError> {
        let mut paths = self
            .topology
            .peers
            .keys()
            .filter_map(|peer| self.neighbors.path(*peer));
        if paths.all(|path| path.kind() == PathKind::Fastdp) {
            return Ok(());
        }
        self.change_offers(|own| own.values_mut().for_each(|offer| offer.restarts += 1))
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
        let offers = &self.floating.offers;
        let barred = offers
            .all()
            .filter(|(host, offer)| *host == self.config.name && offers.is_barred(offer));
        let barred = BTreeSet::from_iter(barred.map(|(_host, offer)| offer.id()));
        self.change_offers(|own| {
            for (id, fault) in report.faults {
                if let Some(offer) = own.get_mut(&id) {
                    offer.has_rules = report.serials.is_some();
                    offer.fault = fault;
                    offer.mac = report
                        .macs
                        .get(&offer.device)
                        .copied()
                        .filter(|_mac| offer.floats);
                    if !barred.contains(&id) {
                        offer.obstacle = report.obstacles.get(&id).cloned();
                        offer.barred_by = report.barred.get(&id).copied();
                    }
                }
            }
        })?;
        self.auxiliary
            .table
            .state
            .publish::<Receipts>(report.serials.unwrap_or_default())
            .map_err(no_room)
    }

    /// Judges the routes of this host by the counters of those for which it is the active router, by their ids
    pub fn judge_routes(
        &mut self,
        traffic: &BTreeMap<String, RouteTraffic>,
        now: Instant,
    ) -> Result<(), ApiError> {
        let name = self.config.name;
        let state = &mut self.floating;
        state.offers.follow(&mut self.auxiliary.table.state);
        let mut earlier = std::mem::take(&mut state.witnesses);
        let mut standings = BTreeMap::new();
        for (id, offers) in &state.offers.routes {
            let Some(offer) = offers.get(&name) else { continue };
            let own = Standing {
                replies: offer.replies,
                is_leaving: offer.is_leaving,
            };
            let others = offers.iter().filter(|(host, _offer)| **host != name);
            let others = Vec::from_iter(others.map(|(_host, other)| other.replies));
            let mut witness = earlier.remove(id).unwrap_or_default();
            standings.insert(
                id.clone(),
                witness.judge(own, traffic.get(id).copied(), &others, now),
            );
            state.witnesses.insert(id.clone(), witness);
        }
        self.change_offers(|own| {
            for (offer, standing) in own.values_mut().zip(standings.into_values()) {
                offer.replies = standing.replies;
                offer.is_leaving = standing.is_leaving;
            }
        })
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
        state.offers.follow(table);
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
}
