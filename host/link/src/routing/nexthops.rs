//! Nexthop objects (ip-nexthop(8)), for which `rtnetlink` has no messages.
//!
//! With `net.ipv4.nexthop_compat_mode=0`, a route that uses one has only its id, and no devices.

use std::collections::BTreeSet;

use netlink::{Message, attribute};
use netlink_packet_core::NetlinkSerializable;
use rtnetlink::packet_route::route::{RouteAttribute, RouteMessage};

use crate::error::NetlinkError;
use crate::rtnl::RequestSocket;

/// Multicast group of their events
pub(crate) const RTNLGRP_NEXTHOP: u32 = 32;

/// Returns the id of the object that a route uses, if any
pub(crate) fn of_route(route: &RouteMessage) -> Option<u32> {
    route.attributes.iter().find_map(|attribute| {
        let RouteAttribute::NhId(id) = attribute else {
            return None;
        };
        Some(*id)
    })
}

/// Returns the id of the object that an event is about; `None` for other events
pub(crate) fn of_event(event: Message<'_>) -> Option<u32> {
    let is_nexthop = matches!(event.kind, RTM_NEWNEXTHOP | RTM_DELNEXTHOP);
    is_nexthop.then(|| number(value(event, NHA_ID)?))?
}

/// Returns the device of an object, or those of all members of a group; adds their ids to `used`
pub(crate) fn devices(
    socket: &mut RequestSocket,
    id: u32,
    used: &mut BTreeSet<u32>,
) -> Result<Vec<u32>, NetlinkError> {
    let (mut devices, mut unread) = (Vec::new(), vec![id]);
    // Groups do not nest.
    while let Some(id) = unread.pop() {
        used.insert(id);
        let found = socket.fetch_with(Request(id), |reply| {
            let members = value(reply, NHA_GROUP).unwrap_or_default().chunks(MEMBER);
            let members: Vec<u32> = members.filter_map(number).rev().collect();
            Some((value(reply, NHA_OIF).and_then(number), members))
        });
        match found {
            Ok((device, members)) => {
                devices.extend(device);
                unread.extend(members);
            }
            Err(error) if error.is_absent() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(devices)
}

fn value(message: Message<'_>, kind: u16) -> Option<&[u8]> {
    attribute(message.payload().get(HEADER..)?, kind)
}

fn number(bytes: &[u8]) -> Option<u32> {
    bytes.first_chunk().copied().map(u32::from_ne_bytes)
}

/// Request for the object with this id
struct Request(u32);

impl NetlinkSerializable for Request {
    fn message_type(&self) -> u16 {
        RTM_GETNEXTHOP
    }

    fn buffer_len(&self) -> usize {
        HEADER + usize::from(ID_ATTRIBUTE)
    }

    fn serialize(&self, buffer: &mut [u8]) {
        let parts: [&[u8]; 4] = [
            &[0; HEADER],
            &ID_ATTRIBUTE.to_ne_bytes(),
            &NHA_ID.to_ne_bytes(),
            &self.0.to_ne_bytes(),
        ];
        buffer.copy_from_slice(&parts.concat());
    }
}

/// `sizeof(struct nhmsg)`
const HEADER: usize = 8;
/// `sizeof(struct nexthop_grp)`, which begins with the id
const MEMBER: usize = 8;
/// Length of the attribute with the id
const ID_ATTRIBUTE: u16 = 8;
const RTM_NEWNEXTHOP: u16 = 104;
const RTM_DELNEXTHOP: u16 = 105;
const RTM_GETNEXTHOP: u16 = 106;
const NHA_ID: u16 = 1;
const NHA_GROUP: u16 = 2;
const NHA_OIF: u16 = 5;
