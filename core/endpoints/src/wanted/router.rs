//! The items of a host for advertised routes: its table, and the addresses that it has as an active router.

use std::collections::BTreeSet;
use std::net::IpAddr;

use api::RouteSpec;
use ipnetwork::{IpNetwork, Ipv4Network};
use model::IfName;

use super::View;
use crate::Records;
use crate::floating::AdvertisedRoute;

/// See [`Item::RouteTable`](super::Item::RouteTable)
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RouteRules {
    /// The routes of this host, of which the first one that covers a packet counts
    pub served: Vec<ServedRoute>,
    /// The routes that would capture the replies of this host's pods
    pub published: Vec<PublishedPorts>,
    /// The subnets of containers
    pub subnets: BTreeSet<IpNetwork>,
    /// The containers of this router whose packets a policy may still drop after they have arrived
    pub judged: BTreeSet<IpNetwork>,
}

/// Clients inside the prefix of a route that call a pod through this host; the replies have to leave by this host
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishedPorts {
    /// The prefix
    pub clients: IpNetwork,
    /// This host routes these containers; any other has [rules of its own](super::ReplyRules)
    pub are_pods: bool,
    /// The addresses of the containers that have the route
    pub containers: BTreeSet<IpNetwork>,
    /// The route does not masquerade, so a client that calls a pod's own address has come through its router
    pub keeps_sources: bool,
}

/// A route of this host
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServedRoute {
    /// Its settings
    pub spec: RouteSpec,
    /// Its source moves between the routers
    pub floats: bool,
    /// The addresses of the containers that may use it, in the IP version of the prefix
    pub clients: BTreeSet<IpNetwork>,
}

/// See [`Item::RouterAddresses`](super::Item::RouterAddresses)
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RouterAddresses {
    /// The addresses, each after its device
    pub places: BTreeSet<(IfName, IpAddr)>,
    /// The [renewal](View::renewal) of their lease; none if they outlast weaved, since the kernel forwards without it
    pub lease: Option<u64>,
}

impl View {
    /// Returns the rules of a route that this host advertises
    pub fn served(&self, route: &AdvertisedRoute) -> Option<ServedRoute> {
        let listed = &route.listed;
        if listed.routers.is_empty() {
            // Until all hosts know that a required route has lost its last router, this one would masquerade packets.
            let is_it = |served: &&ServedRoute| {
                served.spec.prefix == listed.prefix && served.spec.selector == listed.selector
            };
            return self.lately_served.iter().find(is_it).cloned();
        }
        let spec = route.own.as_ref()?.spec.clone();
        let selected = route.selected.iter().copied().map(Ipv4Network::from).collect();
        let mut clients = self.with_derived(match spec.selector.is_empty() {
            true => &self.floating.subnets,
            false => &selected,
        });
        clients.retain(|client| client.is_ipv4() == spec.prefix.is_ipv4());
        Some(ServedRoute {
            spec,
            floats: listed.source.is_some(),
            clients: clients.into_iter().collect(),
        })
    }

    /// Returns the addresses that this host should have for a route, each after its device
    pub fn addresses_for(&self, route: &AdvertisedRoute, device: &IfName) -> Vec<(IfName, IpAddr)> {
        let listed = &route.listed;
        let Some(own) = route.own.as_ref().filter(|_own| route.is_held) else {
            return Vec::new();
        };
        // Without the next hop, no packet leaves with a source that another machine has.
        let is_blocked = listed
            .source
            .is_some_and(|source| !self.free_sources.contains(&source));
        if is_blocked || self.exposed.is_empty() {
            return Vec::new();
        }
        // Policies know an IPv6 address by its IPv4 address, so the host has both.
        let prefix = self.prefix.filter(|_prefix| listed.prefix.is_ipv6());
        let derived = prefix.map(|prefix| prefix.address(listed.next_hop).into());
        let next_hops = [listed.next_hop.into()].into_iter().chain(derived);
        let source = listed.source.map(|source| (own.device.clone(), source));
        source
            .into_iter()
            .chain(next_hops.map(|next_hop| (device.clone(), next_hop)))
            .collect()
    }

    pub(super) fn router_addresses(&self, device: &IfName) -> Option<RouterAddresses> {
        let routes = self.floating.routes.iter();
        let places = BTreeSet::from_iter(routes.flat_map(|route| self.addresses_for(route, device)));
        (!places.is_empty()).then_some(RouterAddresses {
            places,
            lease: self.floating.needs_daemon.then_some(self.renewal),
        })
    }

    /// A standby has these rules too, so a failover writes none
    pub(super) fn route_rules(&self, records: &Records) -> Option<RouteRules> {
        let published = |route: &AdvertisedRoute| PublishedPorts {
            clients: route.listed.prefix,
            are_pods: true,
            containers: self.behind_host(route, records.iter()),
            keeps_sources: route.listed.routers.iter().any(|router| !router.spec.masquerade),
        };
        let mut published = Vec::from_iter(self.floating.in_use().map(published));
        published.retain(|ports| !ports.containers.is_empty());
        let served = Vec::from_iter(self.floating.routes.iter().filter_map(|route| self.served(route)));
        if served.is_empty() && published.is_empty() {
            return None;
        }
        let has_policies = self.rulebook.is_some() && !served.is_empty();
        let judged = records.iter().filter(|_record| has_policies);
        let judged = judged.flat_map(|record| &record.addresses);
        Some(RouteRules {
            served,
            published,
            subnets: self.with_derived(&self.floating.subnets).into_iter().collect(),
            judged: judged.map(|address| address.ip().into()).collect(),
        })
    }
}
