//! Results of plugins.

use std::net::IpAddr;

use api::{AddedInterface, InterfaceRoute};
use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{Failure, Version, decode, or_empty};

/// The result of a plugin; fields of others that this one does not know pass through
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Outcome {
    #[serde(deserialize_with = "or_empty")]
    interfaces: Vec<Map<String, Value>>,
    /// The addresses
    #[serde(deserialize_with = "or_empty")]
    pub ips: Vec<Ip>,
    /// The routes
    #[serde(deserialize_with = "or_empty")]
    pub routes: Vec<Route>,
    /// Resolver settings
    #[serde(deserialize_with = "or_empty")]
    pub dns: Map<String, Value>,
}

/// An address
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ip {
    /// The address, with its prefix length
    #[serde(alias = "ip")]
    pub address: IpNetwork,
    /// Router of its subnet
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<IpAddr>,
    /// Index of its interface in the result
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interface: Option<usize>,
}

/// A route
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// Its destination
    pub dst: IpNetwork,
    /// Its router; by default that of the address
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gw: Option<IpAddr>,
    /// Its metric
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<u32>,
    /// Further fields, such as `table`
    #[serde(flatten)]
    pub others: Map<String, Value>,
}

impl Outcome {
    /// Reads the result of another plugin, of any version
    pub fn parse(bytes: &[u8]) -> Result<Self, Failure> {
        #[derive(Deserialize)]
        struct Family {
            #[serde(flatten)]
            ip: Ip,
            #[serde(default, deserialize_with = "or_empty")]
            routes: Vec<Route>,
        }
        #[derive(Deserialize)]
        struct AnyVersion {
            #[serde(flatten)]
            outcome: Outcome,
            ip4: Option<Family>,
            ip6: Option<Family>,
        }
        let AnyVersion {
            mut outcome,
            ip4,
            ip6,
        } = decode(bytes, "the result of the IPAM plugin")?;
        for family in ip4.into_iter().chain(ip6) {
            outcome.ips.push(family.ip);
            outcome.routes.extend(family.routes);
        }
        Ok(outcome)
    }

    /// Returns the router for a destination
    pub(crate) fn gateway(&self, destination: IpNetwork) -> Option<IpAddr> {
        let mut gateways = self.ips.iter().filter_map(|ip| ip.gateway);
        gateways.find(|gateway| gateway.is_ipv4() == destination.is_ipv4())
    }

    /// Adds an interface in this namespace; `given` has the gateways that are not this host
    pub fn add(&mut self, added: &AddedInterface, netns: &str, given: &Self) {
        let interface = &added.interface;
        // `bandwidth` looks for the end on the host.
        let ends = [
            json!({"name": interface.host_interface}),
            json!({"name": interface.interface, "mac": interface.mac, "mtu": interface.mtu, "sandbox": netns}),
        ];
        self.interfaces
            .extend(ends.iter().filter_map(Value::as_object).cloned());
        let index = self.interfaces.len().checked_sub(1);
        self.ips.extend(interface.addresses.iter().map(|address| {
            let own = added.gateway_for(*address);
            Ip {
                address: *address,
                gateway: own.or_else(|| given.gateway(*address)),
                interface: index,
            }
        }));
        self.routes.extend(interface.routes.iter().map(|route| Route {
            dst: route.destination,
            gw: route.gateway,
            priority: Some(route.metric).filter(|metric| *metric != 0),
            others: Map::new(),
        }));
    }

    /// Returns the first address or route of this result that the interface lacks
    pub fn missing_from(&self, found: &api::Interface) -> Option<String> {
        let is_it = |index: usize| {
            let interface = self.interfaces.get(index);
            interface.is_some_and(|it| {
                it.get("name")
                    .is_some_and(|name| *name == *found.interface.as_str())
            })
        };
        let own: Vec<&Ip> = self
            .ips
            .iter()
            .filter(|ip| ip.interface.is_some_and(is_it))
            .collect();
        if let Some(lost) = own.iter().find(|ip| !found.addresses.contains(&ip.address)) {
            return Some(format!("the address {}", lost.address));
        }
        // A result does not name the interface of a route, but its gateway does.
        let is_own = |route: &&Route| {
            route
                .gw
                .is_some_and(|gw| own.iter().any(|ip| ip.gateway == Some(gw)))
        };
        let is_there = |route: &Route| {
            let is_same = |it: &InterfaceRoute| (it.destination, it.gateway) == (route.dst, route.gw);
            found.routes.iter().any(is_same)
        };
        let mut routes = self.routes.iter().filter(is_own);
        routes
            .find(|route| !is_there(route))
            .map(|lost| format!("the route to {}", lost.dst))
    }

    /// Returns the result as this version has it
    pub fn to_json(mut self, version: Version) -> Value {
        if version < Version::NEWEST {
            self.interfaces
                .iter_mut()
                .for_each(|interface| drop(interface.remove("mtu")));
            self.routes.iter_mut().for_each(|route| route.priority = None);
        }
        let mut result = json!({"cniVersion": version.name(), "dns": self.dns});
        if version < Version::LISTS {
            for (key, is_ipv4) in [("ip4", true), ("ip6", false)] {
                let Some(ip) = self.ips.iter().find(|ip| ip.address.is_ipv4() == is_ipv4) else {
                    continue;
                };
                let routes: Vec<_> = self
                    .routes
                    .iter()
                    .filter(|it| it.dst.is_ipv4() == is_ipv4)
                    .collect();
                result[key] = json!({"ip": ip.address, "routes": routes});
                if let Some(gateway) = ip.gateway {
                    result[key]["gateway"] = json!(gateway);
                }
            }
            return result;
        }
        let ip = |ip: &Ip| {
            let mut value = json!(ip);
            if version < Version::STABLE {
                value["version"] = json!(if ip.address.is_ipv4() { "4" } else { "6" });
            }
            value
        };
        result["ips"] = self.ips.iter().map(ip).collect();
        result["routes"] = json!(self.routes);
        if !self.interfaces.is_empty() {
            result["interfaces"] = json!(self.interfaces);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added() -> AddedInterface {
        let interface = json!({
            "container": "c1", "interface": "eth0", "network": "weave", "host_interface": "vethwepl1",
            "mac": "02:00:00:00:00:01", "mtu": 1400, "addresses": ["10.32.0.2/12"],
            "routes": [{"destination": "0.0.0.0/0", "gateway": "10.32.0.1", "metric": 7}],
        });
        serde_json::from_value(json!({"interface": interface, "gateway": "10.32.0.1"})).unwrap()
    }

    fn result(mut before: Outcome, version: &str) -> Value {
        before.add(&added(), "/run/netns/c1", &Outcome::default());
        before.to_json(Version::named(version).unwrap())
    }

    #[test]
    fn each_version_has_its_form() {
        let route = json!({"dst": "0.0.0.0/0", "gw": "10.32.0.1"});
        let old = json!({"ip": "10.32.0.2/12", "gateway": "10.32.0.1", "routes": [route]});
        assert_eq!(
            result(Outcome::default(), "0.2.0"),
            json!({"cniVersion": "0.2.0", "dns": {}, "ip4": old})
        );
        let mut expected = json!({
            "cniVersion": "0.4.0", "dns": {}, "routes": [route],
            "interfaces": [{"name": "vethwepl1"}, {"name": "eth0", "mac": "02:00:00:00:00:01", "sandbox": "/run/netns/c1"}],
            "ips": [{"version": "4", "address": "10.32.0.2/12", "gateway": "10.32.0.1", "interface": 1}],
        });
        assert_eq!(result(Outcome::default(), "0.4.0"), expected);
        expected["cniVersion"] = json!("1.1.0");
        expected["ips"][0].as_object_mut().unwrap().remove("version");
        expected["interfaces"][1]["mtu"] = json!(1400);
        expected["routes"][0]["priority"] = json!(7);
        assert_eq!(result(Outcome::default(), "1.1.0"), expected);
    }

    #[test]
    fn reads_its_own_results_of_all_versions() {
        for version in Version::ALL {
            let read = Outcome::parse(result(Outcome::default(), version).to_string().as_bytes()).unwrap();
            assert_eq!(read.ips[0].address.to_string(), "10.32.0.2/12", "{version}");
            assert_eq!(
                read.gateway(read.routes[0].dst),
                Some([10, 32, 0, 1].into()),
                "{version}"
            );
        }
    }

    #[test]
    fn an_earlier_result_passes_through_and_is_not_checked() {
        let before = br#"{"interfaces": [{"name": "net1", "pciID": "0:1"}], "ips": [{"address": "192.0.2.2/24", "interface": 0}],
            "routes": [{"dst": "198.51.100.0/24", "gw": "192.0.2.1", "table": 7}], "dns": null}"#;
        let after = result(Outcome::parse(before).unwrap(), "1.1.0");
        assert_eq!(
            (&after["interfaces"][0]["pciID"], &after["routes"][0]["table"]),
            (&json!("0:1"), &json!(7))
        );
        assert_eq!(after["ips"][1]["interface"], 2);
        let (after, mut found) = (
            Outcome::parse(after.to_string().as_bytes()).unwrap(),
            added().interface,
        );
        assert_eq!(after.missing_from(&found), None);
        found.routes.clear();
        assert_eq!(after.missing_from(&found).unwrap(), "the route to 0.0.0.0/0");
        found.addresses.clear();
        assert_eq!(after.missing_from(&found).unwrap(), "the address 10.32.0.2/12");
    }
}
