//! The table inside a container that drops the packets of other networks.

use std::net::{IpAddr, Ipv4Addr};

use endpoints::Fence;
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
    for (number, fence) in fences.iter().enumerate() {
        let name = format!("foreign-{number}");
        let subnets = fence.foreign.iter().map(|subnet| (*subnet).into()).collect();
        table = table.with_set(&name, Set::networks(Ip::V4, &subnets));
        rules.push(rule(fence, &name, host));
    }
    let table = table.with_chain(ChainKind::Filter, Hook::Prerouting, RAW, rules);
    GuestTable::for_ipv4(NAME).set(Some(&table))
}

/// Removes the rules from the calling thread's network namespace, if there are any
pub fn remove() -> Result<(), TableError> {
    GuestTable::for_ipv4(NAME).set(None)
}

/// Returns a rule that most packets leave at its first test
fn rule(fence: &Fence, foreign: &str, host: Option<Mac>) -> Rule {
    let source = Ip::V4.source();
    let groups = [FIRST_GROUP, Ipv4Addr::BROADCAST].map(IpAddr::V4);
    let is_to_group = Ip::V4.destination().is_between(&groups[0], &groups[1]);
    let mut rule = Vec::from_iter(fence.only_groups.then_some(is_to_group));
    rule.extend(fence.own.iter().map(|own| source.is_outside((*own).into())));
    rule.extend([INPUT_DEVICE.is(&fence.device), source.is_in(foreign)]);
    rule.extend(host.map(|mac| SOURCE_MAC.is_not(&mac)));
    rule.push(DROP);
    rule
}
