//! The table for the ports of a bridge: [`Guard::may_send`], [`Guard::may_receive`], and the addresses of a guard.

use std::net::Ipv4Addr;

use nftables::types::{NfChainType, NfHook};
use policy::{Guard, Plan};

use crate::tables::rule::{
    ACCEPT, DROP, Expression, IIFNAME, Ip, OIFNAME, Rule, count, field, is, is_not, masked, number, text,
    vmap,
};
use crate::tables::{Chain, Counter, Set, Table};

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
    let unknown = || text(format_args!("{}*", link::HOST_END_PREFIX));
    let rules =
        |device: Expression, map| [vec![vmap(device.clone(), map)], vec![is(device, unknown()), DROP]];
    table
        .with_set("from", jumps("from"))
        .with_set("to", jumps("to"))
        .with_chain(
            NfChainType::Filter,
            NfHook::Prerouting,
            PRIORITY,
            rules(IIFNAME, "from"),
        )
        // Frames to 01:80:c2:00:00:0x pass only this hook, and the bridge learns their source.
        .with_chain(
            NfChainType::Filter,
            NfHook::Input,
            PRIORITY,
            rules(IIFNAME, "from"),
        )
        .with_chain(
            NfChainType::Filter,
            NfHook::Postrouting,
            PRIORITY,
            rules(OIFNAME, "to"),
        )
}

fn sent(guard: &Guard, forged: &Counter) -> Vec<Rule> {
    let (mac, count) = (|| text(guard.mac), || count(forged));
    let mut rules = vec![vec![is_not(field("ether", "saddr"), mac()), count(), DROP]];
    if guard.egress.is_some() {
        rules.push(vec![
            is(ether_type(), number(IPV4)),
            is(group_bit(), text(GROUP)),
            DROP,
        ]);
    }
    for address in &guard.addresses {
        rules.push(vec![
            is(ether_type(), number(IPV4)),
            is(Ip::V4.saddr(), text(address)),
            ACCEPT,
        ]);
    }
    // A probe for a duplicate address has no sender.
    for address in guard.addresses.iter().chain([&Ipv4Addr::UNSPECIFIED]) {
        let sender = [
            is(field("arp", "saddr ether"), mac()),
            is(field("arp", "saddr ip"), text(address)),
        ];
        rules.push([&[is(ether_type(), number(ARP))], &sender[..], &[ACCEPT]].concat());
    }
    rules.extend([IPV4, ARP, TAG, OUTER_TAG].map(|kind| vec![is(ether_type(), number(kind)), count(), DROP]));
    rules.push(vec![if guard.is_isolated() { DROP } else { ACCEPT }]);
    rules
}

fn received(guard: &Guard) -> Vec<Rule> {
    let is_ip = || is(ether_type(), number(IPV4));
    let to_own = |address| {
        vec![
            is(field("ether", "daddr"), text(guard.mac)),
            is_ip(),
            is(Ip::V4.daddr(), text(address)),
            ACCEPT,
        ]
    };
    let mut rules: Vec<Rule> = guard.addresses.iter().map(to_own).collect();
    rules.push(vec![
        is_not(group_bit(), text(GROUP)),
        is_not(field("ether", "daddr"), text(guard.mac)),
        DROP,
    ]);
    rules.push(vec![is(ether_type(), number(ARP)), ACCEPT]);
    if guard.ingress.is_none() {
        rules.push(vec![is_ip(), is(group_bit(), text(GROUP)), ACCEPT]);
    }
    if !guard.is_isolated() {
        rules.push(vec![is_not(ether_type(), number(IPV4)), ACCEPT]);
    }
    rules.push(vec![DROP]);
    rules
}

const GROUP: &str = "01:00:00:00:00:00";

fn group_bit() -> Expression {
    masked(field("ether", "daddr"), text(GROUP))
}

/// Returns the type of the outermost header, which is that of a tag if there is one
fn ether_type() -> Expression {
    field("ether", "type")
}
