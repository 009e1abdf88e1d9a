//! The promises of the manual in a state of the model: who reaches whom, and which names resolve.

use std::collections::BTreeSet;
use std::fmt;

use api::PortProtocol;
use lab::backend::Backend;
use lab::ipv6::IpVersion;

use super::{Link, Model, Policies};
use crate::life_cycle::step::{
    Alias, App, ContainerId, Direction, Duty, HOSTS, HostId, Isolation, Ports, Rule, ServiceId, Way,
};

/// Ports of the servers in each container; the high one is in the range from which clients get theirs
pub(crate) const LOW_PORT: u16 = 5432;
pub(crate) const HIGH_PORT: u16 = 50051;

/// The ends of a connection
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    pub(crate) client: ContainerId,
    pub(crate) server: ContainerId,
    /// The Service whose address the client uses
    pub(crate) service: Option<ServiceId>,
    pub(crate) protocol: PortProtocol,
    pub(crate) port: u16,
    pub(crate) version: IpVersion,
}

/// Age of a connection
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Age {
    New,
    /// It worked before the last step
    Established,
}

/// Promise about a connection
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Promise {
    Reaches,
    DoesNotReach,
    Unspecified,
}

/// Promise about the addresses that a host returns for a name
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NamePromise {
    pub(crate) name: String,
    /// Containers whose addresses it returns
    pub(crate) holders: BTreeSet<ContainerId>,
    /// It returns no other address
    pub(crate) is_complete: bool,
}

impl Model {
    /// Returns the connections that a check tries: by TCP and UDP between all pairs, and to the Services, in
    /// both versions of IP
    pub(crate) fn routes(&self) -> Vec<Route> {
        let is_active = |container: &ContainerId| self.containers[container].duty == Duty::Active;
        let active: Vec<ContainerId> = self.all_running().filter(is_active).collect();
        let mut routes = Vec::new();
        for &client in &active {
            for &server in active.iter().filter(|server| **server != client) {
                let route = |service, protocol, port| Route {
                    client,
                    server,
                    service,
                    protocol,
                    port,
                    version: IpVersion::V4,
                };
                // Each pair has the low port in one direction, and the high one in the other.
                let port = if client < server { LOW_PORT } else { HIGH_PORT };
                routes.push(route(None, PortProtocol::Tcp, port));
                routes.push(route(None, PortProtocol::Udp, LOW_PORT));
                for service in self.services_between(client, server) {
                    let by_port = |port| route(Some(service), PortProtocol::Tcp, port);
                    routes.extend([LOW_PORT, HIGH_PORT].map(by_port));
                }
            }
        }
        routes
            .into_iter()
            .flat_map(|route| IpVersion::ALL.map(|version| Route { version, ..route }))
            .collect()
    }

    /// Returns the promise about a connection between running containers
    pub(crate) fn promise(&self, route: Route, age: Age, backend: Backend) -> Promise {
        let client = self.containers[&route.client].spec;
        let server = self.containers[&route.server].spec;
        let link = self.link(client.host, server.host);
        // Hosts with an address on the network may route between subnets.
        let are_in_one_subnet = client.way.is_of_project() == server.way.is_of_project();
        if link == Link::Down || !are_in_one_subnet {
            return Promise::Unspecified;
        }
        let verdicts =
            [Direction::Egress, Direction::Ingress].map(|direction| self.verdict(route, direction));
        if verdicts.contains(&Some(false)) {
            return Promise::DoesNotReach;
        }
        let is_forwarded = match link {
            Link::Up => true,
            Link::Kept => {
                backend == Backend::Bridge || age == Age::Established || self.needs_no_weaved(route)
            }
            Link::Unknown | Link::Down => false,
        };
        match is_forwarded && !verdicts.contains(&None) {
            true => Promise::Reaches,
            false => Promise::Unspecified,
        }
    }

    /// Returns true if multicast to a group of the server has the same promise as a route itself
    pub(crate) fn carries_multicast(&self, route: Route) -> bool {
        let [client, server] = [route.client, route.server].map(|end| self.host_of(end));
        route.protocol == PortProtocol::Udp
            && route.version == IpVersion::V4
            && self.policies.rules.is_empty()
            && self.link(client, server) == Link::Up
            && [client, server]
                .iter()
                .all(|host| self.hosts[host].runs_weaved && self.hosts[host].policies.rules.is_empty())
    }

    /// Returns the promises about the names that a host with a running weaved resolves
    pub(crate) fn name_promises(&self, host: HostId) -> Vec<NamePromise> {
        // The kernel of a stopped neighbor is a relay, and nobody can tell that it has lost the host behind it.
        let has_stopped_neighbor = HOSTS
            .into_iter()
            .any(|other| self.link(host, other) == Link::Kept);
        // A host that is cut off cannot know that its container has lost the reserved address, and so its names.
        let hides_stale_holder =
            !self.is_whole() && self.displaced().any(|stale| self.host_of(stale) == host);
        let is_certain = |other| match self.link(host, other) {
            Link::Up if hides_stale_holder => false,
            Link::Up => true,
            Link::Down => !has_stopped_neighbor,
            Link::Kept | Link::Unknown => false,
        };
        let visible = || {
            let running = self.all_running();
            running.filter(|container| self.link(host, self.host_of(*container)) == Link::Up)
        };
        let own_names = self.containers.keys().map(|named| NamePromise {
            name: named.to_string(),
            holders: visible().filter(|container| container == named).collect(),
            is_complete: is_certain(self.host_of(*named)),
        });
        let aliases = Alias::ALL.iter().map(|alias| NamePromise {
            name: alias.to_string(),
            holders: visible()
                .filter(|container| self.containers[container].aliases.contains(alias))
                .collect(),
            is_complete: HOSTS.into_iter().all(is_certain),
        });
        own_names.chain(aliases).collect()
    }

    /// Returns the containers that reach the outside server with the source address of the route
    pub(crate) fn routed(&self) -> impl Iterator<Item = ContainerId> {
        let has_router = HOSTS
            .into_iter()
            .any(|host| self.hosts[&host].is_router && self.can_take_over(host));
        self.all_running().filter(move |container| {
            let state = &self.containers[container];
            let is_selected = state.app == App::Web && state.duty == Duty::Active;
            let is_isolated = self
                .egress_rule(*container)
                .is_some_and(|rule| rule.ports != Ports::AllAndSite);
            has_router && is_selected && !is_isolated && self.can_take_over(state.spec.host)
        })
    }

    /// Returns the containers that resolve the listed name of the outside server, and no other outside name
    pub(crate) fn filtered(&self) -> impl Iterator<Item = ContainerId> {
        self.all_running().filter(|container| {
            let state = &self.containers[container];
            let host = &self.hosts[&state.spec.host];
            let has_site = self
                .egress_rule(*container)
                .is_some_and(|rule| rule.ports == Ports::AllAndSite);
            has_site && host.runs_weaved && !host.is_cut_off
        })
    }

    /// Returns the rule for the egress of a container, as its host has heard it
    fn egress_rule(&self, container: ContainerId) -> Option<&Rule> {
        let state = &self.containers[&container];
        let isolation = Isolation {
            app: state.app,
            direction: Direction::Egress,
        };
        self.hosts[&state.spec.host].policies.rules.get(&isolation)
    }

    /// Returns the pairs that surely exchange packets in a check, the lower container first
    pub(super) fn talking_pairs(&self) -> Vec<(ContainerId, ContainerId)> {
        // It promises less than a bridge.
        let is_sure =
            |route: &Route| self.promise(*route, Age::New, Backend::OpenVswitch) == Promise::Reaches;
        let direct = self.routes().into_iter().filter(|route| route.service.is_none());
        direct
            .filter(is_sure)
            .map(|route| sim::link(route.client, route.server))
            .collect()
    }

    /// Only containers of CNI have a route to the addresses of Services
    fn services_between(&self, client: ContainerId, server: ContainerId) -> impl Iterator<Item = ServiceId> {
        let spec = self.containers[&client].spec;
        let has_route = spec.way == Way::Cni && spec.host.has_services();
        let services = self.services.iter();
        services.filter_map(move |(service, own)| (has_route && *own == server).then_some(*service))
    }

    /// Returns true if Open vSwitch forwards a new connection while a weaved is away
    fn needs_no_weaved(&self, route: Route) -> bool {
        let is_local = self.host_of(route.client) == self.host_of(route.server);
        let are_acquainted = self.acquainted.contains(&sim::link(route.client, route.server));
        route.service.is_none() && (is_local || are_acquainted)
    }

    /// Returns true if the policies of one end allow a connection; none if its host may not have heard why
    fn verdict(&self, route: Route, direction: Direction) -> Option<bool> {
        let (own, peer) = match direction {
            Direction::Egress => (route.client, route.server),
            Direction::Ingress => (route.server, route.client),
        };
        let host = &self.hosts[&self.host_of(own)];
        let isolation = Isolation {
            app: self.containers[&own].app,
            direction,
        };
        let latest = self
            .policies
            .allow(isolation, Some(self.containers[&peer].app), route);
        let label = host.labels.get(&peer).copied();
        let former_label = host.former_labels.get(&peer).copied().or(label);
        let agrees = |label| host.policies.allow(isolation, label, route) == latest;
        (agrees(label) && agrees(former_label)).then_some(latest)
    }
}

impl Policies {
    /// No selector matches a peer whose label is unknown
    fn allow(&self, isolation: Isolation, peer: Option<App>, route: Route) -> bool {
        self.rules.get(&isolation).is_none_or(|rule| {
            let has_port = match rule.ports {
                Ports::All | Ports::AllAndSite => true,
                Ports::Low => route.protocol == PortProtocol::Tcp && route.port == LOW_PORT,
            };
            has_port && peer == Some(rule.peer)
        })
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} -> {}", self.client, self.server)?;
        if let Some(service) = self.service {
            write!(f, " by {service}")?;
        }
        let version = if self.version == IpVersion::V6 {
            " over IPv6"
        } else {
            ""
        };
        write!(f, " {}/{}{version}", self.protocol.id(), self.port)
    }
}
