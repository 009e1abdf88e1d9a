//! Redirection of a container's DNS queries to sockets of weaved in its own network namespace.
//!
//! A socket on port 53 would keep the container from running a name server of its own.

use std::net::Ipv4Addr;

use api::PortProtocol;

pub use crate::compat::dns;
use crate::tables::rule::{Ip, Statement, to_port};
use crate::tables::{self, Chain, ChainKind, GuestTable, GuestTables, Hook, Table, TableError};

/// Usual priority of destination NAT
const DSTNAT: i32 = -100;
const DOMAIN_PORT: u16 = 53;
const NAME: &str = "weave-dns";

/// The address to which a container sends its queries, and the ports of 127.0.0.1 that get them
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Redirection {
    /// The address
    pub server: Ipv4Addr,
    /// The port for UDP
    pub udp: u16,
    /// The port for TCP
    pub tcp: u16,
}

/// Returns the table with exactly these redirections
pub fn tables(redirections: &[Redirection]) -> GuestTables {
    let mut table = Table::default();
    table.chains.extend(redirections.iter().copied().map(chain));
    GuestTables(vec![(GuestTable::for_version(Ip::V4, NAME), Some(table))])
}

/// Sends the queries for `server` to these ports of 127.0.0.1, instead of those of an earlier call
///
/// It blocks, and acts in the calling thread's network namespace.
pub fn dns_queries(server: Ipv4Addr, udp: u16, tcp: u16) -> Result<(), TableError> {
    let (name, chain) = chain(Redirection { server, udp, tcp });
    tables::set_chain_once(NAME, &name, &chain)
}

fn chain(Redirection { server, udp, tcp }: Redirection) -> (String, Chain) {
    let rules = [(PortProtocol::Udp, udp), (PortProtocol::Tcp, tcp)].map(|(protocol, port)| {
        vec![
            Ip::V4.destination().is(&server.into()),
            to_port(protocol, DOMAIN_PORT),
            Statement::Redirect((Ipv4Addr::LOCALHOST, port).into()),
        ]
    });
    let chain = Chain::base(ChainKind::Nat, Hook::Output, DSTNAT, rules.into());
    (format!("to-{}", server.to_bits()), chain)
}
