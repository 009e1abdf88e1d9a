//! The table that judges connections.
//!
//! Each packet is judged by the tuples of its connection, whichever way it goes. So a change of the rules also ends
//! connections, and the server is the real one: after DNAT and after IPVS, whose packets skip the hook `forward`.
//!
//! ```text
//!  input, postrouting ── client ─► chain of its rules ─┬─► return
//!  postrouting ───────── server ─► chain of its rules ─┴─► deny
//! ```

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use ipnetwork::Ipv4Network;
use model::IfName;
use policy::{Allow, Direction, Plan};

use super::allowing::{View, add_members, allowing, shape};
use super::denials::{UNSEEN, report};
use super::parts::Parts;
use crate::tables::rule::{
    ACCEPT, DROP, End, Field, Ip, OUTPUT_DEVICE, RETURN, Rule, State, Statement, TCP_FLAGS, count, goto,
    has_state, is_not_translated, is_reply, jump,
};
use crate::tables::{Chain, ChainKind, Counter, Hook, Set, Table};

/// Priority in `postrouting` before source NAT, and in `input` after IPVS
const BEFORE_SNAT: i32 = 98;
const AFTER_IPVS: i32 = 200;

/// Flag of the first segments of a TCP connection
const SYN: u8 = 0x02;

pub(super) fn table(plan: &Plan, device: &IfName, denied: &Counter, parts: &mut Parts) -> Table {
    parts.begin();
    let isolated = plan.guards.values().filter(|guard| guard.is_isolated());
    let isolated: BTreeSet<Ipv4Addr> = isolated.flat_map(|it| &it.addresses).copied().collect();
    let addresses = isolated.iter().copied().map(IpAddr::V4).collect();
    let mut table = Table {
        counters: vec![denied.clone()],
        only_reports: plan.audits,
        ..Table::default()
    }
    .with_set("isolated", Set::addresses(Ip::V4, &addresses))
    .with_set("itself", Set::address_pairs(Ip::V4, &addresses));
    table.chains.insert("deny".to_owned(), deny(plan, denied));
    let mut entry = |direction| {
        let [tracked, other] =
            [View::Conntrack, View::Headers].map(|view| add_map(&mut table, parts, plan, (direction, view)));
        [vec![tracked], vec![is_untracked(), other]]
    };
    let (egress, ingress) = (entry(Direction::Egress), entry(Direction::Ingress));
    table.chains.insert(UNSEEN.to_owned(), unseen(plan, device));
    let midstream = || [vec![is_new(), TCP_FLAGS.has_no_bit_of(&SYN), jump("midstream")]];
    let of_isolated =
        [Ip::V4.source(), Ip::V4.destination()].map(|end| vec![end.is_in("isolated"), goto(UNSEEN)]);
    table
        .chains
        .insert("midstream".to_owned(), Chain::regular(of_isolated.into()));
    let input = [unconcerned(&isolated, [Ip::V4.source()])]
        .into_iter()
        .chain(midstream())
        .chain(egress.clone());
    let postrouting = [unconcerned(&isolated, [Ip::V4.source(), Ip::V4.destination()])].into_iter();
    let postrouting = postrouting.chain(midstream()).chain(egress).chain(ingress);
    table
        .with_chain(ChainKind::Filter, Hook::Input, AFTER_IPVS, Vec::from_iter(input))
        .with_chain(
            ChainKind::Filter,
            Hook::Postrouting,
            BEFORE_SNAT,
            Vec::from_iter(postrouting),
        )
}

/// Returns a rule that spares the packets of tunnels all lookups: they are untracked, and have other addresses
///
/// Frames that the accelerator carries meet no other rule of policies.
fn unconcerned(isolated: &BTreeSet<Ipv4Addr>, ends: impl IntoIterator<Item = Field<IpAddr>>) -> Rule {
    let [first, last] = [isolated.first(), isolated.last()].map(|it| it.map_or(0, |it| it.to_bits()));
    let common_bits = (first ^ last).leading_zeros() as u8;
    let covering = Ipv4Network::new(Ipv4Addr::from_bits(first), common_bits).expect("an address has 32 bits");
    let mut rule = vec![has_state(&[State::Untracked])];
    rule.extend(ends.into_iter().map(|end| end.is_outside(covering.into())));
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

/// Adds the chains of all guards for a direction; returns the statement that leads to them
fn add_map(
    table: &mut Table,
    parts: &mut Parts,
    plan: &Plan,
    (direction, view): (Direction, View),
) -> Statement {
    let map = format!("{direction:?}-by-{view:?}").to_lowercase();
    let mut jumps: Vec<(IpAddr, String)> = Vec::new();
    for guard in plan.guards.values() {
        let Some(allows) = guard.rules(direction) else {
            continue;
        };
        // It is named after its rules, so that containers share it, and other chains can change without it.
        let shared = format!("rules-{}", shape(allows, (direction, view)));
        parts.add(table, &shared, |part| {
            let chain = Chain::regular(rules(part, allows, direction, view));
            part.chains.insert(shared.clone(), chain);
        });
        if view == View::Conntrack {
            add_members(table, allows);
        }
        // A saved ruleset does not load if an element of a map has got another verdict since.
        for address in &guard.addresses {
            let own = format!("{map}-{address}");
            table
                .chains
                .insert(own.clone(), Chain::regular(vec![vec![goto(&shared)]]));
            jumps.push(((*address).into(), own));
        }
    }
    table
        .sets
        .insert(map.clone(), Set::jumps(Ip::V4, jumps.into_iter()));
    view.own(direction).selects_chain(&map)
}

fn rules(table: &mut Table, allows: &[Allow], direction: Direction, view: View) -> Vec<Rule> {
    let mut rules = allowing(table, allows, (direction, view), &[RETURN]);
    // A container reaches itself through a Service, and its host reaches it for health checks.
    rules.push(vec![
        view.own(direction)
            .with_other_is_in(view.peer(direction), "itself"),
        RETURN,
    ]);
    if direction == Direction::Ingress {
        rules.push(vec![End::Source.is_local(), RETURN]);
    }
    rules.push(vec![goto("deny")]);
    rules
}
