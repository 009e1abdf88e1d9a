//! The addresses that move between hosts, and the routes through some of them, as one host has to follow them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use api::{ListedRoute, Replies, Router, ipv4_addresses};
use ipnetwork::Ipv4Network;
use model::{ContainerId, Mac, PeerName};

use crate::{Record, Records};

/// One version of the reservations and routes
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Floating {
    /// The reservations, also those of next hops
    pub reserved: BTreeMap<Ipv4Addr, Reserved>,
    /// The routes; the first one that covers a packet of a container counts
    pub routes: Vec<AdvertisedRoute>,
    /// For each host, the number of its latest container in [`AdvertisedRoute::selected`]
    pub serials: BTreeMap<PeerName, u64>,
    /// The subnets of containers, which no route captures
    pub subnets: BTreeSet<Ipv4Network>,
    /// The subnets of internal networks
    pub internal: BTreeSet<Ipv4Network>,
    /// The addresses of hosts on the underlay that a route covers
    pub underlay: BTreeSet<IpAddr>,
    /// Frames reach this host only while its weaved runs
    pub needs_daemon: bool,
    /// A route of this host needs a new address for its next hop
    pub lacks_next_hop: bool,
    /// The MAC addresses of the routers with an egress address; none if one has not told its own
    pub router_macs: Option<BTreeSet<Mac>>,
}

/// A reserved address
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reserved {
    /// Its name
    pub name: String,
    /// Its MAC address
    pub mac: Mac,
    /// The latest claim is that of this host
    pub is_here: bool,
    /// The container of this host that has claimed it, and not given it back
    pub claimant: Option<ContainerId>,
    /// The container of the latest claim, on any host
    pub holder: Option<ContainerId>,
    /// Changes whenever its holder should announce it; zero before the first time
    pub announcement: u64,
}

/// A route that some host advertises
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdvertisedRoute {
    /// Its id on the wire
    pub id: String,
    /// Its settings and routers
    pub listed: ListedRoute,
    /// The addresses from which its routers send ARP requests and ICMP errors
    pub router_addresses: Vec<Ipv4Addr>,
    /// This host, if it is one of the routers
    pub own: Option<Router>,
    /// This host has the next hop
    pub is_held: bool,
    /// It has the next hop from a router that knows of the change
    pub is_handed_over: bool,
    /// A router has found its egress address on a machine that is no router
    pub is_barred: bool,
    /// On a router: the selected containers of all hosts
    pub selected: BTreeSet<Ipv4Addr>,
    /// The selected containers of this host for which the holder of the next hop has its rule
    pub confirmed: BTreeSet<Ipv4Addr>,
}

/// The packets that a router has counted for a route; only their growth has a meaning
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RouteTraffic {
    /// Attempts of containers to open a TCP connection
    pub attempts: u64,
    /// The attempts among them that do not repeat a SYN which the router has forwarded
    pub first_attempts: u64,
    /// Packets of servers that it has passed on to containers
    pub replies: u64,
}

/// The bearing of a route on an endpoint
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteUse {
    /// The route is for other containers
    Unselected,
    /// The endpoint is on an internal network, or in a subnet that routers do not know
    Excluded,
    /// This host does not accept the route
    Unaccepted,
    /// The route may select the endpoint, whose labels are unknown; its packets are refused
    Unlabeled(Ipv4Addr),
    /// The route selects the endpoint, but routers have no way back to its subnet; its packets are refused
    Stranded(Ipv4Addr),
    /// The router would not translate this address yet; its packets are refused
    Unconfirmed(Ipv4Addr),
    /// The endpoint takes the route with this address
    Routed(Ipv4Addr),
}

impl AdvertisedRoute {
    /// Returns a route that this host does not advertise
    pub const fn new(id: String, listed: ListedRoute) -> Self {
        Self {
            id,
            listed,
            router_addresses: Vec::new(),
            own: None,
            is_held: false,
            is_handed_over: false,
            is_barred: false,
            selected: BTreeSet::new(),
            confirmed: BTreeSet::new(),
        }
    }
}

impl Floating {
    /// Returns true if the prefix of any route has the address
    pub fn routes_cover(&self, address: IpAddr) -> bool {
        self.routes
            .iter()
            .any(|route| route.listed.prefix.contains(address))
    }

    /// Returns the routes for which containers have rules; the first one that covers a packet counts
    pub fn in_use(&self) -> impl Iterator<Item = &AdvertisedRoute> {
        self.routes.iter().filter(|route| {
            // A required route may lack any router. Only selected containers must not take another way then.
            let is_void = route.listed.routers.is_empty() && route.listed.selector.is_empty();
            !is_void && self.wider_stand_in(&route.listed).is_none()
        })
    }

    /// Returns the wider route that takes the packets of one without a working router
    pub fn wider_stand_in(&self, route: &ListedRoute) -> Option<&ListedRoute> {
        // A router that has missed replies gets packets again after a while, since only these can show its repair.
        let works = |route: &ListedRoute| {
            route
                .active_router()
                .is_some_and(|router| router.replies != Replies::Missing)
        };
        // A standby is about to take over.
        if works(route) || route.standbys() > 0 {
            return None;
        }
        let keeps_source = |other: &ListedRoute| {
            route.selector.is_empty() || route.source.is_some() && other.source == route.source
        };
        let is_wider = |other: &ListedRoute| {
            other.prefix.prefix() < route.prefix.prefix() && other.prefix.contains(route.prefix.ip())
        };
        let all = self.routes.iter().map(|other| &other.listed);
        all.filter(|other| other.accepted && works(other) && other.selector == route.selector)
            .find(|other| is_wider(other) && keeps_source(other))
    }

    /// Returns the addresses of an endpoint that are reserved
    pub fn reserved_of(&self, record: &Record) -> Vec<Ipv4Addr> {
        let mut addresses = ipv4_addresses(&record.addresses);
        addresses.retain(|address| self.reserved.contains_key(address));
        addresses
    }

    /// Returns true if an endpoint is the rightful holder of a reserved address
    pub fn is_holder(&self, record: &Record, address: Ipv4Addr) -> bool {
        self.reserved
            .get(&address)
            .is_some_and(|reserved| reserved.is_here && reserved.claimant == Some(record.id.key()))
    }

    /// Returns the bearing of a route on an endpoint
    pub fn use_of(&self, route: &AdvertisedRoute, record: &Record) -> RouteUse {
        let selector = &route.listed.selector;
        let labels = if record.pod.is_some() {
            record.pod_labels.as_ref()
        } else {
            record.labels.effective()
        };
        if labels.is_some_and(|labels| selector.iter().any(|(key, value)| labels.get(key) != Some(value))) {
            return RouteUse::Unselected;
        }
        let is_among =
            |subnets: &BTreeSet<Ipv4Network>, address| subnets.iter().any(|subnet| subnet.contains(address));
        let mut addresses = ipv4_addresses(&record.addresses);
        addresses.retain(|address| !is_among(&self.internal, *address));
        let routable = addresses
            .iter()
            .find(|address| is_among(&self.subnets, **address));
        // A selected container without a way back must not leave with another source instead.
        let Some(&address) = routable.or_else(|| addresses.first().filter(|_first| !selector.is_empty()))
        else {
            return RouteUse::Excluded;
        };
        match (route.listed.accepted, labels.is_some() || selector.is_empty()) {
            (false, true) => RouteUse::Unaccepted,
            (false, false) => RouteUse::Unselected,
            (true, false) => RouteUse::Unlabeled(address),
            (true, true) if routable.is_none() => RouteUse::Stranded(address),
            (true, true) if selector.is_empty() || route.confirmed.contains(&address) => {
                RouteUse::Routed(address)
            }
            (true, true) => RouteUse::Unconfirmed(address),
        }
    }

    /// Returns the addresses of this host that routes select, each after the id of its route
    pub fn selections(&self, records: &Records) -> BTreeSet<(String, Ipv4Addr)> {
        let mut selections = BTreeSet::new();
        for route in self
            .routes
            .iter()
            .filter(|route| !route.listed.selector.is_empty())
        {
            for record in records.active() {
                if let RouteUse::Routed(address) | RouteUse::Unconfirmed(address) = self.use_of(route, record)
                {
                    selections.insert((route.id.clone(), address));
                }
            }
        }
        selections
    }
}
