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
use std::hash::{Hash, Hasher};
use std::net::{IpAddr, Ipv4Addr};

use api::PortProtocol;
use ipnetwork::Ipv4Network;
use policy::flow::FIRST_EPHEMERAL_PORT;
use policy::{Allow, Direction, Peers, Plan, PortRange, merge_ranges};

use super::denials::GROUP;
use crate::tables::rule::{
    ACCEPT, CONNECTION_PROTOCOL, DROP, End, Field, Ip, PROTOCOL, RETURN, Rule, SERVER_PORT, State, Statement,
    TCP_FLAGS, Tuple, count, goto, has_state, is_reply,
};
use crate::tables::{Chain, ChainKind, Counter, Hook, Set, Table};

/// Priority in `postrouting` before source NAT, and in `input` after IPVS
const BEFORE_SNAT: i32 = 98;
const AFTER_IPVS: i32 = 200;

/// Limit of the reports of forbidden packets
const REPORTS: Statement = Statement::Limit {
    per_second: 200,
    burst: 500,
};

/// Flag of the first segments of a TCP connection
const SYN: u8 = 0x02;

/// Source of the fields of a connection
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum View {
    Conntrack,
    /// An invalid or untracked packet counts as the first one
    Headers,
}

impl View {
    /// Returns the address of the end that the rules of this direction protect
    fn own(self, direction: Direction) -> Field<IpAddr> {
        match (self, direction) {
            (Self::Conntrack, Direction::Egress) => Ip::V4.of_connection(Tuple::Original, End::Source),
            (Self::Conntrack, Direction::Ingress) => Ip::V4.of_connection(Tuple::Reply, End::Source),
            (Self::Headers, Direction::Egress) => Ip::V4.source(),
            (Self::Headers, Direction::Ingress) => Ip::V4.destination(),
        }
    }

    fn peer(self, direction: Direction) -> Field<IpAddr> {
        self.own(match direction {
            Direction::Ingress => Direction::Egress,
            Direction::Egress => Direction::Ingress,
        })
    }

    /// Returns the protocol, and the port of the server
    fn service(self, protocol: PortProtocol) -> (Field<u8>, Field<u16>) {
        match self {
            Self::Conntrack => (CONNECTION_PROTOCOL, SERVER_PORT),
            Self::Headers => (PROTOCOL, End::Destination.port(protocol)),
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
    .with_set("itself", Set::address_pairs(Ip::V4, &addresses));
    table.chains.insert("deny".to_owned(), deny(plan, denied));
    let mut entry = |direction| {
        let [tracked, other] =
            [View::Conntrack, View::Headers].map(|view| add_map(&mut table, plan, direction, view));
        [vec![tracked], vec![is_untracked(), other]]
    };
    let (egress, ingress) = (entry(Direction::Egress), entry(Direction::Ingress));
    let unseen = unseen_servers().into_iter().filter(|_rule| !plan.audits);
    let input = [unconcerned(&isolated, [Ip::V4.source()])]
        .into_iter()
        .chain(egress.clone());
    let postrouting = [unconcerned(&isolated, [Ip::V4.source(), Ip::V4.destination()])].into_iter();
    let postrouting = postrouting.chain(unseen).chain(egress).chain(ingress);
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

/// Returns rules that keep a connection which is older than conntrack from entering it with the server as its client
fn unseen_servers() -> [Rule; 2] {
    [Ip::V4.source(), Ip::V4.destination()].map(|address| {
        vec![
            is_new(),
            TCP_FLAGS.has_no_bit_of(&SYN),
            End::Source
                .port(PortProtocol::Tcp)
                .is_at_most(&(FIRST_EPHEMERAL_PORT - 1)),
            End::Destination
                .port(PortProtocol::Tcp)
                .is_at_least(&FIRST_EPHEMERAL_PORT),
            address.is_in("isolated"),
            DROP,
        ]
    })
}

fn deny(plan: &Plan, denied: &Counter) -> Chain {
    let report = [REPORTS, Statement::Log { group: GROUP }];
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
    view.own(direction).selects_chain(&name)
}

fn add_rules(table: &mut Table, allows: &[Allow], direction: Direction, view: View) -> String {
    let mut rules = Vec::new();
    for allow in allows {
        let mut peer = |peers| Some(is_among(table, view.peer(direction), peers));
        let peers = allow
            .peers
            .as_ref()
            .map_or_else(|| vec![None], |all| all.iter().map(&mut peer).collect());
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
        view.own(direction)
            .with_other_is_in(view.peer(direction), "itself"),
        RETURN,
    ]);
    if direction == Direction::Ingress {
        rules.push(vec![End::Source.is_local(), RETURN]);
    }
    rules.push(vec![goto("deny")]);
    // It is named after its rules, so that other chains can change without it.
    let name = format!("{direction:?}-{}", digest(&rules)).to_lowercase();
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
    let (has_protocol, port) = view.service(protocol);
    let mut rule = vec![has_protocol.is(&(protocol as u8))];
    match ranges[..] {
        [] => return None,
        [(0, u16::MAX)] => {}
        [(first, last)] => rule.push(port.is_between(&first, &last)),
        // nft cannot read its own listing of such a set without a name.
        [_, _, ..] => {
            let name = format!("ports-{}", digest(&ranges));
            rule.push(port.is_in(&name));
            table.sets.insert(name, Set::port_ranges(&ranges));
        }
    }
    Some(rule)
}

/// Returns the test of an address for these peers, and adds its set to the table
fn is_among(table: &mut Table, address: Field<IpAddr>, peers: &Peers) -> Statement {
    let (name, set) = match peers {
        Peers::Ranges(ranges) => {
            if let [(first, last)] = ranges[..] {
                return address.is_between(&first.into(), &last.into());
            }
            let ends = ranges.iter().map(|&(first, last)| (first.into(), last.into()));
            (
                format!("blocks-{}", digest(ranges)),
                Set::address_ranges(Ip::V4, ends),
            )
        }
        Peers::Set(members) => (format!("peers-{}", members.name), Set::shared(&members.addresses)),
    };
    let test = address.is_in(&name);
    table.sets.insert(name, set);
    test
}

/// Returns a name for the content of a chain or a set; users choose that content, so it must not collide
fn digest(content: &impl Hash) -> String {
    let mut digest = Digest(blake3::Hasher::new());
    content.hash(&mut digest);
    digest.0.finalize().to_hex()[..20].to_owned()
}

struct Digest(blake3::Hasher);

impl Hasher for Digest {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn finish(&self) -> u64 {
        let [a, b, c, d, e, f, g, h, ..] = *self.0.finalize().as_bytes();
        u64::from_le_bytes([a, b, c, d, e, f, g, h])
    }
}
