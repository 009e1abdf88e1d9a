//! Addresses of the host itself on the network.

use ipnetwork::IpNetwork;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema::Network;
use crate::{AddressSpecs, ExposeTo};

/// Gives this host addresses on the network
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExposeRequest {
    /// The addresses
    pub addresses: AddressSpecs,
    /// DNS name of the addresses
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Masquerade traffic between containers and the outside with the addresses of this host
    #[serde(default = "yes")]
    pub masquerade: bool,
    /// Sources that reach containers through this host; absent keeps the previous setting, initially this host alone
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<ExposeTo>,
    /// Accept addresses of networks that the host reaches through other devices
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

fn yes() -> bool {
    true
}

/// Reply to a request to expose the host
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Exposed {
    /// Requested addresses
    #[schemars(with = "Vec<Network>")]
    pub addresses: Vec<IpNetwork>,
    /// Conditions that keep the addresses from working, one line each
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// Removes addresses from this host
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HideRequest {
    /// The addresses; an empty list means all
    #[serde(default)]
    pub addresses: AddressSpecs,
}

/// Reply to a request to remove addresses from this host
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Hidden {
    /// Removed addresses
    #[schemars(with = "Vec<Network>")]
    pub addresses: Vec<IpNetwork>,
}

/// The host's packet filter: traffic to weaved's ports and to containers
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostStatus {
    /// The packet filter that keeps containers from weaved's ports, beside weaved itself
    pub filter: PacketFilter,
    /// Reason for the missing filter
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter_error: Option<String>,
    /// The host's own addresses on the network
    #[serde(default)]
    #[schemars(with = "Vec<Network>")]
    pub exposed: Vec<IpNetwork>,
    /// Sources that reach containers through this host
    #[serde(default)]
    pub exposed_to: ExposeTo,
}

/// Packet filter of the kernel, by the program that writes its rules
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PacketFilter {
    /// Own table in nftables
    Nftables,
    /// Own chains in the table `filter`
    Iptables,
    /// No filter: both programs, or both parts of the kernel, are missing
    None,
}
