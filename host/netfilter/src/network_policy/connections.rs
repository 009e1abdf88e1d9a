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

use api::PortProtocol;
use nftables::expr::{CTDir, FibFlag, MetaKey};
use nftables::schema::SetType;
use nftables::stmt::{Limit, Log, Operator};
use nftables::types::{NfChainType, NfHook};
use policy::flow::FIRST_EPHEMERAL_PORT;
use policy::{Allow, Direction, Peers, Plan, PortRange, merge_ranges};

use super::denials::GROUP;
use crate::tables::rule::{
    ACCEPT, DROP, Expression, Ip, RETURN, Rule, Statement, compare, concat, count, ct, ct_tuple, fib_type,
    field, goto, is, is_not, masked, meta, number, range, set, text, vmap,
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

    /// Returns the protocol, and the port of the server
    fn service(self, protocol: PortProtocol) -> (Expression, Expression) {
        match self {
            Self::Conntrack => (ct("protocol"), ct_tuple(CTDir::Reply, "proto-src")),
            Self::Headers => (meta(MetaKey::L4proto), field(protocol.id(), "dport")),
        }
    }
}

pub(super) fn table(plan: &Plan, denied: &Counter) -> Table {
    let isolated = plan.guards.values().filter(|guard| guard.is_isolated());
    let isolated: BTreeSet<Ipv4Addr> = isolated.flat_map(|it| &it.addresses).copied().collect();
    let addresses = isolated.iter().copied().map(IpAddr::V4).collect();
    let mut table = Table {
        counters: vec![denied.clone()],
        only_reports: plan.audits,
        ..Table::default()
    }
    .with_set("isolated", Set::addresses(Ip::V4, &addresses))
    .with_set("itself", Set::address_pairs(&addresses));
    table.chains.insert("deny".to_owned(), deny(plan, denied));
    let mut entry = |direction| {
        let [tracked, other] =
            [View::Conntrack, View::Headers].map(|view| add_map(&mut table, plan, direction, view));
        [vec![tracked], vec![is_untracked(), other]]
    };
    let (egress, ingress) = (entry(Direction::Egress), entry(Direction::Ingress));
    let unseen = unseen_servers().into_iter().filter(|_rule| !plan.audits);
    let input = [unconcerned(&isolated, [Ip::V4.saddr()])]
        .into_iter()
        .chain(egress.clone());
    let postrouting = [unconcerned(&isolated, [Ip::V4.saddr(), Ip::V4.daddr()])].into_iter();
    let postrouting = postrouting.chain(unseen).chain(egress).chain(ingress);
    table
        .with_chain(
            NfChainType::Filter,
            NfHook::Input,
            AFTER_IPVS,
            Vec::from_iter(input),
        )
        .with_chain(
            NfChainType::Filter,
            NfHook::Postrouting,
            BEFORE_SNAT,
            Vec::from_iter(postrouting),
        )
}

/// Returns a rule that spares the packets of tunnels all lookups: they are untracked, and have other addresses
///
/// Frames that the accelerator carries meet no other rule of policies.
fn unconcerned(isolated: &BTreeSet<Ipv4Addr>, ends: impl IntoIterator<Item = Expression>) -> Rule {
    let [first, last] = [isolated.first(), isolated.last()].map(|it| it.map_or(0, |it| it.to_bits()));
    let mask = !u32::MAX.unbounded_shr((first ^ last).leading_zeros());
    let [network, mask] = [first & mask, mask].map(|bits| text(Ipv4Addr::from_bits(bits)));
    let outside = ends
        .into_iter()
        .map(|end| is_not(masked(end, mask.clone()), network.clone()));
    let untracked = compare(ct("state"), Operator::IN, text("untracked"));
    [untracked].into_iter().chain(outside).chain([ACCEPT]).collect()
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
    [Ip::V4.saddr(), Ip::V4.daddr()].map(|address| {
        vec![
            is_new(),
            is(meta(MetaKey::L4proto), number(PortProtocol::Tcp as u8)),
            is(masked(field("tcp", "flags"), text("syn")), number(0_u8)),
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
        let mut peer = |peers| Some(is(view.peer(direction), addresses(table, peers)));
        let peers = allow
            .peers
            .as_ref()
            .map_or(vec![None], |all| all.iter().map(&mut peer).collect());
        let services = allow.ports.as_ref().map_or_else(
            || vec![vec![]],
            |ports| {
                let tests = PortProtocol::ALL.map(|protocol| has_port(table, view, protocol, ports));
                tests.into_iter().flatten().collect()
            },
        );
        for service in services {
            rules.extend(
                peers
                    .iter()
                    .map(|peer| [&service, peer.as_slice(), &[RETURN]].concat()),
            );
        }
    }
    // A container reaches itself through a Service, and its host reaches it for health checks.
    rules.push(vec![
        is(concat([view.own(direction), view.peer(direction)]), set("itself")),
        RETURN,
    ]);
    if direction == Direction::Ingress {
        rules.push(vec![is(fib_type(FibFlag::Saddr), text("local")), RETURN]);
    }
    rules.push(vec![goto("deny")]);
    // It is named after its rules, so that other chains can change without it.
    let name = format!("{direction:?}-{}", digest(serde_json::to_vec(&rules))).to_lowercase();
    table.chains.insert(name.clone(), Chain::regular(rules));
    name
}

/// Matches those of the ports that have this protocol, if there are any
fn has_port(table: &mut Table, view: View, protocol: PortProtocol, ports: &[PortRange]) -> Option<Rule> {
    let ports = ports.iter().filter(|it| it.protocol == protocol);
    let mut ranges = Vec::from_iter(ports.map(|it| (u32::from(it.first), u32::from(it.last) + 1)));
    merge_ranges(&mut ranges);
    let ranges = Vec::from_iter(
        ranges
            .iter()
            .map(|(start, end)| (*start as u16, (end - 1) as u16)),
    );
    let ports = match ranges[..] {
        [] => return None,
        [(0, u16::MAX)] => None,
        [(first, last)] => Some(range(number(first), number(last))),
        // nft cannot read its own listing of such a set without a name.
        [_, _, ..] => {
            let name = format!("ports-{}", digest(serde_json::to_vec(&ranges)));
            table
                .sets
                .insert(name.clone(), Set::ranges(SetType::InetService, &ranges, number));
            Some(set(&name))
        }
    };
    let (has, port) = view.service(protocol);
    let tests = [
        Some(is(has, number(protocol as u8))),
        ports.map(|ports| is(port, ports)),
    ];
    Some(tests.into_iter().flatten().collect())
}

fn digest(json: serde_json::Result<Vec<u8>>) -> String {
    blake3::hash(&json.unwrap_or_default()).to_hex()[..20].to_owned()
}

fn addresses(table: &mut Table, peers: &Peers) -> Expression {
    match peers {
        Peers::Ranges(ranges) if ranges.len() == 1 => range(text(ranges[0].0), text(ranges[0].1)),
        Peers::Ranges(ranges) => {
            let name = format!("blocks-{}", digest(serde_json::to_vec(ranges)));
            table
                .sets
                .insert(name.clone(), Set::ranges(SetType::Ipv4Addr, ranges, text));
            set(&name)
        }
        Peers::Set(members) => {
            let name = format!("peers-{}", members.name);
            table.sets.insert(name.clone(), Set::shared(&members.addresses));
            set(&name)
        }
    }
}
