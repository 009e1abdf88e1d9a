//! The table that judges connections.
//!
//! Each packet is judged by the tuples of its connection, whichever way it goes. So a change of the rules also ends
//! connections, and the server is the real one: after DNAT and after IPVS, whose packets skip the hook `forward`.
//!
//! ```text
//!  input, postrouting ── client ─► chain of its rules ─┬─► return
//!  postrouting ───────── server ─► chain of its rules ─┴─► deny
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use api::PortProtocol;
use ipnetwork::Ipv4Network;
use model::IfName;
use policy::{Allow, Direction, Guard, MemberSets, Plan};

use super::allowing::{View, add_members, allowing, shape};
use super::denials::{UNSEEN, report};
use super::parts::{Parts, SharedParts};
use super::services::{self, Service};
use super::version::Version;
use crate::tables::rule::{
    ACCEPT, DROP, End, Field, Ip, OUTPUT_DEVICE, RETURN, Rule, State, Statement, TCP_FLAGS, accept_discovery,
    count, goto, has_state, is_not_translated, is_reply, jump, to_port,
};
use crate::tables::{Chain, Counter, Hook, Set, Table};

/// Priority in `postrouting` before source NAT, and in `input` after IPVS; no chain of others should have these, or
/// the ones of the copy
const BEFORE_SNAT: i32 = 94;
const AFTER_IPVS: i32 = 212;

/// The parts of the table for the isolated addresses
pub(super) type AddressParts = Parts<Ipv4Addr, (Version, Arc<Guard>)>;

const VIEWS: [View; 2] = [View::Conntrack, View::Headers];

/// Maximum number of rules that a container has for itself, instead of sharing them
const OWN_RULES: usize = 6;

/// Flag of the first segments of a TCP connection
const SYN: u8 = 0x02;

pub(super) fn table(
    plan: &Plan,
    members: &MemberSets,
    version: &Version,
    device: &IfName,
    vxlan_port: Option<u16>,
    denied: &Counter,
    parts: &mut AddressParts,
) -> Table {
    let ip = version.ip();
    let mut isolated = BTreeMap::new();
    for guard in plan.guards.values().filter(|guard| guard.is_isolated()) {
        isolated.extend(
            guard
                .addresses
                .iter()
                .map(|address| (*address, (version.clone(), Arc::clone(guard)))),
        );
    }
    let bounds = [isolated.first_key_value(), isolated.last_key_value()];
    let bounds = bounds.map(|end| end.map_or(Ipv4Addr::UNSPECIFIED, |(address, _guard)| *address));
    let mut table = Table {
        parts: parts.update(isolated, |address, (_version, guard), shared| {
            part(version, *address, guard, shared)
        }),
        counters: vec![denied.clone()],
        only_reports: plan.audits,
        ..isolating(ip, &BTreeSet::new())
    };
    let rules = plan
        .guards
        .values()
        .flat_map(|guard| guard.ingress.iter().chain(&guard.egress));
    add_members(&mut table, version, members, rules.flatten());
    table.chains.insert("deny".to_owned(), deny(plan, denied));
    table.chains.insert(UNSEEN.to_owned(), unseen(plan, device));
    let ends = [ip.source(), ip.destination()];
    let of_isolated = ends.map(|end| vec![end.is_in("isolated"), goto(UNSEEN)]);
    table
        .chains
        .insert("midstream".to_owned(), Chain::regular(of_isolated.into()));
    let input = entry(&mut table, ip, "input", &[Direction::Egress]);
    let postrouting = entry(
        &mut table,
        ip,
        "postrouting",
        &[Direction::Egress, Direction::Ingress],
    );
    let arriving = vxlan_port.map(|port| spare_vxlan(port, version, bounds, [ip.source()]));
    let leaving = vxlan_port.map(|port| spare_vxlan(port, version, bounds, ends));
    table
        .with_paired_chain(Hook::Input, AFTER_IPVS, Vec::from_iter(arriving), input)
        .with_paired_chain(
            Hook::Postrouting,
            BEFORE_SNAT,
            Vec::from_iter(leaving),
            postrouting,
        )
}

/// Returns the rules of a hook that lead to those of the containers, and adds its maps and chains
fn entry(table: &mut Table, ip: Ip, hook: &str, directions: &[Direction]) -> Vec<Rule> {
    let [tracked, untracked] = VIEWS.map(|view| {
        let lookup = |&direction: &Direction| {
            let map = map_name(direction, view);
            table.sets.insert(map.clone(), Set::jumps(ip, [].into_iter()));
            vec![view.own(ip, direction).selects_chain(&map)]
        };
        Vec::from_iter(directions.iter().map(lookup))
    });
    let by_headers = format!("{hook}-by-headers");
    let first = vec![
        vec![is_untracked(), goto(&by_headers)],
        vec![is_new(), TCP_FLAGS.has_no_bit_of(&SYN), jump("midstream")],
    ];
    // conntrack leaves neighbor discovery untracked.
    let discovery = ip.either(Vec::new(), accept_discovery());
    table
        .chains
        .insert(by_headers, Chain::regular([discovery, untracked].concat()));
    [first, tracked].concat()
}

/// Returns a rule that spares VXLAN packets all lookups, if their addresses are far from those of isolated containers
///
/// Frames that the accelerator carries meet no other rule of policies.
fn spare_vxlan(
    port: u16,
    version: &Version,
    bounds: [Ipv4Addr; 2],
    ends: impl IntoIterator<Item = Field<IpAddr>>,
) -> Rule {
    let [first, last] = bounds.map(Ipv4Addr::to_bits);
    let common_bits = (first ^ last).leading_zeros() as u8;
    let covering = Ipv4Network::new(Ipv4Addr::from_bits(first), common_bits).expect("an address has 32 bits");
    let mut rule = vec![to_port(PortProtocol::Udp, port)];
    rule.extend(
        ends.into_iter()
            .map(|end| end.is_outside(version.network(covering))),
    );
    rule.push(ACCEPT);
    rule
}

fn is_untracked() -> Statement {
    has_state(&[State::Invalid, State::Untracked])
}

fn is_new() -> Statement {
    has_state(&[State::New])
}

/// Returns the chain for a segment whose start conntrack has not seen; weaved asks the sockets who the server is
///
/// Until then it is dropped, since conntrack would take its sender for the client. A packet that needs NAT cannot wait:
/// an entry that weaved adds would not have the translation.
fn unseen(plan: &Plan, device: &IfName) -> Chain {
    let mut rules = vec![report(Some(UNSEEN)).into()];
    rules.extend((!plan.audits).then(|| vec![OUTPUT_DEVICE.is(device), is_not_translated(), DROP]));
    Chain::regular(rules)
}

fn deny(plan: &Plan, denied: &Counter) -> Chain {
    let report = report(None);
    Chain::regular(match plan.audits {
        true => vec![[&[is_new(), count(denied)], &report[..]].concat(), vec![ACCEPT]],
        false => vec![
            // The headers of a reply do not name the client first.
            vec![is_reply(), count(denied), DROP],
            report.into(),
            vec![count(denied), DROP],
        ],
    })
}

/// Returns a table with the sets of some isolated addresses
fn isolating(ip: Ip, addresses: &BTreeSet<IpAddr>) -> Table {
    Table::default()
        .with_set("isolated", Set::addresses(ip, addresses))
        .with_set("itself", Set::address_pairs(ip, addresses))
}

fn map_name(direction: Direction, view: View) -> String {
    format!("{direction:?}-by-{view:?}").to_lowercase()
}

/// Returns the chains of an address, and the elements that lead to them
fn part(version: &Version, address: Ipv4Addr, guard: &Guard, parts: &mut SharedParts) -> Table {
    let ip = version.ip();
    let mut table = isolating(ip, &BTreeSet::from([version.address(address)]));
    for direction in [Direction::Egress, Direction::Ingress] {
        let Some(allows) = guard.rules(direction) else {
            continue;
        };

        for view in VIEWS {
            // It is named after its rules, so that containers share it, and other chains can change without it.
            let shared = format!("rules-{}", shape(version, allows, (direction, view)));
            let rules = parts.add(&mut table, &shared, |part| {
                add_rules(part, &shared, allows, (version, direction, view));
            });
            // A saved ruleset does not load if an element of a map has got another verdict since.
            let map = map_name(direction, view);
            let own = format!("{map}-{address}");
            let chain = match view {
                View::Conntrack => rules.shortcut_to(&shared, OWN_RULES),
                View::Headers => Chain::regular(vec![vec![goto(&shared)]]),
            };
            table.chains.insert(own.clone(), chain);
            let element = Set::jumps(ip, [(version.address(address), own)].into_iter());
            table.sets.insert(map, element);
        }
    }
    table
}

/// Adds a chain with this name; the rules of a [`Service`] get one of their own, so that their ports are tested once
fn add_rules(table: &mut Table, name: &str, allows: &[Allow], usage: (&Version, Direction, View)) {
    let (services, others) = services::split(allows);
    let last_rules = Chain::regular(last_rules(table, &others, usage));
    if services.is_empty() {
        table.chains.insert(name.to_owned(), last_rules);
        return;
    }
    let last = format!("{name}-last");
    let mut first_rules = Vec::new();
    for (number, Service { ports, peers }) in services.into_iter().enumerate() {
        let own = format!("{name}-{number}");
        first_rules.extend(allowing(table, &[ports], usage, &[goto(&own)]));
        let mut rules = allowing(table, &[peers], usage, &[RETURN]);
        rules.push(vec![goto(&last)]);
        table.chains.insert(own, Chain::regular(rules));
    }
    first_rules.push(vec![goto(&last)]);
    table.chains.insert(name.to_owned(), Chain::regular(first_rules));
    table.chains.insert(last, last_rules);
}

fn last_rules(
    table: &mut Table,
    allows: &[Allow],
    (version, direction, view): (&Version, Direction, View),
) -> Vec<Rule> {
    let ip = version.ip();
    let mut rules = allowing(table, allows, (version, direction, view), &[RETURN]);
    // A container reaches itself through a Service, and its host reaches it for health checks.
    rules.push(vec![
        view.own(ip, direction)
            .with_other_is_in(view.peer(ip, direction), "itself"),
        RETURN,
    ]);
    if direction == Direction::Ingress {
        rules.push(vec![End::Source.is_local(), RETURN]);
    }
    rules.push(vec![goto("deny")]);
    rules
}
