//! Redirection of a container's DNS queries to sockets of weaved in its own network namespace.
//!
//! A socket on port 53 would keep the container from running a name server of its own.

use std::net::Ipv4Addr;

use api::PortProtocol;

pub use crate::compat::dns;
use crate::tables::rule::{Ip, Statement, to_port};
use crate::tables::{self, Chain, ChainKind, Hook, TableError};

/// Usual priority of destination NAT
const DSTNAT: i32 = -100;
const DOMAIN_PORT: u16 = 53;

/// Sends the queries for `server` to these ports of 127.0.0.1, instead of those of an earlier call
///
/// It blocks, and acts in the calling thread's network namespace.
pub fn dns_queries(server: Ipv4Addr, udp: u16, tcp: u16) -> Result<(), TableError> {
    let rules = [(PortProtocol::Udp, udp), (PortProtocol::Tcp, tcp)].map(|(protocol, port)| {
        vec![
            Ip::V4.destination().is(&server.into()),
            to_port(protocol, DOMAIN_PORT),
            Statement::Redirect((Ipv4Addr::LOCALHOST, port).into()),
        ]
    });
    let chain = Chain::base(ChainKind::Nat, Hook::Output, DSTNAT, rules.into());
    tables::set_chain_once("weave-dns", &format!("to-{}", server.to_bits()), &chain)
}
