//! Addresses of one container.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::Deref;

use ipnetwork::{IpNetwork, Ipv4Network};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use crate::ADDRESSES_LIMIT;
use crate::bounded::bounded;
use crate::schema::Network;

/// Addresses that one container can have together, at most [`ADDRESSES_LIMIT`]
///
/// Each is a host address with its prefix length. Several may share a network. Overlapping networks of different
/// size are refused, because the container would have two routes to the same address.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Addresses(#[schemars(with = "Vec<Network>")] Vec<IpNetwork>);

impl Deref for Addresses {
    type Target = [IpNetwork];

    fn deref(&self) -> &[IpNetwork] {
        &self.0
    }
}

impl TryFrom<Vec<IpNetwork>> for Addresses {
    type Error = AddressesError;

    fn try_from(list: Vec<IpNetwork>) -> Result<Self, AddressesError> {
        if list.len() > ADDRESSES_LIMIT {
            return Err(AddressesError::TooMany(list.len()));
        }
        for (at, &address) in list.iter().enumerate() {
            if !is_station(address) {
                return Err(AddressesError::NotAStation(address));
            }
            for &earlier in list.iter().take(at) {
                if earlier.ip() == address.ip() {
                    return Err(AddressesError::Duplicate(address.ip()));
                }
                if earlier.prefix() != address.prefix()
                    && (earlier.contains(address.network()) || address.contains(earlier.network()))
                {
                    return Err(AddressesError::Overlap(earlier, address));
                }
            }
        }
        Ok(Self(list))
    }
}

impl<'de> Deserialize<'de> for Addresses {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let texts: Vec<String> = bounded::<_, _, ADDRESSES_LIMIT>(deserializer)?;
        let list: Result<Vec<_>, _> = texts.iter().map(|text| parse_cidr(text)).collect();
        list.and_then(Self::try_from).map_err(serde::de::Error::custom)
    }
}

/// Parses an address or a network with its prefix length, such as `10.0.1.1/24`
///
/// Stricter than the parser of [`IpNetwork`], which accepts an address without a prefix length.
pub fn parse_cidr(text: &str) -> Result<IpNetwork, AddressesError> {
    let error = || AddressesError::Malformed(text.chars().take(64).collect());
    let (address, prefix) = text.split_once('/').ok_or_else(error)?;
    let address: IpAddr = address.parse().map_err(|_bad| error())?;
    if prefix.is_empty() || prefix.len() > 3 || !prefix.bytes().all(|b| b.is_ascii_digit()) {
        return Err(error());
    }
    let prefix = prefix.parse().map_err(|_bad| error())?;
    IpNetwork::new(address, prefix).map_err(|_bad| error())
}

/// Returns the IPv4 addresses in a list, without their prefix lengths
pub fn ipv4_addresses(addresses: &[IpNetwork]) -> Vec<Ipv4Addr> {
    ipv4_networks(addresses)
        .iter()
        .map(|network| network.ip())
        .collect()
}

/// Returns the IPv4 addresses in a list
pub fn ipv4_networks(addresses: &[IpNetwork]) -> Vec<Ipv4Network> {
    let ipv4 = addresses.iter().filter_map(|address| match address {
        IpNetwork::V4(address) => Some(*address),
        IpNetwork::V6(_) => None,
    });
    ipv4.collect()
}

fn is_station(address: IpNetwork) -> bool {
    let ip = address.ip();
    if address.prefix() == 0 || ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() {
        return false;
    }
    match address {
        IpNetwork::V4(v4) => v4.prefix() >= 31 || (v4.ip() != v4.network() && v4.ip() != v4.broadcast()),
        IpNetwork::V6(v6) => v6.prefix() >= 127 || v6.ip() != v6.network(),
    }
}

/// Invalid addresses for a container
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressesError {
    /// Not an address with a prefix length
    #[error("invalid address {0:?}: expected ADDRESS/PREFIX, for example 10.0.1.1/24")]
    Malformed(String),
    /// Network address, broadcast address or reserved address
    #[error("{0} is not a host address: it is the network address, the broadcast address, or reserved")]
    NotAStation(IpNetwork),
    /// The same address twice
    #[error("address {0} is given twice")]
    Duplicate(IpAddr),
    /// One network contains the other
    #[error(
        "{0} overlaps {1}: one interface cannot be in both subnets; give it one of them, or connect the container to both networks with Docker or podman"
    )]
    Overlap(IpNetwork, IpNetwork),
    /// More than [`ADDRESSES_LIMIT`]
    #[error("{0} addresses are more than one container can have (64)")]
    TooMany(usize),
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn addresses(texts: &[&str]) -> Result<Addresses, AddressesError> {
        let list: Result<Vec<_>, _> = texts.iter().map(|text| parse_cidr(text)).collect();
        list.and_then(Addresses::try_from)
    }

    #[test]
    fn keeps_host_bits() {
        for list in [
            &["10.0.1.1/24"][..],
            &["10.0.1.1/24", "10.0.1.2/24", "10.0.2.1/24"],
            &["10.0.1.0/31", "10.0.1.7/32", "fd00::1/64"],
            &[],
        ] {
            let parsed = addresses(list).unwrap();
            let texts: Vec<String> = parsed.iter().map(ToString::to_string).collect();
            assert_eq!(texts, list);
        }
    }

    #[test]
    fn reports_each_error_in_one_line() {
        for (list, expected) in [
            (&["10.0.1.1"][..], "invalid address \"10.0.1.1\""),
            (&["10.0.1.1/33"], "invalid address"),
            (&["10.0.1.1/"], "invalid address"),
            (&["10.0.1.1/+8"], "invalid address"),
            (&["10.0.1/24"], "invalid address"),
            (&["10.0.1.1/255.255.255.0"], "invalid address"),
            (&["10.0.1.0/24"], "not a host address"),
            (&["10.0.1.255/24"], "not a host address"),
            (&["127.0.0.1/8"], "not a host address"),
            (&["224.0.0.1/24"], "not a host address"),
            (&["10.0.1.1/0"], "not a host address"),
            (&["fd00::/64"], "not a host address"),
            (&["10.0.1.1/24", "10.0.1.1/24"], "10.0.1.1 is given twice"),
            (&["10.0.1.1/24", "10.0.1.1/16"], "10.0.1.1 is given twice"),
            (
                &["10.0.1.1/24", "10.0.2.1/16"],
                "10.0.1.1/24 overlaps 10.0.2.1/16",
            ),
        ] {
            let error = addresses(list).unwrap_err().to_string();
            assert!(
                error.contains(expected) && !error.contains('\n'),
                "{list:?}: {error}"
            );
        }
        let many: Vec<String> = (1..=65).map(|n| format!("10.0.1.{n}/24")).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        assert_eq!(addresses(&many), Err(AddressesError::TooMany(65)));
    }

    proptest! {
        #[test]
        fn accepts_arbitrary_text(text: String) {
            let _ = parse_cidr(&text);
        }
    }
}
