//! The table inside a container that drops the packets of other networks.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use endpoints::Fence;
use ipnetwork::IpNetwork;
use model::Mac;

use crate::tables::rule::{DROP, INPUT_DEVICE, Ip, Rule, SOURCE_MAC};
use crate::tables::{ChainKind, GuestTable, Hook, Set, Table, TableError};

const NAME: &str = "weave-networks";

/// Priority before conntrack
const RAW: i32 = -300;

/// The first address of multicast; all later ones are of multicast or broadcast
const FIRST_GROUP: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 0);

/// Replaces the rules; what the host sends or routes passes, by the MAC address of its own device
///
/// It blocks, and acts in the calling thread's network namespace.
pub fn set(fences: &[Fence], host: Option<Mac>) -> Result<(), TableError> {
    let mut table = Table::default();
    let mut rules = Vec::new();
    for fence in fences {
        for mut rule in refusals(&mut table, fence) {
            rule.push(INPUT_DEVICE.is(&fence.device));
            rule.extend(host.map(|mac| SOURCE_MAC.is_not(&mac)));
            rule.push(DROP);
            rules.push(rule);
        }
    }
    let table = table.with_chain(ChainKind::Filter, Hook::Prerouting, RAW, rules);
    GuestTable::for_ipv4(NAME).set(Some(&table))
}

/// Removes the rules from the calling thread's network namespace, if there are any
pub fn remove() -> Result<(), TableError> {
    GuestTable::for_ipv4(NAME).set(None)
}

/// Returns a number that changes with the rules in the calling thread's network namespace; none without them
pub fn fingerprint() -> std::io::Result<Option<u64>> {
    GuestTable::for_ipv4(NAME).fingerprint()
}

/// Returns the tests for each kind of packet to drop, and adds their sets; most packets fail the first test
fn refusals(table: &mut Table, fence: &Fence) -> Vec<Rule> {
    let mut add_set = |stem: &str, networks: &BTreeSet<IpNetwork>| {
        let name = format!("{stem}-{}", table.sets.len());
        table.sets.insert(name.clone(), Set::networks(Ip::V4, networks));
        name
    };
    let source = Ip::V4.source();
    let foreign = fence.foreign.iter().map(|subnet| (*subnet).into()).collect();
    let is_foreign = source.is_in(&add_set("foreign", &foreign));
    let is_stranger = Vec::from_iter(fence.own.iter().map(|own| source.is_outside((*own).into())));
    let is_to_group = Ip::V4
        .destination()
        .is_between(&FIRST_GROUP.into(), &Ipv4Addr::BROADCAST.into());
    if fence.only_groups {
        return vec![[vec![is_to_group], is_stranger, vec![is_foreign]].concat()];
    }
    let has_no_route = source.is_not_in(&add_set("routed", &fence.routed));
    // A client of DHCP has no address yet.
    let has_address = source.is_not(&Ipv4Addr::UNSPECIFIED.into());
    vec![
        [is_stranger.clone(), vec![is_to_group, has_address]].concat(),
        [is_stranger, vec![is_foreign, has_no_route]].concat(),
    ]
}
