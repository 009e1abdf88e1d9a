//! Routes through one interface, of a container or of the host.

use std::cell::Cell;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use ipnetwork::{IpNetwork, Ipv6Network};
use netlink::Message;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL};
use rtnetlink::packet_route::route::{
    RouteAttribute, RouteHeader, RouteMessage, RouteProtocol, RouteScope, RouteType,
};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};

use super::plan::is_multicast;
use crate::devices::links::Links;
use crate::error::{NetlinkError, Tolerant as _};
use crate::rtnl::Checks;

/// The kernel gives each device such a route with the metric 256, in the local table
const IPV6_MULTICAST: Route = Route {
    destination: IpNetwork::V6(
        Ipv6Network::new_checked(Ipv6Addr::new(0xff00, 0, 0, 0, 0, 0, 0, 0), 8).expect("a valid length"),
    ),
    gateway: None,
    metric: 255,
};
use crate::rtnl::state;

/// Number of routes that are read: a container with more is a router, which restores its own
const MAX_ROUTES: usize = 256;

/// A route through an interface
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    /// Its destination
    pub destination: IpNetwork,
    /// Its router; `None` if the destination is on the link
    pub gateway: Option<IpAddr>,
    /// Its priority; 0 is the kernel's default
    pub metric: u32,
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "to {}", self.destination)?;
        self.gateway.map_or(Ok(()), |gateway| write!(f, " via {gateway}"))
    }
}

impl Links {
    /// Adds a route through a device; `false` if the destination has one with this priority
    pub async fn add_route(&self, index: u32, route: Route) -> Result<bool, NetlinkError> {
        let message = description(index, route);
        let added = self
            .rtnl
            .change(RouteNetlinkMessage::NewRoute(message), NLM_F_CREATE | NLM_F_EXCL);
        added.await.unless_exists()
    }

    /// Has IPv6 multicast leave by a device, unless an earlier call has chosen another one
    pub async fn route_ipv6_multicast(&self, index: u32) -> Result<(), NetlinkError> {
        let mut message = description(index, IPV6_MULTICAST);
        message.header.table = libc::RT_TABLE_LOCAL;
        message.header.kind = RouteType::Multicast;
        let request = RouteNetlinkMessage::NewRoute(message);
        self.rtnl
            .change(request, NLM_F_CREATE | NLM_F_EXCL)
            .await
            .unless_exists()
            .map(drop)
    }

    /// Removes a route that [`Self::add_route`] has added; `false` if it is gone
    pub async fn remove_route(&self, index: u32, route: Route) -> Result<bool, NetlinkError> {
        let message = RouteNetlinkMessage::DelRoute(description(index, route));
        self.rtnl.change(message, 0).await.unless_absent()
    }

    /// Returns the routes through a device that were added by hand: neither by the kernel, nor by a routing daemon
    pub async fn static_routes(&self, index: u32) -> Result<Vec<Route>, NetlinkError> {
        let read = move |socket: &mut crate::rtnl::RequestSocket| {
            let mut routes = Vec::new();
            let room = Cell::new(MAX_ROUTES);
            for is_ipv4 in [true, false] {
                let family = if is_ipv4 { libc::AF_INET } else { libc::AF_INET6 };
                // struct rtmsg. A kernel without IPv6 replies with the routes of all other families.
                let keep = |entry: Message<'_>| match *entry.payload() {
                    [found, _, _, _, _, libc::RTPROT_BOOT | libc::RTPROT_STATIC, ..]
                        if i32::from(found) == family =>
                    {
                        room.replace(room.get().saturating_sub(1)) > 0
                    }
                    _ => false,
                };
                let request = RouteNetlinkMessage::GetRoute(request(is_ipv4, index));
                let table = match socket.dump(request, Checks::Strict, keep) {
                    Err(error) if error.is_absent() => continue,
                    other => other?,
                };
                for message in table {
                    if let RouteNetlinkMessage::NewRoute(message) = message
                        && let Some(found) = state::route(&message)
                        && found.devices == [index]
                        && !is_multicast(found.destination)
                    {
                        routes.push(Route {
                            destination: found.destination,
                            gateway: found.gateway,
                            metric: found.metric,
                        });
                    }
                }
            }
            Ok(routes)
        };
        self.rtnl.run(read).await
    }
}

/// Returns the routes in an order in which they can be added: a router may be reachable only by a route on the link
pub(super) fn in_order(routes: &[Route]) -> impl Iterator<Item = Route> {
    let with_gateway = |has: bool| routes.iter().filter(move |route| route.gateway.is_some() == has);
    with_gateway(false).chain(with_gateway(true)).copied()
}

fn request(is_ipv4: bool, index: u32) -> RouteMessage {
    let mut message = RouteMessage::default();
    message.header.address_family = if is_ipv4 {
        AddressFamily::Inet
    } else {
        AddressFamily::Inet6
    };
    message.header.table = RouteHeader::RT_TABLE_MAIN;
    message.attributes.push(RouteAttribute::Oif(index));
    message
}

fn description(index: u32, route: Route) -> RouteMessage {
    let mut message = request(route.destination.is_ipv4(), index);
    let header = &mut message.header;
    header.destination_prefix_length = route.destination.prefix();
    (header.protocol, header.kind) = (RouteProtocol::Boot, RouteType::Unicast);
    if route.gateway.is_none() {
        header.scope = RouteScope::Link;
    }
    message.attributes.extend([
        RouteAttribute::Destination(route.destination.network().into()),
        RouteAttribute::Priority(route.metric),
    ]);
    let gateway = route
        .gateway
        .map(|gateway| RouteAttribute::Gateway(gateway.into()));
    message.attributes.extend(gateway);
    message
}
