//! `weavectl status connections`.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use api::{Connection, ConnectionState, UnicastRoute};
use model::PeerName;

use super::{Table, direction, units};
use crate::exit::clean;
use crate::print::Format;

/// Maximum number of rows for peers without a connection; a large network has thousands
const RELAYED: usize = 32;

/// Prints a row for each connection, then one for each peer that is reached through others; the wide form also has the
/// unique names of the peers
pub(crate) struct Connections<'a> {
    pub(crate) connections: &'a [Connection],
    pub(crate) routes: &'a [UnicastRoute],
    pub(crate) rates: Rates,
    pub(crate) format: Format,
}

/// Bytes per second in both directions together, by neighbor
pub(crate) type Rates = BTreeMap<PeerName, u64>;

impl Display for Connections<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            connections,
            routes,
            rates,
            format,
        } = self;
        let is_direct = |route: &&UnicastRoute| {
            let mut peers = connections
                .iter()
                .filter(|connection| connection.state.is_neighbor())
                .filter_map(|connection| connection.peer.as_ref());
            peers.any(|peer| peer.name == route.destination.name)
        };
        let relayed: Vec<&UnicastRoute> = routes
            .iter()
            .filter(|route| route.via.name != route.destination.name && !is_direct(route))
            .collect();
        if connections.is_empty() && relayed.is_empty() {
            return Ok(());
        }
        let mut table = Table::new([
            "PEER", "ADDRESS", "STATE", "PATH", "MTU", "RTT", "SENT", "RECEIVED", "RATE", "SINCE", "REASON",
        ]);
        for connection in *connections {
            table.row(row(connection, rates));
        }
        for route in relayed.iter().take(RELAYED) {
            let mut cells: [String; 11] = Default::default();
            cells[0] = route.destination.nickname.to_string();
            cells[2] = "relayed".to_owned();
            cells[10] = format!("no direct connection; relayed by {}", route.via.nickname);
            cells[10].extend(route.cause.map(|cause| format!(": {cause}")));
            table.row(cells);
        }
        if *format == Format::Wide {
            let direct = connections.iter().map(|connection| connection.peer.as_ref());
            let peers = direct.chain(relayed.iter().take(RELAYED).map(|route| Some(&route.destination)));
            let names = peers.map(|peer| peer.map(|peer| peer.name.to_string()).unwrap_or_default());
            table.column(std::iter::once("NAME".to_owned()).chain(names));
        }
        // Last, so that the other columns keep the places at which scripts expect them.
        let loss = |connection: &Connection| Some(units::percent(connection.loss_in_use()?.ratio()));
        let losses = connections
            .iter()
            .map(|connection| loss(connection).unwrap_or_default());
        let header = std::iter::once("LOSS".to_owned());
        table.column(header.chain(losses).chain(std::iter::repeat(String::new())));
        write!(f, "{table}")?;
        match relayed.len().checked_sub(RELAYED) {
            Some(1) => writeln!(f, "1 more peer is reached through others"),
            Some(more) if more > 0 => writeln!(f, "{more} more peers are reached through others"),
            Some(_) | None => Ok(()),
        }
    }
}

fn row(connection: &Connection, rates: &Rates) -> [String; 11] {
    let has_path = connection.state.is_neighbor();
    let path = match (connection.path, connection.encrypted) {
        _ if !has_path => String::new(),
        (None, _) => "none".to_owned(),
        (Some(path), Some(true)) => format!("{path}, encrypted"),
        (Some(path), Some(false)) => format!("{path}, unencrypted"),
        (Some(path), None) => path.to_string(),
    };
    let traffic = |bytes| {
        if has_path {
            units::bytes(bytes)
        } else {
            String::new()
        }
    };
    let rate = connection.peer.as_ref().and_then(|peer| rates.get(&peer.name));
    [
        connection
            .peer
            .as_ref()
            .map(|peer| peer.nickname.to_string())
            .unwrap_or_default(),
        format!("{} {}", direction(connection.outbound), connection.address),
        connection.state.to_string(),
        path,
        connection.mtu.map(|mtu| mtu.to_string()).unwrap_or_default(),
        connection.rtt_us.map(units::millis).unwrap_or_default(),
        traffic(connection.traffic.sent_bytes),
        traffic(connection.traffic.received_bytes),
        rate.map(|rate| format!("{}/s", units::bytes(*rate)))
            .unwrap_or_default(),
        connection
            .path_since_ms
            .map(|ms| units::duration(ms / 1000))
            .unwrap_or_default(),
        reason(connection),
    ]
}

fn reason(connection: &Connection) -> String {
    let error = connection.error.as_deref().map(clean);
    match (connection.state, connection.retry_in_ms) {
        (ConnectionState::Connecting | ConnectionState::Retrying | ConnectionState::Failed, None) => {
            error.unwrap_or_default()
        }
        (ConnectionState::Connecting | ConnectionState::Retrying | ConnectionState::Failed, Some(ms)) => {
            format!(
                "{}, next attempt in {} s",
                error.unwrap_or_default(),
                ms.div_ceil(1000)
            )
        }
        (ConnectionState::Reconnecting, Some(ms)) => format!("routes are kept for {} s", ms.div_ceil(1000)),
        (ConnectionState::Reconnecting, None) if connection.path != Some(model::PathKind::Fastdp) => {
            "the link loses most packets, but the peer is still heard".to_owned()
        }
        (ConnectionState::Reconnecting, None) => {
            let cause = error.as_deref().unwrap_or("weaved is not running there");
            format!("{cause}; its kernel keeps forwarding")
        }
        (ConnectionState::Pending | ConnectionState::Established, _) => {
            let reason = connection.reason.as_deref().map(clean).or(error);
            let on_demand = connection.on_demand.then(|| "on demand".to_owned());
            reason.into_iter().chain(on_demand).collect::<Vec<_>>().join("; ")
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn text(connections: &[Connection], routes: &[UnicastRoute]) -> String {
        let rates = Rates::from([("f6:42:b8:5c:0b:04".parse().unwrap(), 2_500_000)]);
        Connections {
            connections,
            routes,
            rates,
            format: Format::Text,
        }
        .to_string()
    }

    #[test]
    fn prints_each_state_and_relayed_peers() {
        let connections: Vec<Connection> = serde_json::from_value(json!([
            {
                "outbound": true, "address": "10.128.0.4:6783", "state": "established",
                "peer": { "name": "f6:42:b8:5c:0b:04", "nickname": "host1" },
                "path": "fastdp", "mtu": 1450, "rtt_us": 85, "path_since_ms": 7_980_000,
                "loss": {
                    "fastdp": { "sent": 50, "lost": 1, "high": false }, "sleeve": { "sent": 10, "lost": 5, "high": true },
                },
                "traffic": { "sent_bytes": 12_100_000, "received_bytes": 340 },
            },
            {
                "outbound": false, "address": "192.168.48.13:59999", "state": "established",
                "peer": { "name": "00:00:00:00:00:03", "nickname": "host3" },
                "path": "sleeve", "mtu": 1438, "rtt_us": 210, "encrypted": true, "reason": "encrypted",
            },
            {
                "outbound": true, "address": "192.168.48.11:6783", "state": "reconnecting",
                "peer": { "name": "00:00:00:00:00:04", "nickname": "host4" },
                "path": "fastdp", "mtu": 1450, "retry_in_ms": 3900,
            },
            {
                "outbound": false, "address": "192.168.48.12:35659", "state": "pending",
                "peer": { "name": "00:00:00:00:00:02", "nickname": "host2" },
            },
            {
                "outbound": true, "address": "192.168.48.99:6783", "state": "retrying",
                "error": "no route\nto host", "retry_in_ms": 12340,
            },
        ]))
        .unwrap();
        let routes: Vec<UnicastRoute> = serde_json::from_value(json!([
            {
                "destination": { "name": "f6:42:b8:5c:0b:04", "nickname": "host1" },
                "via": { "name": "00:00:00:00:00:03", "nickname": "host3" },
            },
            {
                "destination": { "name": "00:00:00:00:00:09", "nickname": "host9" },
                "via": { "name": "00:00:00:00:00:03", "nickname": "host3" },
            },
        ]))
        .unwrap();
        assert_eq!(
            text(&connections, &routes),
            "\
PEER   ADDRESS                 STATE         PATH               MTU   RTT      SENT    RECEIVED  RATE     SINCE  REASON                                  LOSS
host1  -> 10.128.0.4:6783      established   fastdp             1450  0.08 ms  12.1MB  340B      2.5MB/s  2h13m  -                                       2%
host3  <- 192.168.48.13:59999  established   sleeve, encrypted  1438  0.21 ms  0B      0B        -        -      encrypted                               -
host4  -> 192.168.48.11:6783   reconnecting  fastdp             1450  -        0B      0B        -        -      routes are kept for 4 s                 -
host2  <- 192.168.48.12:35659  pending       none               -     -        0B      0B        -        -      -                                       -
-      -> 192.168.48.99:6783   retrying      -                  -     -        -       -         -        -      no route to host, next attempt in 13 s  -
host9  -                       relayed       -                  -     -        -       -         -        -      no direct connection; relayed by host3  -
"
        );
    }

    #[test]
    fn prints_nothing_without_connections() {
        assert_eq!(text(&[], &[]), "");
    }
}
