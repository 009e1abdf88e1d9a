//! The rules by which replies to outside clients leave as if there were no advertised route.
//!
//! A reply that has a container's address on the network as its source gets a bit in its mark, which the rules of
//! policy routing pass by. A datagram from a socket without an address gets the one that its client has called.

use std::time::Duration;

use endpoints::wanted::{PublishedPorts, ReplyRules};
use link::PolicyRule;
use model::IfName;

use super::{AFTER_DSTNAT, CONTAINERS};
use crate::tables::rule::{self, End, INPUT_DEVICE, Ip, SOURCE_MAC, Source, State, Statement, Tuple};
use crate::tables::{Chain, ChainKind, GuestTable, GuestTables, Hook, Set, Table};

const NAME: &str = "weave-replies";

const BEFORE_CONNTRACK: i32 = -250;
const AFTER_CONNTRACK: i32 = -140;
const AFTER_FILTERS: i32 = 110;

/// Maximum number of clients of a container's UDP ports, and the time for which conntrack on the host knows one
const MAX_EXCHANGES: u32 = 65_536;
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the table of a container that has the routes itself
pub fn tables(rules: &ReplyRules) -> GuestTables {
    let mut table = Table::default().with_set("devices", Set::devices(&rules.devices));
    let mut received = Vec::new();
    let mut sent = Vec::new();
    for ip in Ip::ALL {
        if !rules.sources.iter().any(|source| Ip::of(*source) == ip) {
            continue;
        }
        let clients = ip.set_name("clients");
        let sources = ip.set_name("sources");
        let exchanges = ip.either("exchanges4", "exchanges6");
        table = table
            .with_set(&clients, Set::networks(ip, &rules.clients))
            .with_set(&sources, Set::addresses(ip, &rules.sources))
            .with_set(exchanges, Set::exchanges(ip, MAX_EXCHANGES, EXCHANGE_TIMEOUT));
        received.push(vec![
            rule::PROTOCOL.is(&(libc::IPPROTO_UDP as u8)),
            INPUT_DEVICE.is_not_in("devices"),
            ip.source().is_in(&clients),
            // No reply can come from a broadcast address, and none to the container itself takes a route.
            End::Destination.is_local(),
            End::Source.is_not_local(),
            Statement::RecordExchange(End::Source, ip, exchanges),
        ]);
        sent.push(vec![
            rule::PROTOCOL.is(&(libc::IPPROTO_UDP as u8)),
            ip.source().is_in(&sources),
            Statement::RestoreSource(ip, exchanges),
            Statement::RecordExchange(End::Destination, ip, exchanges),
        ]);
    }
    // Only a container with its host as the gateway pays for conntrack.
    if let Some(gateway) = &rules.gateway {
        received.push(vec![
            rule::has_state(&[State::New]),
            SOURCE_MAC.is(gateway),
            change_bit(Source::ConnectionMark, true),
        ]);
        let mark = vec![
            rule::has_mark_bit(Source::ConnectionMark, PolicyRule::REPLY_BIT),
            change_bit(Source::Mark, true),
        ];
        let chain = Chain::base(ChainKind::Route, Hook::Output, AFTER_CONNTRACK, vec![mark]);
        table.chains.insert("to-gateway".to_owned(), chain);
    }
    let table = table
        .with_chain(ChainKind::Filter, Hook::Input, AFTER_FILTERS, received)
        .with_chain(ChainKind::Route, Hook::Output, BEFORE_CONNTRACK, sent);
    GuestTables(vec![(GuestTable::new(NAME), Some(table))])
}

/// Adds the rules for pods to the table of their host; other programs see the bit only during the choice of the route
pub(super) fn add_for_pods(table: &mut Table, published: &[PublishedPorts], device: &IfName) {
    let mut marking = Vec::new();
    let mut unmarking = Vec::new();
    for (number, ports) in published.iter().filter(|ports| ports.are_pods).enumerate() {
        let ip = Ip::of(ports.clients.ip());
        let inside = ip.set_name(CONTAINERS);
        let pods = format!("published-{number}");
        table
            .sets
            .insert(pods.clone(), Set::networks(ip, &ports.containers));
        let mut reply = vec![
            rule::is_reply(),
            ip.source().is_in(&pods),
            ip.destination().is_inside(ports.clients),
            ip.destination().is_not_in(&inside),
            End::Destination.is_not_local(),
        ];
        // IPVS leaves no trace in the status of a connection, but the address that its client has called does.
        let called = ip.of_connection(Tuple::Original, End::Destination);
        reply.extend(ports.keeps_sources.then(|| called.is_not_in(&inside)));
        // A strict rp_filter looks up the way back with the mark of the request, if src_valid_mark is set.
        let request = vec![
            INPUT_DEVICE.is_not(device),
            ip.source().is_inside(ports.clients),
            ip.destination().is_in(&pods),
        ];
        for tests in [reply, request] {
            let has_bit = rule::has_mark_bit(Source::Mark, PolicyRule::REPLY_BIT);
            unmarking.push([&[has_bit], &tests[..], &[change_bit(Source::Mark, false)]].concat());
            marking.push([tests, vec![change_bit(Source::Mark, true)]].concat());
        }
    }
    if !marking.is_empty() {
        let marking = Chain::base(ChainKind::Filter, Hook::Prerouting, AFTER_DSTNAT, marking);
        let unmarking = Chain::base(ChainKind::Filter, Hook::Forward, BEFORE_CONNTRACK, unmarking);
        table.chains.insert("prerouting".to_owned(), marking);
        table.chains.insert("forward".to_owned(), unmarking);
    }
}

const fn change_bit(of: Source, is_set: bool) -> Statement {
    Statement::ChangeMark {
        of,
        bits: PolicyRule::REPLY_BIT,
        is_set,
    }
}
