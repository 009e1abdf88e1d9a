//! Routes of a container that are out of Docker's sight for a moment.
//!
//! Docker refuses an address whose subnet overlaps a route of the main table, although the kernel would simply take the
//! longest match. The local table takes ordinary routes too, needs no rule, and Docker does not read it. So a route
//! that waits there still carries its traffic.

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute, RouteHeader, RouteMessage, RouteType};

use crate::devices::links::Links;
use crate::error::{NetlinkError, Tolerant as _};
use crate::rtnl::{Checks, RequestSocket};

const MAIN: u8 = RouteHeader::RT_TABLE_MAIN;
const LOCAL: u8 = libc::RT_TABLE_LOCAL;

impl Links {
    /// Hides the routes through these devices that overlap a subnet, except the default route; false if none does
    pub async fn hide_routes(&self, devices: &[u32], subnet: IpNetwork) -> Result<bool, NetlinkError> {
        let overlaps =
            |destination: IpNetwork| destination.prefix() > 0 && crate::overlap(destination, subnet);
        self.move_routes(devices, MAIN, LOCAL, overlaps).await
    }

    /// Returns the hidden routes through these devices to the main table
    pub async fn reveal_routes(&self, devices: &[u32]) -> Result<(), NetlinkError> {
        self.move_routes(devices, LOCAL, MAIN, |_destination| true)
            .await
            .map(drop)
    }

    async fn move_routes(
        &self,
        devices: &[u32],
        from: u8,
        to: u8,
        is_selected: impl Fn(IpNetwork) -> bool,
    ) -> Result<bool, NetlinkError> {
        let dump = |socket: &mut RequestSocket| {
            // Without a family, the kernel lists the routes of all.
            let request = RouteMessage::default();
            socket.dump(
                RouteNetlinkMessage::GetRoute(request),
                Checks::Lenient,
                |_entry| true,
            )
        };
        let mut has_moved = false;
        for message in self.rtnl.run(dump).await? {
            let RouteNetlinkMessage::NewRoute(route) = message else {
                continue;
            };
            let has_device =
                |attribute: &_| matches!(attribute, RouteAttribute::Oif(index) if devices.contains(index));
            let is_moved = route.header.table == from
                && route.header.kind == RouteType::Unicast
                && route.attributes.iter().any(has_device)
                && destination(&route).is_some_and(&is_selected);
            if is_moved {
                let add = RouteNetlinkMessage::NewRoute(in_table(&route, to));
                self.rtnl
                    .change(add, NLM_F_CREATE | NLM_F_EXCL)
                    .await
                    .unless_exists()?;
                let delete = RouteNetlinkMessage::DelRoute(in_table(&route, from));
                self.rtnl.change(delete, 0).await?;
                has_moved = true;
            }
        }
        Ok(has_moved)
    }
}

fn destination(route: &RouteMessage) -> Option<IpNetwork> {
    route.attributes.iter().find_map(|attribute| {
        let address: IpAddr = if let RouteAttribute::Destination(RouteAddress::Inet(address)) = attribute {
            (*address).into()
        } else if let RouteAttribute::Destination(RouteAddress::Inet6(address)) = attribute {
            (*address).into()
        } else {
            return None;
        };
        // Kernels before 5.11 list their own route for IPv6 multicast as unicast, in the local table.
        IpNetwork::new(address, route.header.destination_prefix_length)
            .ok()
            .filter(|_| !address.is_multicast())
    })
}

fn in_table(route: &RouteMessage, table: u8) -> RouteMessage {
    let mut route = route.clone();
    route.header.table = table;
    // The kernel reports the state of the link there, and refuses it in a request.
    route.header.flags = Default::default();
    route
        .attributes
        .retain(|attribute| !matches!(attribute, RouteAttribute::Table(_)));
    route
}
