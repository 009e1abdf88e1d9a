//! Blocking reads of the kernel's devices, addresses and routes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnetwork::IpNetwork;
use netlink::{Message, attribute};
use rtnetlink::packet_route::address::AddressMessage;
use rtnetlink::packet_route::link::{LinkAttribute, LinkExtMask, LinkMessage};
use rtnetlink::packet_route::route::{RouteHeader, RouteMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};

use crate::error::NetlinkError;
use crate::routing::nexthops;
use crate::rtnl::state::{self, LinkState, RouteState};
use crate::rtnl::{Checks, RequestSocket};

/// Unicast routes of the main table
#[derive(Debug, Default)]
pub(crate) struct FoundRoutes {
    pub(crate) routes: Vec<RouteState>,
    /// Ids of the nexthop objects that they use
    pub(crate) nexthops: BTreeSet<u32>,
}

/// Returns all devices with their addresses, in the order of their indexes
pub(crate) fn devices(socket: &mut RequestSocket) -> Result<Vec<LinkState>, NetlinkError> {
    let request = RouteNetlinkMessage::GetLink(link_request(ALL_DEVICES));
    let table = socket.dump(request, Checks::Lenient, |_entry| true)?;
    let mut addresses = addresses_by_index(socket, ALL_DEVICES)?;
    let mut devices = Vec::new();
    for message in table {
        if let RouteNetlinkMessage::NewLink(message) = message
            && let Some(mut device) = state::link(&message)
        {
            device.addresses = addresses.remove(&device.index).unwrap_or_default();
            devices.push(device);
        }
    }
    devices.sort_by_key(|device| device.index);
    Ok(devices)
}

/// Returns a device with its addresses, if it exists
pub(crate) fn device(socket: &mut RequestSocket, index: u32) -> Result<Option<LinkState>, NetlinkError> {
    let Some(mut device) = socket.link(link_request(index))?.as_ref().and_then(state::link) else {
        return Ok(None);
    };
    device.addresses = addresses(socket, index)?;
    Ok(Some(device))
}

/// Returns the addresses of a device; empty if it does not exist
pub(crate) fn addresses(socket: &mut RequestSocket, index: u32) -> Result<Vec<IpNetwork>, NetlinkError> {
    match addresses_by_index(socket, index) {
        Ok(mut found) => Ok(found.remove(&index).unwrap_or_default()),
        Err(error) if error.is_absent() => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Returns the routes to the destinations that `is_wanted` selects
pub(crate) fn routes(
    socket: &mut RequestSocket,
    is_wanted: impl Fn(IpNetwork) -> bool,
) -> Result<FoundRoutes, NetlinkError> {
    let mut found = FoundRoutes::default();
    for family in [AddressFamily::Inet, AddressFamily::Inet6] {
        let mut request = RouteMessage::default();
        request.header.address_family = family;
        request.header.table = RouteHeader::RT_TABLE_MAIN;
        // A kernel without IPv6 replies with the routes of all other families.
        let is_ipv4 = family == AddressFamily::Inet;
        let keep = |entry: Message<'_>| {
            destination(entry).is_some_and(|to| to.is_ipv4() == is_ipv4 && is_wanted(to))
        };
        let table = match socket.dump(RouteNetlinkMessage::GetRoute(request), Checks::Strict, keep) {
            // The table exists from its first route on.
            Err(error) if error.is_absent() => continue,
            other => other?,
        };
        for message in table {
            if let RouteNetlinkMessage::NewRoute(message) = message
                && let Some(mut route) = state::route(&message)
            {
                if let Some(id) = nexthops::of_route(&message) {
                    route.devices = nexthops::devices(socket, id, &mut found.nexthops)?;
                }
                found.routes.push(route);
            }
        }
    }
    Ok(found)
}

/// Returns the destination of a route of the main table, without the cost of decoding the whole message
pub(crate) fn destination(route: Message<'_>) -> Option<IpNetwork> {
    // struct rtmsg
    let (&[family, prefix, _source, _tos, table, ..], attributes) =
        route.payload().split_first_chunk::<12>()?;
    if table != RouteHeader::RT_TABLE_MAIN {
        return None;
    }
    let bytes = attribute(attributes, libc::RTA_DST).unwrap_or(&[0; 16]);
    let address = match i32::from(family) {
        libc::AF_INET => IpAddr::from(*bytes.first_chunk::<4>()?),
        libc::AF_INET6 => IpAddr::from(*bytes.first_chunk::<16>()?),
        _ => return None,
    };
    IpNetwork::new(address, prefix).ok()
}

/// Returns a request for a device without its statistics, which the kernel would sum over all CPUs
fn link_request(index: u32) -> LinkMessage {
    let mut request = LinkMessage::default();
    request.header.index = index;
    request.attributes = vec![LinkAttribute::ExtMask(LinkExtMask::SkipStats)];
    request
}

fn addresses_by_index(
    socket: &mut RequestSocket,
    index: u32,
) -> Result<BTreeMap<u32, Vec<IpNetwork>>, NetlinkError> {
    let mut request = AddressMessage::default();
    request.header.index = index;
    let mut addresses: BTreeMap<u32, Vec<IpNetwork>> = BTreeMap::new();
    for message in socket.dump(
        RouteNetlinkMessage::GetAddress(request),
        Checks::Strict,
        |_entry| true,
    )? {
        if let RouteNetlinkMessage::NewAddress(message) = message
            && let Some((index, address)) = state::address(&message)
        {
            addresses.entry(index).or_default().push(address);
        }
    }
    Ok(addresses)
}

/// Index that selects no particular device
const ALL_DEVICES: u32 = 0;
