//! The table inside a container that judges its interfaces outside this network.
//!
//! There it sees Docker's bridges, published ports and macvlan alike, and changes nothing for the neighbors of the
//! container. All functions block, and act in the calling thread's network namespace.

use std::io;
use std::net::Ipv4Addr;

use api::{Attempt, PortProtocol};
use model::IfName;
use policy::{Direction, Outside};

use super::allowing::{View, allowing};
use crate::tables::rule::{
    ACCEPT, DROP, Field, INPUT_DEVICE, OUTPUT_DEVICE, Rule, State, Statement, goto, has_state, is_ipv6,
    is_reply,
};
use crate::tables::{Chain, ChainKind, GuestTable, Hook, Set, Table, TableError};

const NAME: &str = "weave-policy";

/// The set of forbidden connections; a socket for a log would keep the namespace from ending
const DENIED: &str = "denied";
const DENIED_SIZE: u32 = 256;
const DENIED_SECONDS: u32 = 30;

/// Replaces the rules; `own` are the interfaces of this network, and an audit drops nothing
pub fn set(rules: &Outside, own: &[IfName], audits: bool) -> Result<(), TableError> {
    GuestTable::new(NAME).set(Some(&table(rules, own, audits)))
}

/// Removes the rules, if there are any
pub fn remove() -> Result<(), TableError> {
    GuestTable::new(NAME).set(None)
}

/// Returns a number that changes with the rules; none if there are none
pub fn fingerprint() -> io::Result<Option<u64>> {
    GuestTable::new(NAME).fingerprint()
}

/// Returns the connections that the rules have forbidden in the last half minute
pub fn denials() -> io::Result<Vec<Attempt>> {
    let attempt = |key: &Vec<u8>| {
        let (&[from, to, [protocol, ..], [high, low, ..]], []) = key.as_chunks::<4>() else {
            return None;
        };
        Some(Attempt {
            from: Ipv4Addr::from(from),
            to: Ipv4Addr::from(to),
            protocol,
            port: PortProtocol::of(protocol).map_or(0, |_has_ports| u16::from_be_bytes([high, low])),
        })
    };
    Ok(GuestTable::new(NAME)
        .keys(DENIED)?
        .iter()
        .filter_map(attempt)
        .collect())
}

fn table(rules: &Outside, own: &[IfName], audits: bool) -> Table {
    let verdict = if audits { ACCEPT } else { DROP };
    let spared: Vec<IfName> = own.iter().cloned().chain("lo".parse()).collect();
    let mut table = Table::default()
        .with_set("spared", Set::devices(&spared))
        .with_set(DENIED, Set::recent_attempts(DENIED_SIZE, DENIED_SECONDS));
    for (name, direction, allows) in [
        ("as-server", Direction::Ingress, &rules.ingress),
        ("as-client", Direction::Egress, &rules.egress),
    ] {
        let chain = allows.as_ref().map_or_else(Vec::new, |allows| {
            let mut chain = allowing(&mut table, allows, (direction, View::Conntrack), &[ACCEPT]);
            chain.extend([vec![Statement::RecordAttempt(DENIED)], vec![verdict.clone()]]);
            chain
        });
        table.chains.insert(name.to_owned(), Chain::regular(chain));
    }
    let entry = |device: Field<IfName>, [of_request, of_reply]: [&str; 2]| -> Vec<Rule> {
        vec![
            vec![device.is_in("spared"), ACCEPT],
            vec![is_ipv6(), verdict.clone()],
            vec![has_state(&[State::Invalid, State::Untracked]), verdict.clone()],
            vec![is_reply(), goto(of_reply)],
            vec![goto(of_request)],
        ]
    };
    let input = entry(INPUT_DEVICE, ["as-server", "as-client"]);
    let output = entry(OUTPUT_DEVICE, ["as-client", "as-server"]);
    // The output device is final only after the container's own NAT, which leads its DNS queries to loopback.
    table
        .with_chain(ChainKind::Filter, Hook::Input, 0, input)
        .with_chain(ChainKind::Filter, Hook::Postrouting, 0, output)
}
