//! The table that drops the copies of a multicast frame for ports without a member.
//!
//! A tunnel gets floods only while its neighbor passes none on. The sleeve serves the others, and prunes its copies.

use std::net::{IpAddr, Ipv6Addr};

use overlay::steering::{IPV4_GROUPS, IPV6_GROUPS, LINK_SCOPE, SCOPE_MASK};

use super::{BridgeSteering, PRIORITY};
use crate::tables::rule::{ACCEPT, DESTINATION_MAC, DROP, ETHER_TYPE, GROUP_BIT, Ip, OUTPUT_DEVICE};
use crate::tables::{ChainKind, Hook, Set, Table};

pub(super) fn table(steering: &BridgeSteering<'_>) -> Table {
    let tunnels = steering
        .hosts
        .listeners
        .renamed(|host| steering.tunnels.get(host).cloned());
    let both = [&steering.ports.listeners, &tunnels];
    let selective = Vec::from_iter(both.iter().flat_map(|ports| ports.selective()).cloned());
    let groups = both.iter().flat_map(|ports| ports.members());
    let members = groups.flat_map(|(group, ports)| ports.iter().map(|port| (port, *group)));
    let [scope_mask, link_scope] = [SCOPE_MASK, LINK_SCOPE].map(|bits| IpAddr::V6(Ipv6Addr::from_bits(bits)));
    let rules = [
        vec![DESTINATION_MAC.has_no_bit_of(&GROUP_BIT), ACCEPT],
        vec![OUTPUT_DEVICE.is_not_in("selective"), ACCEPT],
        vec![OUTPUT_DEVICE.with_other_is_in(DESTINATION_MAC, "members"), ACCEPT],
        vec![
            DESTINATION_MAC.is_between(IPV4_GROUPS.start(), IPV4_GROUPS.end()),
            ETHER_TYPE.is(&(libc::ETH_P_IP as u16)),
            DROP,
        ],
        vec![
            DESTINATION_MAC.is_between(IPV6_GROUPS.start(), IPV6_GROUPS.end()),
            Ip::V6.destination().has_other_bits(&scope_mask, &link_scope),
            DROP,
        ],
    ];
    Table::default()
        .with_set("selective", Set::devices(&selective))
        .with_set("members", Set::devices_with_macs(members))
        .with_chain(ChainKind::Filter, Hook::Postrouting, PRIORITY, rules)
}
