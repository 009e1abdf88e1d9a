//! `weavectl status dns`.

use std::fmt::{self, Display};

use api::{NameEntry, NetworkIndex};

use super::{Table, short_id};
use crate::exit::clean;

/// Prints a row for each name and address; with an index, also the networks of the address
pub(crate) struct Names<'a>(pub(crate) &'a [NameEntry], pub(crate) Option<&'a NetworkIndex>);

impl Display for Names<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(entries, networks) = *self;
        if entries.is_empty() {
            return Ok(());
        }
        let mut table = Table::new(["NAME", "ADDRESS", "CONTAINER", "HOST"]);
        for entry in entries {
            table.row([
                clean(&entry.name),
                entry.address.to_string(),
                short_id(entry.container.as_str()).to_owned(),
                entry.peer.nickname.to_string(),
            ]);
        }
        if let Some(networks) = networks {
            let cell = |entry: &NameEntry| clean(&networks.of_address(entry.address).join(","));
            table.column(
                ["NETWORKS".to_owned()]
                    .into_iter()
                    .chain(entries.iter().map(cell)),
            );
        }
        write!(f, "{table}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_short_ids_and_networks() {
        let names: Vec<NameEntry> = serde_json::from_value(serde_json::json!([
            {
                "name": "one", "address": "10.32.0.1", "container": "abc123",
                "peer": { "name": "ce:31:e0:06:45:1a", "nickname": "host1" },
            },
            {
                "name": "Two", "address": "10.32.5.1", "container": "0123456789abcdef0123456789abcdef",
                "peer": { "name": "ea:2d:b2:e6:e4:f5", "nickname": "host2" },
            },
        ]))
        .unwrap();
        assert_eq!(
            Names(&names, None).to_string(),
            "\
NAME  ADDRESS    CONTAINER     HOST
one   10.32.0.1  abc123        host1
Two   10.32.5.1  0123456789ab  host2
"
        );
        let network = |name: &str, subnets: &[&str]| {
            serde_json::json!({
                "name": name, "conflicts": [],
                "hosts": [{
                    "host": names[0].peer, "reachable": true, "runtime": "docker", "removed": false,
                    "network": { "name": name, "subnets": subnets },
                }],
            })
        };
        let networks = [network("weave", &[]), network("shop", &["10.32.5.0/24"])];
        let networks = networks.map(|network| serde_json::from_value(network).unwrap());
        let index = NetworkIndex::new(&networks, "10.32.0.0/12".parse().ok());
        assert_eq!(
            Names(&names, Some(&index)).to_string(),
            "\
NAME  ADDRESS    CONTAINER     HOST   NETWORKS
one   10.32.0.1  abc123        host1  weave
Two   10.32.5.1  0123456789ab  host2  shop
"
        );
    }
}
