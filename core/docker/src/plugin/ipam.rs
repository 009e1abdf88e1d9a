//! Messages of the IPAM driver.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::network::or_empty;

/// Requirements of the driver
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct IpamCapabilities {
    /// Docker has to choose the MAC address before the IP address
    #[serde(rename = "RequiresMACAddress")]
    pub requires_mac_address: bool,
    /// Docker has to repeat its requests after a restart
    #[serde(rename = "RequiresRequestReplay")]
    pub requires_request_replay: bool,
}

/// Names of the address spaces
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct AddressSpaces {
    /// Address space for networks on one host
    pub local_default_address_space: String,
    /// Address space for networks across hosts
    pub global_default_address_space: String,
}

/// Request for a network's subnet
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PoolRequest {
    /// Address space
    #[serde(deserialize_with = "or_empty")]
    pub address_space: String,
    /// Subnet with prefix length; empty for any
    #[serde(deserialize_with = "or_empty")]
    pub pool: String,
    /// Part of the subnet to allocate addresses from; empty for the whole subnet
    #[serde(deserialize_with = "or_empty")]
    pub sub_pool: String,
    /// Driver options
    #[serde(deserialize_with = "or_empty")]
    pub options: BTreeMap<String, String>,
    /// True for an IPv6 subnet
    #[serde(deserialize_with = "or_empty")]
    pub v6: bool,
}

impl PoolRequest {
    /// Returns true if it leaves the choice to the driver, as a client of Docker 29 does with `0.0.0.0/24`
    pub fn is_for_any(&self) -> bool {
        let subnet = self.pool.parse::<ipnetwork::IpNetwork>();
        self.pool.is_empty() || subnet.is_ok_and(|subnet| subnet.ip().is_unspecified())
    }
}

/// Subnet of a network
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct PoolAnswer {
    /// Id of the subnet in later requests
    #[serde(rename = "PoolID")]
    pub pool_id: String,
    /// Subnet with prefix length
    pub pool: String,
    /// Additional data
    pub data: BTreeMap<String, String>,
}

/// Release of a subnet
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default)]
pub struct PoolReleased {
    /// Id of the subnet
    #[serde(rename = "PoolID", deserialize_with = "or_empty")]
    pub pool_id: String,
}

/// Request for an address
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AddressRequest {
    /// Id of the subnet
    #[serde(rename = "PoolID", deserialize_with = "or_empty")]
    pub pool_id: String,
    /// Address without prefix length; empty for any
    #[serde(deserialize_with = "or_empty")]
    pub address: String,
    /// Driver options
    #[serde(deserialize_with = "or_empty")]
    pub options: BTreeMap<String, String>,
}

/// Option of a request for the subnet's gateway
const GATEWAY: (&str, &str) = ("RequestAddressType", "com.docker.network.gateway");
/// Option with the name of the endpoint, which is that of its container
const ENDPOINT_NAME: &str = "com.docker.network.endpoint.name";

impl AddressRequest {
    /// Returns the name of the container, which only versions of Docker after 28.5 send
    pub fn container_name(&self) -> Option<&str> {
        self.options.get(ENDPOINT_NAME).map(String::as_str)
    }

    /// Returns true if the address is for the subnet's gateway, not for a container
    pub fn is_gateway(&self) -> bool {
        let (name, value) = GATEWAY;
        self.options.get(name).is_some_and(|given| given == value)
    }
}

/// Address of a container
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct AddressAnswer {
    /// Address with prefix length
    pub address: String,
    /// Additional data
    pub data: BTreeMap<String, String>,
}

/// Release of an address
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AddressReleased {
    /// Id of the subnet
    #[serde(rename = "PoolID", deserialize_with = "or_empty")]
    pub pool_id: String,
    /// Address without prefix length
    #[serde(deserialize_with = "or_empty")]
    pub address: String,
}

/// Error of the IPAM driver
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct IpamFailure {
    /// Cause and remedy; Docker shows the text to its client
    pub error: String,
}
