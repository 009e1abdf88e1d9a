//! Containers on the network.

use ipnetwork::IpNetwork;
use model::{ContainerId, IfName, Mac};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema::Network;
use crate::{AddressSpecs, ContainerSpec};

/// Attaches a container to the network, or adds addresses to an attached one
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AttachRequest {
    /// The container
    pub container: ContainerSpec,
    /// Its addresses; without any, the interface has no address
    #[serde(default)]
    pub addresses: AddressSpecs,
    /// Also route 224.0.0.0/4 to the interface
    #[serde(default = "yes")]
    pub multicast_route: bool,
    /// Also publish the container's name in DNS
    #[serde(default = "yes")]
    pub dns: bool,
    /// DNS name to publish instead of the container's own
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Id that survives the container's process; by default derived from `container`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<ContainerId>,
    /// Accept addresses of networks that the host reaches through other devices
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

fn yes() -> bool {
    true
}

/// Reply to a request to attach a container, whether or not it was attached before
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Attached {
    /// Id of the container
    pub container: ContainerId,
    /// The interface in the container
    pub interface: IfName,
    /// The interface's MAC address
    pub mac: Mac,
    /// All its addresses on the network, including earlier ones
    #[schemars(with = "Vec<Network>")]
    pub addresses: Vec<IpNetwork>,
    /// Addresses granted by this request
    #[serde(default)]
    #[schemars(with = "Vec<Network>")]
    pub granted: Vec<IpNetwork>,
    /// Parts of the request without effect, such as a DNS name beyond the limit; one line each
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Removes addresses from a container
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DetachRequest {
    /// The container
    pub container: ContainerSpec,
    /// The addresses; a subnet means all addresses in it, and an empty list all addresses
    #[serde(default)]
    pub addresses: AddressSpecs,
}

/// Reply to a request to remove addresses
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Detached {
    /// Id of the container
    pub container: ContainerId,
    /// Removed addresses
    #[schemars(with = "Vec<Network>")]
    pub addresses: Vec<IpNetwork>,
    /// The container had no other address, so its interface was removed
    pub interface_removed: bool,
}

/// A container on the network
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Attachment {
    /// Id of the container
    pub container: ContainerId,
    /// Its network namespace: the path or name used to attach it
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub netns: Option<String>,
    /// Name of its interface in the request, unless that is `ethwe`; a container has an entry for each interface
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interface: Option<IfName>,
    /// The host's end of its interface
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_interface: Option<IfName>,
    /// Its interface's MAC address
    pub mac: Mac,
    /// Its addresses
    #[schemars(with = "Vec<Network>")]
    pub addresses: Vec<IpNetwork>,
    /// Its DNS names
    #[serde(default)]
    pub names: Vec<String>,
    /// The pod of Kubernetes that it is, as `NAMESPACE/NAME`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
}

/// Number of characters that stand for a long id, as in Docker
pub const SHORT_ID: usize = 12;

/// Shortens an id that a container runtime generated; other names stay unchanged
pub fn short_id(id: &str) -> &str {
    let is_generated = id.len() >= 32 && id.bytes().all(|b| b.is_ascii_hexdigit());
    if is_generated {
        id.get(..SHORT_ID).unwrap_or(id)
    } else {
        id
    }
}

/// Directories with the namespaces of `ip netns`; the first one is usually the same as the second
pub const NETNS_DIRECTORIES: [&str; 2] = ["/run/netns", "/var/run/netns"];

impl Attachment {
    /// Returns its first DNS name, its pod, or its id
    pub fn title(&self) -> &str {
        let name = self.names.first().or(self.pod.as_ref());
        name.map_or_else(|| short_id(self.container.as_str()), String::as_str)
    }

    /// Removes the hostname that its runtime has made of its id from `names`, unless it has no other name
    pub fn hide_default_hostname(&mut self) {
        if self.names.iter().any(|name| !model::is_default_hostname(name)) {
            self.names.retain(|name| !model::is_default_hostname(name));
        }
    }

    /// Returns its pod and its DNS names
    pub fn all_names(&self) -> Vec<String> {
        [self.pod.as_slice(), &self.names].concat()
    }

    /// Returns true for its id or pod, for 12 or more first characters of a long id, and for any form of its namespace
    pub fn is_called(&self, name: &str) -> bool {
        let id = self.container.as_str();
        let is_netns = |path: &str| {
            let mut below = NETNS_DIRECTORIES.iter().filter_map(|dir| path.strip_prefix(dir));
            path == name
                || below.any(|rest| rest.strip_prefix('/') == Some(name))
                || path == format!("/proc/{name}/ns/net")
        };
        id == name
            || self.pod.as_deref() == Some(name)
            || (name.len() >= SHORT_ID && id.starts_with(name))
            || self.netns.as_deref().is_some_and(is_netns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_fields_have_defaults() {
        let request: AttachRequest = serde_json::from_str(r#"{"container":"c1"}"#).unwrap();
        assert!(request.multicast_route && request.addresses.is_empty());
    }

    #[test]
    fn refuses_unknown_fields_and_invalid_values() {
        for wrong in [
            r#"{"container":"c1","addreses":[]}"#,
            r#"{"container":"","addresses":[]}"#,
            r#"{"container":"c1","addresses":["10.0.1.1"]}"#,
            r#"{"addresses":["10.0.1.1/24"]}"#,
        ] {
            assert!(serde_json::from_str::<AttachRequest>(wrong).is_err(), "{wrong}");
        }
    }
}
