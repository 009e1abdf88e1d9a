//! The options of Docker's bridge driver, on a network of this driver.
//!
//! A container's way out and its published ports use `docker_gwbridge`. All networks share that bridge, so the options
//! of one network must not change it.

use std::net::IpAddr;

use serde_json::{Map, Value};

use crate::connected::text;

const BINDING: &str = "com.docker.network.bridge.host_binding_ipv4";
const INTERFACE_PREFIX: &str = "com.docker.network.container_iface_prefix";

/// The result of an option
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// It means the same as with Docker's driver
    Same,
    /// It is ignored; the text has cause and cure
    Ignored(&'static str),
}

/// Returns the result of an option; none if Docker's bridge driver does not have it either
pub(crate) fn effect(key: &str, value: &str) -> Option<Effect> {
    let is_off = api::is_switched_off(value);
    let unless = |has_effect: bool, reason| {
        Some(if has_effect {
            Effect::Same
        } else {
            Effect::Ignored(reason)
        })
    };
    match key.strip_prefix("com.docker.network.")? {
        "bridge.host_binding_ipv4" => unless(
            value.trim().parse::<IpAddr>().is_ok(),
            "its value is no IP address; give one",
        ),
        // Docker adds the first two by itself, and applies the others to the interfaces of any driver.
        "enable_ipv4"
        | "enable_ipv6"
        | "advertise_addr_nmsgs"
        | "advertise_addr_ms"
        | "container_iface_prefix" => Some(Effect::Same),
        "bridge.name" => unless(
            false,
            "the network has no bridge of its own; leave it out, and let firewall rules name docker_gwbridge",
        ),
        "bridge.enable_icc" => unless(
            !is_off,
            "the containers of a network always reach each other; separate them with weavectl policy apply",
        ),
        "bridge.enable_ip_masquerade" => unless(
            !is_off,
            "docker_gwbridge masquerades all that leaves the network; to close that way out, make the network internal",
        ),
        "bridge.gateway_mode_ipv4" | "bridge.gateway_mode_ipv6" => unless(
            value == "nat",
            "the way in and out is always the NAT of docker_gwbridge; use internal to close it, or weavectl expose to \
             route to containers",
        ),
        "bridge.trusted_host_interfaces" => unless(
            value.is_empty(),
            "the host has no route to the containers of the network; use weavectl expose",
        ),
        "host_ipv4" | "host_ipv6" => unless(
            false,
            "docker_gwbridge masquerades with the address of the host's route; set the source of that route instead",
        ),
        // The host has no address on the network in any case.
        "bridge.inhibit_ipv4" => unless(
            is_off,
            "containers get their default route through docker_gwbridge; to have none, make the network internal",
        ),
        "bridge.default_bridge" => unless(is_off, "it belongs to Docker's own network; leave it out"),
        _ => None,
    }
}

/// Returns the address of the host for the published ports that name none, unless that is all of its addresses
pub(crate) fn binding(options: &Map<String, Value>) -> Option<IpAddr> {
    let address: IpAddr = text(options, BINDING)?.trim().parse().ok()?;
    (!address.is_unspecified()).then_some(address)
}

/// Returns the beginning of the names of the network's interfaces in containers, if it has one of its own
pub(crate) fn interface_prefix(options: &Map<String, Value>) -> Option<&str> {
    text(options, INTERFACE_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_that_would_change_something_are_ignored() {
        for (key, value, has_effect) in [
            ("bridge.host_binding_ipv4", "127.0.0.1", Some(true)),
            ("bridge.host_binding_ipv4", "localhost", Some(false)),
            ("bridge.name", "br-mail", Some(false)),
            ("bridge.enable_icc", "true", Some(true)),
            ("bridge.enable_icc", "false", Some(false)),
            ("bridge.enable_ip_masquerade", "1", Some(true)),
            ("bridge.enable_ip_masquerade", "0", Some(false)),
            ("bridge.gateway_mode_ipv4", "nat", Some(true)),
            ("bridge.gateway_mode_ipv6", "routed", Some(false)),
            ("bridge.inhibit_ipv4", "true", Some(false)),
            ("bridge.trusted_host_interfaces", "eth1", Some(false)),
            ("host_ipv4", "192.0.2.1", Some(false)),
            ("container_iface_prefix", "net", Some(true)),
            ("bridge.unknown", "", None),
        ] {
            let found = effect(&format!("com.docker.network.{key}"), value);
            assert_eq!(
                found.map(|effect| effect == Effect::Same),
                has_effect,
                "{key}={value}"
            );
        }
    }
}
