//! The table for the ports of a bridge: [`Guard::may_send`], [`Guard::may_receive`], and the addresses of a guard.

use std::net::Ipv4Addr;

use model::{IfName, Mac};
use policy::{Guard, Plan};

use crate::tables::rule::{
    ACCEPT, ARP_SENDER_ADDRESS, ARP_SENDER_MAC, DESTINATION_MAC, DROP, ETHER_TYPE, Field, INPUT_DEVICE, Ip,
    OUTPUT_DEVICE, Rule, SOURCE_MAC, count,
};
use crate::tables::{Chain, ChainKind, Counter, Hook, Set, Table};

/// The bit of a MAC address that makes it one of broadcast or multicast
const GROUP_BIT: Mac = Mac::new([1, 0, 0, 0, 0, 0]);

/// Priority before br_netfilter, and so before conntrack
const PRIORITY: i32 = -300;

/// Types of frames
const IPV4: u16 = 0x0800;
const ARP: u16 = 0x0806;
const TAG: u16 = 0x8100;
const OUTER_TAG: u16 = 0x88a8;

pub(super) fn table(plan: &Plan, closes: bool, forged: &Counter) -> Table {
    let mut table = Table {
        counters: vec![forged.clone()],
        ..Table::default()
    };
    for (device, guard) in &plan.guards {
        let mut chains = [sent(guard, forged), received(guard)];
        if closes && guard.is_isolated() {
            chains = [vec![vec![DROP]], vec![vec![DROP]]];
        }
        for (side, rules) in ["from", "to"].into_iter().zip(chains) {
            table
                .chains
                .insert(format!("{side}-{device}"), Chain::regular(rules));
        }
    }
    let jumps = |side| {
        Set::device_jumps(
            plan.guards
                .keys()
                .map(|device| (&**device, format!("{side}-{device}"))),
        )
    };
    let rules = |device: Field<IfName>, map| {
        let is_unknown = device.starts_with(link::HOST_END_PREFIX);
        [vec![device.selects_chain(map)], vec![is_unknown, DROP]]
    };
    table
        .with_set("from", jumps("from"))
        .with_set("to", jumps("to"))
        .with_chain(
            ChainKind::Filter,
            Hook::Prerouting,
            PRIORITY,
            rules(INPUT_DEVICE, "from"),
        )
        // Frames to 01:80:c2:00:00:0x pass only this hook, and the bridge learns their source.
        .with_chain(
            ChainKind::Filter,
            Hook::Input,
            PRIORITY,
            rules(INPUT_DEVICE, "from"),
        )
        .with_chain(
            ChainKind::Filter,
            Hook::Postrouting,
            PRIORITY,
            rules(OUTPUT_DEVICE, "to"),
        )
}

fn sent(guard: &Guard, forged: &Counter) -> Vec<Rule> {
    let mut rules = vec![vec![SOURCE_MAC.is_not(&guard.mac), count(forged), DROP]];
    if guard.egress.is_some() {
        rules.push(vec![
            ETHER_TYPE.is(&IPV4),
            DESTINATION_MAC.has_any_bit_of(&GROUP_BIT),
            DROP,
        ]);
    }
    for address in &guard.addresses {
        rules.push(vec![Ip::V4.source().is(&(*address).into()), ACCEPT]);
    }
    // A probe for a duplicate address has no sender.
    for address in guard.addresses.iter().chain([&Ipv4Addr::UNSPECIFIED]) {
        rules.push(vec![
            ARP_SENDER_MAC.is(&guard.mac),
            ARP_SENDER_ADDRESS.is(&(*address).into()),
            ACCEPT,
        ]);
    }
    rules.extend([IPV4, ARP, TAG, OUTER_TAG].map(|kind| vec![ETHER_TYPE.is(&kind), count(forged), DROP]));
    rules.push(vec![if guard.is_isolated() { DROP } else { ACCEPT }]);
    rules
}

fn received(guard: &Guard) -> Vec<Rule> {
    let to_own = |address: &Ipv4Addr| {
        vec![
            DESTINATION_MAC.is(&guard.mac),
            Ip::V4.destination().is(&(*address).into()),
            ACCEPT,
        ]
    };
    let mut rules: Vec<Rule> = guard.addresses.iter().map(to_own).collect();
    rules.push(vec![
        DESTINATION_MAC.has_no_bit_of(&GROUP_BIT),
        DESTINATION_MAC.is_not(&guard.mac),
        DROP,
    ]);
    rules.push(vec![ETHER_TYPE.is(&ARP), ACCEPT]);
    if guard.ingress.is_none() {
        rules.push(vec![
            ETHER_TYPE.is(&IPV4),
            DESTINATION_MAC.has_any_bit_of(&GROUP_BIT),
            ACCEPT,
        ]);
    }
    if !guard.is_isolated() {
        rules.push(vec![ETHER_TYPE.is_not(&IPV4), ACCEPT]);
    }
    rules.push(vec![DROP]);
    rules
}
