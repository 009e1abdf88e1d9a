//! The multicast that an interface asks for, as its kernel knows it.

use std::collections::BTreeSet;
use std::{fs, io};

use model::Mac;
use rtnetlink::packet_route::link::{LinkAttribute, LinkFlags};

use crate::rtnl::state;
use crate::{LinkKind, Links, Netns};

const TABLES: &str = "/proc/thread-self/net";

impl Netns {
    /// Returns the MAC addresses of the groups that an interface has joined; none if it needs all multicast
    ///
    /// That holds for one that asks for all or is promiscuous, for one of a multicast router, and for one that passes
    /// its frames on to a bridge or another device, as for a virtual machine.
    pub async fn multicast_groups(&self, index: u32) -> io::Result<Option<BTreeSet<Mac>>> {
        let read = |table| fs::read_to_string(format!("{TABLES}/{table}"));
        let inside = self.run(move || {
            (
                Links::open(),
                read("dev_mcast"),
                ["ip_mr_vif", "ip6_mr_vif"].map(read),
            )
        });
        let (links, joined, routed) = inside.await.map_err(io::Error::other)?;
        let links = links.map_err(io::Error::other)?;
        let link = links.link_at(index).await.map_err(io::Error::other)?;
        // Before Linux 6.1, only these tables show that the kernel's router has asked for all.
        let is_routed = |name: &str| {
            let mut rows = routed.iter().flatten().flat_map(|table| table.lines());
            rows.any(|row| row.split_whitespace().nth(1) == Some(name))
        };
        // A datapath makes its own device promiscuous.
        let is_of_datapath = state::link(&link).is_some_and(|device| device.kind == LinkKind::Openvswitch);
        let shows_need = |attribute: &LinkAttribute| {
            matches!(
                attribute,
                LinkAttribute::AllMulticast(1..) | LinkAttribute::Controller(_)
            ) || matches!(attribute, LinkAttribute::Promiscuity(count) if *count > u32::from(is_of_datapath))
                || matches!(attribute, LinkAttribute::IfName(name) if is_routed(name))
        };
        if link.header.flags.contains(LinkFlags::AllMulti)
            || link.attributes.iter().any(shows_need)
            || links
                .shaping(index, None)
                .await
                .is_ok_and(|shaping| shaping.redirect.is_some())
        {
            return Ok(None);
        }
        Ok(Some(
            joined?.lines().filter_map(|row| group_of(row, index)).collect(),
        ))
    }
}

/// Reads a row that begins with the index of its device, and ends with an address
fn group_of(row: &str, index: u32) -> Option<Mac> {
    let mut columns = row.split_whitespace();
    columns.next().filter(|device| device.parse() == Ok(index))?;
    u64::from_str_radix(columns.next_back()?, 16)
        .ok()
        .map(Mac::from_bits)
}
