//! Cached routes: the default routes, and those that overlap a network that a reader has asked about.
//!
//! A host can have a million others. Events update the cache if their effect is certain; otherwise the next read dumps
//! the main table.

use ipnetwork::IpNetwork;
use netlink::Message;
use rtnetlink::packet_core::NLM_F_REPLACE;
use rtnetlink::packet_route::RouteNetlinkMessage;

use crate::error::NetlinkError;
use crate::events::watch::LinkEvent;
use crate::routing::nexthops;
use crate::rtnl::state::RouteState;
use crate::rtnl::tables::{self, FoundRoutes};
use crate::rtnl::{RequestSocket, decode};

/// Limits above which the cache starts again
const MAX_NETWORKS: usize = 1024;
const MAX_ROUTES: usize = 16_384;

/// Returns true if two networks have an address in common
pub fn overlap(one: IpNetwork, other: IpNetwork) -> bool {
    let (one_bits, other_bits) = match (one, other) {
        (IpNetwork::V4(one), IpNetwork::V4(other)) => (
            u128::from(one.ip().to_bits()) << 96,
            u128::from(other.ip().to_bits()) << 96,
        ),
        (IpNetwork::V6(one), IpNetwork::V6(other)) => (one.ip().to_bits(), other.ip().to_bits()),
        (IpNetwork::V4(_), IpNetwork::V6(_)) | (IpNetwork::V6(_), IpNetwork::V4(_)) => return false,
    };
    (one_bits ^ other_bits).leading_zeros() >= u32::from(one.prefix().min(other.prefix()))
}

/// Part of the main table
#[derive(Debug, Default)]
pub(super) struct Routes {
    /// Networks that readers have asked about
    networks: Vec<IpNetwork>,
    /// `None` until the next dump
    known: Option<FoundRoutes>,
    /// The kernel reports some changes before it removes their routes, so even a later dump may have had these
    is_doubtful: bool,
}

impl Routes {
    /// Returns the default routes, and the routes that overlap one of the networks
    pub(super) fn read(
        &mut self,
        socket: &mut RequestSocket,
        networks: &[IpNetwork],
    ) -> Result<Vec<RouteState>, NetlinkError> {
        for network in networks {
            let covers = |known: &IpNetwork| known.prefix() <= network.prefix() && overlap(*known, *network);
            if !self.networks.iter().any(covers) {
                self.networks.push(*network);
                self.forget();
            }
        }
        let known = match self.known.take() {
            Some(known) => known,
            None => tables::routes(socket, |to| concerns(&self.networks, to))?,
        };
        let wanted = known
            .routes
            .iter()
            .filter(|route| concerns(networks, route.destination));
        let wanted = wanted.cloned().collect();
        if known.routes.len() > MAX_ROUTES || self.networks.len() > MAX_NETWORKS {
            self.networks.clear();
        } else {
            self.known = Some(known);
        }
        Ok(wanted)
    }

    /// Makes the next read a dump
    pub(super) fn forget(&mut self) {
        self.known = None;
    }

    /// Makes the next read a dump if routes may have disappeared without an event
    pub(super) fn forget_if_doubtful(&mut self) {
        if std::mem::take(&mut self.is_doubtful) {
            self.forget();
        }
    }

    /// Handles a message of the kernel, and the event in it; returns true if that invalidates the cache
    pub(super) fn handle(&mut self, message: Message<'_>, event: Option<&LinkEvent>) -> bool {
        // Routes of any device may have had this address as their source.
        self.is_doubtful |=
            matches!(event, Some(LinkEvent::AddressRemoved { address, .. }) if address.is_ipv4());
        let Some(known) = &mut self.known else {
            return false;
        };
        let is_invalid = if matches!(message.kind, libc::RTM_NEWROUTE | libc::RTM_DELROUTE) {
            let is_cached = tables::destination(message).is_some_and(|to| concerns(&self.networks, to));
            is_cached && !apply(&mut known.routes, message, event)
        } else {
            let removes = may_remove_routes(known, message, event);
            self.is_doubtful |= removes;
            removes
        };
        if is_invalid {
            self.forget();
        }
        is_invalid
    }
}

fn concerns(networks: &[IpNetwork], destination: IpNetwork) -> bool {
    destination.prefix() == 0 || networks.iter().any(|network| overlap(*network, destination))
}

/// Applies the event of a route; returns false if its effect is not certain
fn apply(routes: &mut Vec<RouteState>, message: Message<'_>, event: Option<&LinkEvent>) -> bool {
    let replaces = message.flags() & NLM_F_REPLACE != 0;
    let Some(LinkEvent::Route(route) | LinkEvent::RouteRemoved(route)) = event else {
        // A route of another type, such as a black hole.
        return !replaces;
    };
    if matches!(decode(message.bytes), Some(RouteNetlinkMessage::NewRoute(new)) if nexthops::of_route(&new).is_some())
    {
        return false;
    }
    let key = |route: &RouteState| (route.destination, route.metric);
    let same: Vec<usize> = (0..routes.len())
        .filter(|at| key(&routes[*at]) == key(route))
        .collect();
    match (message.kind, same.as_slice()) {
        (libc::RTM_NEWROUTE, []) if routes.len() < MAX_ROUTES => routes.push(route.clone()),
        (libc::RTM_NEWROUTE, &[at]) if replaces => routes[at] = route.clone(),
        (libc::RTM_DELROUTE, []) => {}
        (libc::RTM_DELROUTE, &[at]) if routes[at] == *route => drop(routes.remove(at)),
        // One of several routes with the same key, or one hop of a multipath route.
        _ => return false,
    }
    true
}

/// Returns true for changes after which the kernel removes or changes IPv4 routes without events
fn may_remove_routes(known: &FoundRoutes, message: Message<'_>, event: Option<&LinkEvent>) -> bool {
    let is_used = |index: &u32| known.routes.iter().any(|route| route.devices.contains(index));
    match event {
        // Nexthop objects end with the carrier of their device.
        Some(LinkEvent::Link(device)) => {
            (!device.up || !device.running && !known.nexthops.is_empty()) && is_used(&device.index)
        }
        Some(LinkEvent::LinkRemoved { index, .. }) => is_used(index),
        Some(LinkEvent::AddressRemoved { index, address }) => address.is_ipv4() && is_used(index),
        Some(_) => false,
        None => nexthops::of_event(message).is_some_and(|id| known.nexthops.contains(&id)),
    }
}
