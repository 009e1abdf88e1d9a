//! The rules that count, for each route of a router, the attempts to open a connection and the replies.
//!
//! An attempt counts as it arrives, and a reply as it leaves, so that whatever drops packets in between is noticed. Of
//! accelerated connections, these rules still see a reply each second.

use std::sync::LazyLock;

use api::ADVERTISED_ROUTES_LIMIT;
use endpoints::floating::RouteTraffic;
use model::IfName;

use super::{AFTER_DSTNAT, AFTER_SRCNAT, CONTAINERS, RouteRules, clients_set};
use crate::tables::rule::{self, End, INPUT_DEVICE, Ip, OUTPUT_DEVICE, RETURN, State, Tuple, goto};
use crate::tables::{Chain, ChainKind, Counter, Hook, Purpose, Set, Table, Tables};

/// The names of the counters for each position of a route
static NAMES: LazyLock<Vec<[String; 3]>> = LazyLock::new(|| {
    let names = |position| ["attempts", "first-attempts", "replies"].map(|stem| format!("{stem}-{position}"));
    (0..ADVERTISED_ROUTES_LIMIT).map(names).collect()
});

/// Reads the counters of the route at a position of [`RouteRules::served`]
pub fn traffic(tables: &Tables, position: usize) -> RouteTraffic {
    let read = |name: &'static String| Counter::new(name).packets(Purpose::Routes, tables.device());
    let counts = NAMES.get(position).map(|names| names.each_ref().map(read));
    let [attempts, first_attempts, replies] = counts.unwrap_or_default();
    RouteTraffic {
        attempts,
        first_attempts,
        replies,
    }
}

pub(super) fn add(table: &mut Table, rules: &RouteRules, device: &IfName) {
    if rules.served.is_empty() {
        return;
    }
    let server = |ip: Ip| ip.of_connection(Tuple::Reply, End::Source);
    let among_containers = Ip::ALL.map(|ip| vec![server(ip).is_in(&ip.set_name(CONTAINERS)), RETURN]);
    // The router's own servers prove nothing about its forwarding.
    let mut attempts = vec![vec![End::Destination.is_local(), RETURN]];
    let mut replies = vec![vec![rule::has_no_input_device(), RETURN]];
    attempts.extend(among_containers.clone());
    replies.extend(among_containers);
    for (position, (route, names)) in rules.served.iter().zip(&*NAMES).enumerate() {
        let ip = Ip::of(route.spec.prefix.ip());
        let client = ip.of_connection(Tuple::Original, End::Source);
        let of_route = [
            server(ip).is_inside(route.spec.prefix),
            client.is_in(&clients_set(position)),
        ];
        let counters = names.each_ref().map(|name| Counter::new(name));
        let [count_attempt, count_first_attempt, count_reply] = counters.each_ref().map(rule::count);
        attempts.push([&of_route[..], &[rule::is_unconfirmed(), count_first_attempt]].concat());
        attempts.push([&of_route[..], &[count_attempt, RETURN]].concat());
        replies.push([&of_route[..], &[count_reply, RETURN]].concat());
        table.counters.extend(counters);
    }
    let mut arriving = Vec::new();
    for ip in Ip::ALL {
        // An attempt that a policy denies is no fault, so those of these containers count only as they leave.
        let judged = ip.set_name("judged");
        table
            .sets
            .insert(judged.clone(), Set::networks(ip, &rules.judged));
        arriving.push(vec![
            rule::is_syn(),
            INPUT_DEVICE.is(device),
            ip.source().is_not_in(&judged),
            goto("attempts"),
        ]);
    }
    let leaving = vec![
        vec![
            rule::is_reply(),
            OUTPUT_DEVICE.is(device),
            // An error of ICMP is related, and may come from any router on the way.
            rule::has_state(&[State::Established]),
            goto("replies"),
        ],
        vec![rule::is_syn(), OUTPUT_DEVICE.is_not(device), goto("attempts")],
    ];
    let chains = [
        ("attempts", Chain::regular(attempts)),
        ("replies", Chain::regular(replies)),
        (
            "arriving",
            Chain::base(ChainKind::Filter, Hook::Prerouting, AFTER_DSTNAT, arriving),
        ),
        (
            "leaving",
            Chain::base(ChainKind::Filter, Hook::Postrouting, AFTER_SRCNAT, leaving),
        ),
    ];
    table
        .chains
        .extend(chains.map(|(name, chain)| (name.to_owned(), chain)));
}
