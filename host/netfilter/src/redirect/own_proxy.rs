//! Rules that let a container's own DNS proxy reach Docker's resolver.
//!
//! ```text
//!  program ──► weaved ──(the container's redirection)──► proxy ──► Docker
//! ```
//! weaved's query passes the container's redirection, because a proxy may have to see each lookup. If weaved took the
//! proxy's query too, the two would ask each other forever. Only that redirection knows which user it spares. So while
//! a query of weaved is with the proxy, those of unknown users go on unchanged, and the kernel notes where they end up.

use std::net::IpAddr;

use api::PortProtocol;

use super::Redirection;
use crate::tables::rule::{ACCEPT, End, Ip, PROTOCOL, Rule, SERVER_PORT, Tuple, USER, is_not_from_root};
use crate::tables::{Set, Table};

/// The users whose queries the container's rules leave to Docker
const PROXIES: &str = "proxies";
/// The users whose queries they redirect
const CLIENTS: &str = "clients";
/// Has Docker's address while a query of weaved is elsewhere
const DIVERTED: &str = "diverted";

/// Time for which a user is known
const KNOWN_SECONDS: u32 = 24 * 60 * 60;
/// Time that a proxy has to pass on its first query
const FORWARDING_SECONDS: u32 = 1;
const SET_SIZE: u32 = 1024;

/// Returns a table with the sets that the rules use
pub(super) fn sets() -> Table {
    Table::default()
        .with_set(PROXIES, Set::recent_users(SET_SIZE, KNOWN_SECONDS))
        .with_set(CLIENTS, Set::recent_users(SET_SIZE, KNOWN_SECONDS))
        .with_set(DIVERTED, Set::recent(Ip::V4, SET_SIZE, FORWARDING_SECONDS))
}

/// Returns the rules that fill the sets, for packets after all NAT; weaved's queries come from `own_source`
pub(super) fn notice(to: Redirection, own_source: IpAddr) -> [Rule; 4] {
    let docker = to.server.into();
    let source = Ip::V4.source();
    let destination = Ip::V4.destination();
    let meant_server = Ip::V4.of_connection(Tuple::Original, End::Destination);
    let is_diverted = [
        meant_server.is(&docker),
        source.is_not(&docker),
        destination.is_not(&docker),
    ];
    let query_of_weaved = [source.is(&own_source), meant_server.record_in(DIVERTED)];
    let query_of_client = [source.is_not(&own_source), USER.record_in(CLIENTS)];
    let query_of_proxy = vec![
        destination.is_in(DIVERTED),
        SERVER_PORT.is_not(&to.udp),
        SERVER_PORT.is_not(&to.tcp),
        USER.record_in(PROXIES),
    ];
    let reply_to_weaved = vec![
        destination.is(&own_source),
        // TCP acknowledges a query before the proxy has passed it on.
        PROTOCOL.is(&(PortProtocol::Udp as u8)),
        source.forget_in(DIVERTED),
    ];
    [
        [&is_diverted[..], &query_of_weaved].concat(),
        [&is_diverted[..], &query_of_client].concat(),
        query_of_proxy,
        reply_to_weaved,
    ]
}

/// Returns the rules that accept what may be the proxy's, among the packets to Docker's address
pub(super) fn pass_its_queries() -> [Rule; 2] {
    // weaved runs as root, so a redirection that takes its query does not spare that user.
    [USER.is_in(PROXIES), Ip::V4.destination().is_in(DIVERTED)]
        .map(|reason| vec![reason, is_not_from_root(), USER.is_not_in(CLIENTS), ACCEPT])
}
