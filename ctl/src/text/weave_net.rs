//! Lists in the format of Weave Net, for scripts that call `weave`.

use std::fmt::{self, Display};

use api::{Attachment, IpamStatus, Peer};

use super::ipam::{allocation_notes, percent};
use super::{direction, short_id};

/// Prints one line for each peer, followed by its connections
pub(crate) struct Peers<'a>(pub(crate) &'a [Peer]);

impl Display for Peers<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for peer in self.0 {
            writeln!(f, "{}({})", peer.name, peer.nickname)?;
            for connection in &peer.connections {
                writeln!(
                    f,
                    "   {} {:<21} {:<37} {}",
                    direction(connection.outbound),
                    connection.address.to_string(),
                    connection.peer.to_string(),
                    if connection.established {
                        "established"
                    } else {
                        "pending"
                    }
                )?;
            }
        }
        Ok(())
    }
}

/// Prints one line for each owner of addresses
pub(crate) struct Ipam<'a>(pub(crate) &'a IpamStatus);

impl Display for Ipam<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(status) = self;
        for owner in &status.owners {
            let note = match (owner.own, owner.reachable) {
                (true, _) => format!(" ({} active)", status.active),
                (_, true) => String::new(),
                (_, false) => " - unreachable!".to_owned(),
            };
            writeln!(
                f,
                "{:<37} {:>8} IPs ({:04.1}% of total){note}",
                owner.peer.to_string(),
                owner.addresses,
                percent(owner, status),
            )?;
        }
        allocation_notes(f, status)
    }
}

/// Returns the line of a container: id, MAC address, addresses
pub(crate) fn container(container: &Attachment) -> String {
    let addresses: String = container
        .addresses
        .iter()
        .map(|address| format!(" {address}"))
        .collect();
    format!(
        "{} {}{addresses}\n",
        short_id(container.container.as_str()),
        container.mac
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_peers_with_connections() {
        let peers: Vec<Peer> = serde_json::from_value(serde_json::json!([
            {
                "name": "ce:31:e0:06:45:1a", "nickname": "host1", "uid": "0000000000000001", "short_id": "1", "version": 3,
                "connections": [
                    {
                        "peer": { "name": "ea:2d:b2:e6:e4:f5", "nickname": "host2" },
                        "address": "192.168.48.12:56069", "outbound": false, "established": true,
                    },
                    {
                        "peer": { "name": "ea:2d:b2:e6:e4:f6", "nickname": "host3" },
                        "address": "192.168.48.13:6783", "outbound": true, "established": false,
                    },
                ],
            },
            { "name": "ea:2d:b2:e6:e4:f5", "nickname": "host2", "uid": "0000000000000002", "version": 1, "connections": [] },
        ]))
        .unwrap();
        assert_eq!(
            Peers(&peers).to_string(),
            "\
ce:31:e0:06:45:1a(host1)
   <- 192.168.48.12:56069   ea:2d:b2:e6:e4:f5(host2)              established
   -> 192.168.48.13:6783    ea:2d:b2:e6:e4:f6(host3)              pending
ea:2d:b2:e6:e4:f5(host2)
"
        );
    }

    #[test]
    fn prints_owners_of_addresses() {
        let peer = |n: u8| serde_json::json!({ "name": format!("02:00:00:00:00:0{n}"), "nickname": format!("host{n}") });
        let status = serde_json::from_value(serde_json::json!({
            "state": "ready", "range": "10.2.0.0/16", "default_subnet": "10.2.0.0/16", "active": 1,
            "owners": [
                { "peer": peer(2), "addresses": 8192, "reachable": true, "own": true },
                { "peer": peer(1), "addresses": 24576, "reachable": false },
                { "peer": peer(3), "addresses": 32768, "reachable": true },
            ],
        }));
        assert_eq!(
            Ipam(&status.unwrap()).to_string(),
            "\
02:00:00:00:00:02(host2)                  8192 IPs (12.5% of total) (1 active)
02:00:00:00:00:01(host1)                 24576 IPs (37.5% of total) - unreachable!
02:00:00:00:00:03(host3)                 32768 IPs (50.0% of total)
"
        );
    }
}
