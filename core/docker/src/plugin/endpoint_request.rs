//! The endpoint that Docker requests from the network driver.

use std::net::Ipv4Addr;

use super::network::CreateEndpoint;
use crate::connected::{container_key, text};
use crate::create::{INTERFACE, option};

/// A requested endpoint
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestedEndpoint {
    /// Id of the container in weaved
    pub key: String,
    /// Requested addresses, separated by blanks; empty for one of the default subnet
    pub addresses: String,
    /// Full DNS name, if any
    pub name: Option<String>,
    /// The request is from the proxy
    pub by_proxy: bool,
    /// Name server of the container that weaved has to provide
    pub dns_server: Option<Ipv4Addr>,
    /// The interface is to have the name [`INTERFACE`]
    pub renames_interface: bool,
}

impl From<&CreateEndpoint> for RequestedEndpoint {
    /// Driver options, which the proxy sets, take precedence over the address that Docker allocated
    fn from(request: &CreateEndpoint) -> Self {
        let option = |name| text(&request.options, name);
        let address = &request.interface.address;
        Self {
            key: container_key(&request.options, &request.endpoint_id, address),
            addresses: option(option::ADDRESSES).unwrap_or(address).to_owned(),
            name: option(option::NAME).map(str::to_owned),
            by_proxy: option(option::CONTAINER).is_some(),
            dns_server: option(option::DNS_SERVER).and_then(|text| text.parse().ok()),
            renames_interface: option(option::INTERFACE) == Some(INTERFACE),
        }
    }
}
