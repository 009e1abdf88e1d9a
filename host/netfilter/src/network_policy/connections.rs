//! The table that judges connections.
//!
//! Each packet is judged by the tuples of its connection, whichever way it goes. So a change of the rules also ends
//! connections, and the server is the real one: after DNAT and after IPVS, whose packets skip the hook `forward`.
//!
//! ```text
//!  input, egress ── client ─► chain of its rules ─┬─► accept
//!  ingress ──────── server ─► chain of its rules ─┴─► deny
//! ```

use std::collections::BTreeSet;
use std::net::IpAddr;

use api::PortProtocol;
use nftables::expr::{BinaryOperation, CTDir, FibFlag, MetaKey};
use nftables::stmt::{Limit, Log, Operator};
use nftables::types::{NfChainType, NfHook};
use policy::flow::FIRST_EPHEMERAL_PORT;
use policy::{Allow, Direction, Peers, Plan, PortRange};

use super::denials::GROUP;
use crate::tables::rule::{
    ACCEPT, DROP, Expression, Ip, Rule, Statement, compare, concat, count, ct, ct_tuple, fib_type, field,
    goto, is, jump, meta, number, range, set, text, vmap,
};
use crate::tables::{Chain, Counter, Set, Table};

/// Priority in `postrouting` before source NAT, and in `input` after IPVS
const BEFORE_SNAT: i32 = 98;
const AFTER_IPVS: i32 = 200;

/// Reports of forbidden packets in a second, and their burst
const REPORTS: (u32, u32) = (200, 500);

/// Source of the fields of a connection
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum View {
    Conntrack,
    /// An invalid or untracked packet counts as the first one
    Headers,
}

impl View {
    /// Returns the address of the end that the rules of this direction protect
    fn own(self, direction: Direction) -> Expression {
        match (self, direction) {
            (Self::Conntrack, Direction::Egress) => ct_tuple(CTDir::Original, "ip saddr"),
            (Self::Conntrack, Direction::Ingress) => ct_tuple(CTDir::Reply, "ip saddr"),
            (Self::Headers, Direction::Egress) => Ip::V4.saddr(),
            (Self::Headers, Direction::Ingress) => Ip::V4.daddr(),
        }
    }

    fn peer(self, direction: Direction) -> Expression {
        self.own(match direction {
            Direction::Ingress => Direction::Egress,
            Direction::Egress => Direction::Ingress,
        })
    }

    /// Matches one range: nft cannot read its own listing of a set of conntrack's ports
    fn has_port(self, ports: PortRange) -> Rule {
        let (protocol, port) = match self {
            Self::Conntrack => (ct("protocol"), ct_tuple(CTDir::Reply, "proto-src")),
            Self::Headers => (meta(MetaKey::L4proto), field(ports.protocol.id(), "dport")),
        };
        let mut rule = vec![is(protocol, number(ports.protocol as u8))];
        if (ports.first, ports.last) != (0, u16::MAX) {
            rule.push(is(port, range(number(ports.first), number(ports.last))));
        }
        rule
    }
}

pub(super) fn table(plan: &Plan, denied: &Counter) -> Table {
    let isolated = plan.guards.values().filter(|guard| guard.is_isolated());
    let isolated: BTreeSet<IpAddr> = isolated
        .flat_map(|it| &it.addresses)
        .map(|it| (*it).into())
        .collect();
    let mut table = Table {
        counters: vec![denied.clone()],
        only_reports: plan.audits,
        ..Table::default()
    }
    .with_set("isolated", Set::addresses(Ip::V4, &isolated))
    .with_set("itself", Set::address_pairs(&isolated));
    table.chains.insert("deny".to_owned(), deny(plan, denied));
    let mut entry = |direction| {
        let [tracked, other] =
            [View::Conntrack, View::Headers].map(|view| add_map(&mut table, plan, direction, view));
        [vec![tracked], vec![is_untracked(), other]]
    };
    let (egress, ingress) = (entry(Direction::Egress), entry(Direction::Ingress));
    let first = if plan.audits {
        Vec::new()
    } else {
        unseen_servers().into()
    };
    let bases = [
        ("input", NfHook::Input, AFTER_IPVS, egress.to_vec()),
        (
            "egress",
            NfHook::Postrouting,
            BEFORE_SNAT,
            [first, egress.into()].concat(),
        ),
        ("ingress", NfHook::Postrouting, BEFORE_SNAT + 1, ingress.into()),
    ];
    for (name, hook, priority, rules) in bases {
        table.chains.insert(
            name.to_owned(),
            Chain::base(NfChainType::Filter, hook, priority, rules),
        );
    }
    table
}

fn is_untracked() -> Statement {
    compare(
        ct("state"),
        Operator::IN,
        Expression::List(vec![text("invalid"), text("untracked")]),
    )
}

fn is_new() -> Statement {
    compare(ct("state"), Operator::IN, text("new"))
}

/// Returns rules that keep a connection which is older than conntrack from entering it with the server as its client
fn unseen_servers() -> [Rule; 2] {
    let syn = BinaryOperation::AND(field("tcp", "flags"), text("syn"));
    [Ip::V4.saddr(), Ip::V4.daddr()].map(|address| {
        vec![
            is_new(),
            is(meta(MetaKey::L4proto), number(PortProtocol::Tcp as u8)),
            is(Expression::BinaryOperation(syn.clone().into()), number(0_u8)),
            // The crate nftables writes its operator LT as `>`.
            compare(
                field("tcp", "sport"),
                Operator::LEQ,
                number(FIRST_EPHEMERAL_PORT - 1),
            ),
            compare(field("tcp", "dport"), Operator::GEQ, number(FIRST_EPHEMERAL_PORT)),
            is(address, set("isolated")),
            DROP,
        ]
    })
}

fn deny(plan: &Plan, denied: &Counter) -> Chain {
    let limit = Statement::Limit(Limit {
        rate: REPORTS.0,
        rate_unit: None,
        per: Some("second".into()),
        burst: Some(REPORTS.1),
        burst_unit: None,
        inv: None,
    });
    let report = [limit, Statement::Log(Some(Log::new(Some(GROUP.into()))))];
    Chain::regular(match plan.audits {
        true => vec![[&[is_new(), count(denied)], &report[..]].concat(), vec![ACCEPT]],
        false => vec![
            // The headers of a reply do not name the client first.
            vec![is(ct("direction"), text("reply")), count(denied), DROP],
            report.into(),
            vec![count(denied), DROP],
        ],
    })
}

/// Adds the chains of all guards for a direction; returns the statement that leads to them
fn add_map(table: &mut Table, plan: &Plan, direction: Direction, view: View) -> Statement {
    let mut jumps: Vec<(IpAddr, String)> = Vec::new();
    let mut made: Vec<(&[Allow], String)> = Vec::new();
    for guard in plan.guards.values() {
        let Some(rules) = guard.rules(direction) else {
            continue;
        };
        let name = made
            .iter()
            .find(|(same, _name)| *same == rules)
            .map(|(_, name)| name.clone());
        let name = name.unwrap_or_else(|| {
            let name = add_rules(table, rules, direction, view);
            made.push((rules, name.clone()));
            name
        });
        jumps.extend(
            guard
                .addresses
                .iter()
                .map(|address| ((*address).into(), name.clone())),
        );
    }
    let name = format!("{direction:?}-by-{view:?}").to_lowercase();
    table
        .sets
        .insert(name.clone(), Set::jumps(Ip::V4, jumps.into_iter()));
    vmap(view.own(direction), &name)
}

fn add_rules(table: &mut Table, allows: &[Allow], direction: Direction, view: View) -> String {
    let mut rules = Vec::new();
    for allow in allows {
        let mut peers: Vec<Rule> = match &allow.peers {
            None => vec![vec![ACCEPT]],
            Some(peers) => {
                let rule = |peers| vec![is(view.peer(direction), addresses(table, peers)), ACCEPT];
                peers.iter().map(rule).collect()
            }
        };
        let Some(ports) = &allow.ports else {
            rules.extend(peers);
            continue;
        };
        if peers.len() > 1 && ports.len() > 1 {
            peers = vec![vec![jump(add_chain(table, "peers", peers))]];
        }
        for ports in ports {
            rules.extend(
                peers
                    .iter()
                    .map(|peers| [view.has_port(*ports), peers.clone()].concat()),
            );
        }
    }
    // A container reaches itself through a Service, and its host reaches it for health checks.
    rules.push(vec![
        is(concat([view.own(direction), view.peer(direction)]), set("itself")),
        ACCEPT,
    ]);
    if direction == Direction::Ingress {
        rules.push(vec![is(fib_type(FibFlag::Saddr), text("local")), ACCEPT]);
    }
    rules.push(vec![goto("deny")]);
    add_chain(table, &format!("{direction:?}").to_lowercase(), rules)
}

/// Adds a chain that is named after its rules, so that other chains can change without it
fn add_chain(table: &mut Table, stem: &str, rules: Vec<Rule>) -> String {
    let name = format!("{stem}-{}", digest(serde_json::to_vec(&rules)));
    table.chains.insert(name.clone(), Chain::regular(rules));
    name
}

fn digest(json: serde_json::Result<Vec<u8>>) -> String {
    blake3::hash(&json.unwrap_or_default()).to_hex()[..20].to_owned()
}

fn addresses(table: &mut Table, peers: &Peers) -> Expression {
    match peers {
        Peers::Ranges(ranges) if ranges.len() == 1 => range(text(ranges[0].0), text(ranges[0].1)),
        Peers::Ranges(ranges) => {
            let name = format!("blocks-{}", digest(serde_json::to_vec(ranges)));
            table.sets.insert(name.clone(), Set::ranges(ranges));
            set(&name)
        }
        Peers::Set(members) => {
            let name = format!("peers-{}", members.name);
            table.sets.insert(name.clone(), Set::shared(&members.addresses));
            set(&name)
        }
    }
}
