//! Multicast option of a Docker network.

use serde_json::{Map, Value};

use crate::connected::Network;

/// Key of the options given with `docker network create --opt`
pub(crate) const GENERIC: &str = "com.docker.network.generic";
/// Option for a multicast route in the network's containers; on by default
pub(crate) const MULTICAST: &str = "works.weave.multicast";

/// Returns true if a network's options permit multicast in its containers
pub fn multicast(options: &Map<String, Value>) -> bool {
    setting(options).unwrap_or(true)
}

/// Returns the network through which a container on these networks sends multicast; none if it is not one of ours
///
/// Docker joins them in any order. The first is one whose options ask for it, then a LAN, which needs no route of ours,
/// then a project's network, then the shared one; among equals, the name decides.
pub fn preferred<'a>(networks: impl Iterator<Item = &'a Network>) -> Option<&'a Network> {
    let permitting = networks.filter(|network| network.has_multicast());
    let first = permitting.min_by_key(|network| {
        (
            !network.asks_for_multicast(),
            !network.is_on_lan(),
            network.name() == api::DEFAULT_NETWORK,
            network.name(),
        )
    });
    first.filter(|network| !network.is_on_lan())
}

pub(crate) fn setting(options: &Map<String, Value>) -> Option<bool> {
    let generic = options.get(GENERIC).and_then(Value::as_object);
    let value = generic
        .and_then(|generic| generic.get(MULTICAST))
        .or_else(|| options.get(MULTICAST))?;
    value
        .as_bool()
        .or_else(|| Some(!api::is_switched_off(value.as_str()?)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn preferred_network_does_not_depend_on_the_order() {
        let network = |name: &str| -> Network {
            let driver = if name == "lan" { "macvlan" } else { "weave" };
            let options = match name {
                "wanted" => json!({MULTICAST: "true"}),
                "absent" => json!({MULTICAST: "false"}),
                _ => json!({}),
            };
            serde_json::from_value(json!({"Name": name, "Driver": driver, "Options": options})).unwrap()
        };
        for (names, expected) in [
            (["weave", "zoo"], Some("zoo")),
            (["front", "back"], Some("back")),
            (["absent", "weave"], Some("weave")),
            (["lan", "back"], None),
            (["lan", "wanted"], Some("wanted")),
        ] {
            let networks = names.map(network);
            assert_eq!(preferred(networks.iter()).map(Network::name), expected);
            assert_eq!(preferred(networks.iter().rev()).map(Network::name), expected);
        }
    }

    #[test]
    fn multicast_is_on_by_default() {
        for (options, expected) in [
            (r"{}", true),
            (r#"{"com.docker.network.generic":{}}"#, true),
            (r#"{"com.docker.network.generic":null}"#, true),
            (
                r#"{"com.docker.network.generic":{"works.weave.multicast":""}}"#,
                true,
            ),
            (
                r#"{"com.docker.network.generic":{"works.weave.multicast":"true"}}"#,
                true,
            ),
            (
                r#"{"com.docker.network.generic":{"works.weave.multicast":"false"}}"#,
                false,
            ),
            (r#"{"works.weave.multicast":false}"#, false),
        ] {
            let options: Map<String, Value> = serde_json::from_str(options).unwrap();
            assert_eq!(multicast(&options), expected, "{options:?}");
        }
    }
}
