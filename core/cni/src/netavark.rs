//! The protocol of netavark, by which podman calls a plugin.

use std::collections::BTreeMap;
use std::net::IpAddr;

use api::{AddedInterface, AddressSpec, InterfaceRef, InterfaceRequest, InterfaceRoute, NetworkSpec};
use ipnetwork::{IpNetwork, Ipv4Network};
use model::{ContainerId, IfName, Mac};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};

use crate::call::{default_route, invalid};
use crate::{Code, Failure, decode, or_empty};

/// A network of podman
#[derive(Debug, Clone, Deserialize)]
pub struct Network {
    name: ContainerId,
    driver: Option<String>,
    #[serde(default, deserialize_with = "or_empty")]
    subnets: Vec<Subnet>,
    #[serde(default, deserialize_with = "or_empty")]
    routes: Vec<Route>,
    #[serde(default)]
    internal: bool,
    #[serde(default, deserialize_with = "or_empty")]
    options: BTreeMap<String, String>,
    #[serde(default, deserialize_with = "or_empty")]
    ipam_options: BTreeMap<String, String>,
    #[serde(default)]
    ipv6_enabled: bool,
    #[serde(default, deserialize_with = "or_empty")]
    network_dns_servers: Vec<IpAddr>,
}

#[derive(Debug, Clone, Deserialize)]
struct Subnet {
    subnet: IpNetwork,
    /// At the creation it is the user's; later podman has filled it in
    gateway: Option<IpAddr>,
    lease_range: Option<IgnoredAny>,
}

#[derive(Debug, Clone, Deserialize)]
struct Route {
    destination: IpNetwork,
    gateway: Option<IpAddr>,
    metric: Option<u32>,
    route_type: Option<String>,
}

/// The option that only podman has: the control socket of weaved
const SOCKET: &str = "socket";

/// The option of the address driver that marks a network whose names only its own containers resolve
const CLOSED: &str = "closed";

/// Checks a new network, and returns it with weaved as the source of its addresses
pub fn create(bytes: &[u8]) -> Result<Value, Failure> {
    Network::parse(bytes)?.check()?;
    let mut fields: Map<String, Value> = decode(bytes, "the network")?;
    // Otherwise podman allocates addresses itself, and the same ones on each host.
    fields.insert("ipam_options".to_owned(), json!({"driver": "weave"}));
    fields.insert("dns_enabled".to_owned(), json!(false));
    // podman refuses these without a name server of its own.
    fields.remove("network_dns_servers");
    Ok(fields.into())
}

/// Writes the network that weaved has granted into the result of [`create`]
pub fn complete(created: &mut Value, granted: &NetworkSpec) -> Result<(), Failure> {
    match granted.subnets[..] {
        [] => {}
        [subnet] => created["subnets"] = json!([{"subnet": subnet}]),
        _ => {
            return Err(invalid(
                "the network",
                "it has several subnets on other hosts; give it another name",
            ));
        }
    }
    if granted.closed {
        created["ipam_options"][CLOSED] = json!("true");
    }
    Ok(())
}

impl Network {
    /// Reads a network that is about to be created
    pub fn parse(bytes: &[u8]) -> Result<Self, Failure> {
        decode(bytes, "the network")
    }

    /// Returns the control socket of weaved, unless it is the usual one
    pub fn socket(&self) -> Option<&str> {
        self.options.get(SOCKET).map(String::as_str)
    }

    /// Returns true if it is created with `--ipv6`
    pub const fn needs_ipv6(&self) -> bool {
        self.ipv6_enabled
    }

    /// Returns the network as all hosts know it
    pub fn spec(&self) -> Result<NetworkSpec, Failure> {
        let mut spec = NetworkSpec::new(self.name.as_str());
        spec.subnets.extend(self.subnet()?);
        spec.internal = Some(self.internal);
        spec.closed = self.ipam_options.contains_key(CLOSED);
        self.apply_options(&mut spec);
        Ok(spec)
    }

    /// Returns a warning for each driver option that has no effect
    pub fn option_warnings(&self) -> Vec<String> {
        self.apply_options(&mut NetworkSpec::default())
    }

    fn apply_options(&self, spec: &mut NetworkSpec) -> Vec<String> {
        let options = self.options.iter().filter(|(key, _value)| *key != SOCKET);
        options
            .filter_map(|(key, value)| spec.set_option(key, value))
            .collect()
    }

    /// Returns a warning for each other setting of a new network that has no effect
    pub fn warnings(&self) -> Vec<&'static str> {
        let mut warnings = Vec::new();
        if self.subnets.iter().any(|subnet| subnet.gateway.is_some()) {
            warnings.push(
                "--gateway is ignored, because each host is the gateway of its containers; leave it out",
            );
        }
        if self.subnets.iter().any(|subnet| subnet.lease_range.is_some()) {
            warnings
                .push("--ip-range is ignored, because weaved divides the subnet; give a smaller --subnet");
        }
        if !self.network_dns_servers.is_empty() {
            warnings.push("--dns is ignored, because weaved is the name server; give weaved --dns-upstream");
        }
        warnings
    }

    /// Returns true if podman calls this plugin for it
    pub fn has_our_driver(&self) -> bool {
        self.driver.as_deref() == Some("weave")
    }

    /// Refuses the options that no release has accepted
    fn check(&self) -> Result<(), Failure> {
        self.subnet()?;
        let is_special = |route: &Route| {
            route
                .route_type
                .as_deref()
                .is_some_and(|kind| !["", "unicast"].contains(&kind))
        };
        if self.routes.iter().any(is_special) {
            let fault = "the driver has only routes that deliver packets; leave out those of another type";
            return Err(Code::Configuration.because(fault.to_owned()));
        }
        Ok(())
    }

    fn subnet(&self) -> Result<Option<Ipv4Network>, Failure> {
        match self.subnets[..] {
            [] => Ok(None),
            [
                Subnet {
                    subnet: IpNetwork::V4(subnet),
                    ..
                },
            ] => Ok(Some(subnet)),
            _ => Err(invalid(
                "the network",
                "give it one IPv4 subnet, or none; that of IPv6 follows from weaved's --ipv6-prefix",
            )),
        }
    }
}

/// The call for the start or the end of a container
#[derive(Debug, Clone, Deserialize)]
pub struct Call {
    container_id: ContainerId,
    container_name: String,
    #[serde(default, deserialize_with = "or_empty")]
    port_mappings: Vec<PortMapping>,
    network: Network,
    network_options: Options,
}

#[derive(Debug, Clone, Deserialize)]
struct Options {
    interface_name: IfName,
    #[serde(default, deserialize_with = "or_empty")]
    aliases: Vec<String>,
    #[serde(default, deserialize_with = "or_empty")]
    static_ips: Vec<IpAddr>,
    static_mac: Option<Mac>,
}

#[derive(Debug, Clone, Deserialize)]
struct PortMapping {
    container_port: u16,
    host_port: u16,
    #[serde(default)]
    host_ip: String,
    /// Separated by commas
    protocol: String,
    /// Number of consecutive ports
    range: u16,
}

/// Maximum number of ports that a container publishes
const PORTS_LIMIT: usize = 1 << 17;

impl Call {
    /// Reads a call
    pub fn parse(bytes: &[u8]) -> Result<Self, Failure> {
        decode(bytes, "the call of podman")
    }

    /// Returns the control socket of weaved, unless it is the usual one
    pub fn socket(&self) -> Option<&str> {
        self.network.socket()
    }

    /// Returns the network of the container
    pub const fn network(&self) -> &Network {
        &self.network
    }

    /// Returns the interface that the call is about
    pub fn interface(&self) -> InterfaceRef {
        InterfaceRef {
            container: self.container_id.clone(),
            interface: self.network_options.interface_name.clone(),
        }
    }

    /// Returns true if a requested address lacks the prefix length of weaved's default subnet
    pub fn needs_default_subnet(&self) -> bool {
        self.network.subnets.is_empty() && !self.network_options.static_ips.is_empty()
    }

    /// Returns the request for the interface; `default_subnet` is that of weaved, if it is known
    pub fn request(
        &self,
        netns: &str,
        default_subnet: Option<Ipv4Network>,
    ) -> Result<InterfaceRequest, Failure> {
        let (options, subnet) = (&self.network_options, self.network.subnet()?);
        let prefix = subnet.or(default_subnet).map_or(32, |subnet| subnet.prefix());
        let mut texts: Vec<String> = options
            .static_ips
            .iter()
            .map(|ip| format!("{ip}/{prefix}"))
            .collect();
        if texts.is_empty() {
            texts.push(subnet.map_or_else(
                || AddressSpec::DefaultSubnet.to_string(),
                |it| format!("net:{it}"),
            ));
        }
        let specs: Result<Vec<AddressSpec>, _> = texts.iter().map(|text| text.parse()).collect();
        let specs = specs.map_err(|error| invalid("an address", error))?;
        let routes = self.network.routes.iter().map(|route| InterfaceRoute {
            destination: route.destination,
            gateway: route.gateway,
            metric: route.metric.unwrap_or_default(),
        });
        // Each network has a default route of its own, so that one is left after `podman network disconnect`.
        let number = options.interface_name.as_str().strip_prefix("eth");
        let way_out = InterfaceRoute {
            metric: number.and_then(|number| number.parse().ok()).unwrap_or(0),
            ..default_route(None)
        };
        // The aliases include the beginning of the id, which is the default hostname.
        let names = [&self.container_name].into_iter().chain(&options.aliases);
        Ok(InterfaceRequest {
            container: self.container_id.clone(),
            interface: options.interface_name.clone(),
            netns: netns.to_owned(),
            // GC of a CNI network with the same name must not find it.
            network: format!("podman:{}", self.network.name)
                .parse()
                .map_err(|error| invalid("the name", error))?,
            addresses: specs
                .try_into()
                .map_err(|error| invalid("the list of addresses", error))?,
            mac: options.static_mac,
            routes: routes
                .chain((!self.network.internal).then_some(way_out))
                .collect(),
            gateway: true,
            pod: None,
            pod_uid: None,
            awaits_labels: true,
            hairpin: !self.port_mappings.is_empty(),
            multicast_route: true,
            names: names.cloned().collect(),
        })
    }

    /// Returns the configuration with which the CNI plugin `portmap` publishes the ports; none without ports
    pub fn portmap(&self) -> Option<Value> {
        let each = self.port_mappings.iter().flat_map(|mapping| {
            let ports = (mapping.host_port..=u16::MAX).zip(mapping.container_port..=u16::MAX);
            let ports = ports.take(mapping.range.max(1).into());
            ports.flat_map(move |(host, container)| {
                mapping.protocol.split(',').map(move |protocol| {
                    json!({"hostPort": host, "containerPort": container, "protocol": protocol, "hostIP": mapping.host_ip})
                })
            })
        });
        let mappings: Vec<Value> = each.take(PORTS_LIMIT).collect();
        let config = json!({
            "cniVersion": "0.4.0", "name": self.network.name, "type": "portmap",
            "runtimeConfig": {"portMappings": mappings},
        });
        (!self.port_mappings.is_empty()).then_some(config)
    }
}

/// Returns the reply to the start of a container
pub fn status(added: &AddedInterface) -> Value {
    let interface = &added.interface;
    let subnet = |address: &IpNetwork| json!({"ipnet": address, "gateway": added.gateway_for(*address)});
    let subnets: Vec<Value> = interface.addresses.iter().map(subnet).collect();
    let server = added.gateway.filter(|_| added.dns_domain.is_some());
    json!({
        "dns_search_domains": added.dns_domain.as_slice(),
        "dns_server_ips": server.as_slice(),
        "interfaces": {interface.interface.as_str(): {"mac_address": interface.mac, "subnets": subnets}},
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "752947ff91f961eb3cb47ffe9315016979f3ffbec09e4d96a4fae3fb03391697";

    fn call(network: &Value, options: &Value, ports: &Value) -> Call {
        let call = json!({
            "container_id": ID, "container_name": "web", "port_mappings": ports, "network": network,
            "network_options": options,
        });
        Call::parse(call.to_string().as_bytes()).unwrap()
    }

    #[test]
    fn a_network_gets_its_addresses_from_weaved() {
        let created =
            create(br#"{"name": "n", "id": "7", "ipam_options": {"driver": "host-local"}, "subnets": null}"#);
        let created = created.unwrap();
        assert_eq!(
            (&created["id"], &created["ipam_options"]["driver"]),
            (&json!("7"), &json!("weave"))
        );
        for (network, text) in [
            (
                r#"{"name": "n", "subnets": [{"subnet": "fd00::/64"}]}"#,
                "one IPv4 subnet",
            ),
            (
                r#"{"name": "n", "routes": [{"destination": "10.9.0.0/24", "route_type": "blackhole"}]}"#,
                "another type",
            ),
        ] {
            assert!(
                create(network.as_bytes()).unwrap_err().message.contains(text),
                "{network}"
            );
        }
    }

    #[test]
    fn options_without_an_effect_are_accepted_with_a_warning() {
        let network = br#"{"name": "n", "network_dns_servers": ["192.0.2.1"],
            "subnets": [{"subnet": "10.40.0.0/24", "gateway": "10.40.0.1", "lease_range": {}}]}"#;
        assert_eq!(create(network).unwrap().get("network_dns_servers"), None);
        let warnings = Network::parse(network).unwrap().warnings();
        let options = warnings.iter().filter_map(|warning| warning.split(' ').next());
        assert_eq!(Vec::from_iter(options), ["--gateway", "--ip-range", "--dns"]);
    }

    #[test]
    fn a_container_has_its_names_and_its_address() {
        let options =
            json!({"interface_name": "eth0", "aliases": ["db", &ID[..12]], "static_ips": ["10.40.9.9"]});
        let network = json!({"name": "n", "internal": true, "subnets": [{"subnet": "10.40.0.0/16"}]});
        let request = call(&network, &options, &Value::Null)
            .request("/n", None)
            .unwrap();
        assert_eq!(request.names, ["web", "db", "752947ff91f9"]);
        assert_eq!(
            json!([request.addresses, request.routes]),
            json!([["10.40.9.9/16"], []])
        );
    }

    #[test]
    fn a_range_of_ports_is_published_port_by_port() {
        let ports = json!([{"container_port": 80, "host_port": 65534, "host_ip": "", "protocol": "tcp,udp", "range": 2}]);
        let call = call(&json!({"name": "n"}), &json!({"interface_name": "eth0"}), &ports);
        let mappings = &call.portmap().unwrap()["runtimeConfig"]["portMappings"];
        assert_eq!(mappings.as_array().unwrap().len(), 4);
        assert_eq!(
            mappings[3],
            json!({"hostPort": 65535, "containerPort": 81, "protocol": "udp", "hostIP": ""})
        );
    }
}
