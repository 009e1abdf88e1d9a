//! All networks of one container: their effect on its published ports, and the settings that lack their effect.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::{Map, Value};

use crate::connected::{Connected, Network, text};
use crate::create::option;
use crate::object::{Object, json};

/// The network by which Docker gives a way out to containers whose networks have no gateway
pub const GATEWAY_BRIDGE: &str = "docker_gwbridge";

/// The settings of a container for each network, by the name or id of that network
pub type Connections = BTreeMap<String, Option<Connected>>;

/// The networks of a container, each with the container's settings for it
#[derive(Debug)]
pub struct Memberships<'a>(Vec<(&'a Network, Option<&'a Connected>)>);

impl<'a> Memberships<'a> {
    /// Returns those among all of Docker's networks that a container is connected to
    pub fn new(connections: &'a Connections, all: &'a [Network]) -> Self {
        let settings_on = |network: &'a Network| {
            let (_reference, settings) = connections
                .iter()
                .find(|(reference, _settings)| network.is_called(reference))?;
            Some((network, settings.as_ref()))
        };
        Self(all.iter().filter_map(settings_on).collect())
    }

    /// Returns the networks
    pub fn networks(&self) -> impl Iterator<Item = &'a Network> {
        self.0.iter().map(|(network, _settings)| *network)
    }

    /// Returns the network of this driver that names an address for the container's ports, and that address
    ///
    /// Docker publishes ports through the one network that provides the default route.
    pub fn binding(&self) -> Option<(&'a Network, IpAddr)> {
        let with_way_out = self
            .0
            .iter()
            .filter(|(network, _settings)| !network.is_internal());
        let (network, _settings) = with_way_out.min_by_key(|(network, settings)| {
            let priority = settings.map_or(0, Connected::gateway_priority);
            (Reverse(priority), !network.has_ipv6(), network.name())
        })?;
        Some((network, network.binding().filter(|_address| network.is_ours())?))
    }

    /// Returns a warning for each of the container's own settings on a network of this driver that has no effect
    pub fn warnings(&self) -> Vec<String> {
        let has_other_way_out = self
            .networks()
            .any(|network| !network.is_ours() && !network.is_internal());
        let mut warnings = Vec::new();
        for (network, settings) in self.0.iter().filter(|(network, _settings)| network.is_ours()) {
            let Some(settings) = settings else { continue };
            let network = network.name();
            if has_other_way_out && settings.gateway_priority() > 0 {
                warnings.push(format!(
                    "gw_priority is ignored on the network {network}, because a network of another driver always has \
                     the default route; leave it out, or make that network internal"
                ));
            }
            if let Some(name) = settings
                .option(option::INTERFACE)
                .filter(|name| is_docker_interface(name))
            {
                warnings.push(format!(
                    "the interface name {name} is ignored on the network {network}, because Docker may give it to \
                     the way out; choose one that is not eth and a number"
                ));
            }
        }
        warnings
    }
}

/// Returns true for the name of a network that gives its containers Docker's resolver
pub fn is_user_defined(network: &str) -> bool {
    !["bridge", "host", "none"].contains(&network)
}

/// Returns true for a name that Docker may give to another interface, whose start would fail if it were taken
pub fn is_docker_interface(name: &str) -> bool {
    name.strip_prefix("eth")
        .is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Returns the networks in the request to create a container
pub fn requested(body: &[u8]) -> Option<Connections> {
    let (container, _rest) = Object::first(str::from_utf8(body).ok()?)?;
    let mut connections: Connections = container.object("NetworkingConfig")?.read("EndpointsConfig")?;
    let mode: String = container.object("HostConfig")?.read("NetworkMode")?;
    if !mode.starts_with("container:") {
        connections.entry(mode).or_default();
    }
    // In a request, these two stand for Docker's bridge.
    let is_default = |network: &str| ["", "default"].contains(&network);
    connections.retain(|network, _settings| is_user_defined(network) && !is_default(network));
    Some(connections)
}

/// Returns the request to create a container, with this address in each published port that has none
pub fn with_binding(body: &[u8], address: IpAddr) -> Option<Vec<u8>> {
    let (mut container, rest) = Object::first(str::from_utf8(body).ok()?)?;
    let mut host = container.object("HostConfig")?;
    let mut ports: BTreeMap<String, Option<Vec<Map<String, Value>>>> = host.read("PortBindings")?;
    for binding in ports.values_mut().flatten().flatten() {
        if text(binding, "HostIp").is_none() {
            binding.insert("HostIp".to_owned(), address.to_string().into());
        }
    }
    host.set("PortBindings", json(&ports));
    container.set("HostConfig", host.to_string());
    Some(format!("{container}{rest}").into_bytes())
}

/// Returns cause and cure for a container with published ports that do not name the address of their network
pub fn open_ports(network: &str, address: IpAddr) -> String {
    let host = std::net::SocketAddr::new(address, 8080);
    format!(
        "the network {network} asks for ports on {address}, but Docker publishes those of this container on all \
         addresses; write the address into each port, as in {host}:80; the proxy does that only for a network that \
         the container is created with, and not for --publish-all"
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn networks() -> Vec<Network> {
        let loopback = json!({"com.docker.network.bridge.host_binding_ipv4": "127.0.0.1"});
        serde_json::from_value(json!([
            {"Name": "admin", "Driver": "weave", "Options": loopback},
            {"Name": "back", "Driver": "weave", "Internal": true, "Options": loopback},
            {"Name": "front", "Driver": "weave"},
            {"Name": "plain", "Driver": "bridge", "Options": loopback},
            {"Name": "private", "Driver": "weave", "Options": loopback},
        ]))
        .unwrap()
    }

    #[test]
    fn the_network_with_the_default_route_decides_about_ports() {
        let networks = networks();
        for (connections, expected) in [
            (json!({"private": null}), Some("private")),
            (json!({"back": null}), None),
            (json!({"plain": null}), None),
            (json!({"back": null, "private": null}), Some("private")),
            (json!({"admin": null, "front": null}), Some("admin")),
            (json!({"front": null, "private": null}), None),
            (
                json!({"front": null, "private": {"GwPriority": 1}}),
                Some("private"),
            ),
        ] {
            let parsed = serde_json::from_value(connections.clone()).unwrap();
            let binding = Memberships::new(&parsed, &networks).binding();
            assert_eq!(
                binding.map(|(network, _address)| network.name()),
                expected,
                "{connections}"
            );
        }
    }

    #[test]
    fn settings_without_effect_cause_a_warning() {
        let networks = networks();
        let named = |name| json!({"DriverOpts": {option::INTERFACE: name}});
        for (connections, expected) in [
            (json!({"front": {"GwPriority": 1}, "admin": null}), 0),
            (json!({"front": {"GwPriority": 1}, "plain": null}), 1),
            (json!({"front": named("lan0")}), 0),
            (json!({"front": named("eth0")}), 1),
            (json!({"plain": named("eth0")}), 0),
        ] {
            let parsed = serde_json::from_value(connections.clone()).unwrap();
            assert_eq!(
                Memberships::new(&parsed, &networks).warnings().len(),
                expected,
                "{connections}"
            );
        }
    }

    #[test]
    fn only_ports_without_an_address_are_bound() {
        let with_ports = |first: &str| {
            let ports = json!({"80/tcp": [{"HostIp": first, "HostPort": "80"}, {"HostIp": "0.0.0.0"}], "9/udp": null});
            json!({"HostConfig": {"NetworkMode": "private", "PortBindings": ports}})
        };
        let body = with_ports("").to_string();
        assert!(requested(body.as_bytes()).unwrap().keys().eq(["private"]));
        let bound = with_binding(body.as_bytes(), [127, 0, 0, 1].into()).unwrap();
        assert_eq!(
            serde_json::from_slice::<Value>(&bound).unwrap(),
            with_ports("127.0.0.1")
        );
    }
}
