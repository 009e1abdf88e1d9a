//! Subnets of networks, with ids for the IPAM driver.
//!
//! The id contains all data of the subnet, so that the driver has no state: `weave/10.3.0.0/24`, or
//! `weave/10.3.0.0/24/10.3.0.128/25` with a smaller allocation range.

use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use ipnetwork::Ipv4Network;

use super::ipam::PoolRequest;

/// The subnet of a network
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pool {
    /// The subnet
    pub subnet: Ipv4Network,
    /// Part of the subnet to allocate addresses from; absent for the whole subnet
    pub part: Option<Ipv4Network>,
}

/// Invalid subnet or address
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PoolError {
    /// IPv6 subnet
    #[error(
        "weave has no IPv6 addresses to give: launch it with --ipv6-prefix, or create the network without \
         --ipv6 (enable_ipv6 in compose)"
    )]
    Ipv6,
    /// Not a network address with prefix length
    #[error("invalid subnet {0:?}: expected a subnet such as 10.3.0.0/24")]
    NoSubnet(String),
    /// The allocation range is outside the subnet
    #[error("the range {part} is not in the subnet {subnet}")]
    NoPart {
        /// The allocation range
        part: Ipv4Network,
        /// The subnet
        subnet: Ipv4Network,
    },
    /// The address is outside the subnet
    #[error("{address} is not an address in the subnet {subnet}")]
    NoAddress {
        /// The address
        address: String,
        /// The subnet
        subnet: Ipv4Network,
    },
}

impl Pool {
    /// Returns the requested subnet, or `default` if the request leaves the choice
    pub fn of(request: &PoolRequest, default: Ipv4Network) -> Result<Self, PoolError> {
        if request.v6 {
            return Err(PoolError::Ipv6);
        }
        let subnet = match request.pool.as_str() {
            _ if request.is_for_any() => default,
            text => network(text)?,
        };
        let part = match request.sub_pool.as_str() {
            "" => None,
            text => Some(network(text)?),
        };
        match part.filter(|part| !part.is_subnet_of(subnet)) {
            Some(part) => Err(PoolError::NoPart { part, subnet }),
            None => Ok(Self { subnet, part }),
        }
    }

    /// Returns the range to allocate addresses from
    pub fn allocation_range(&self) -> Ipv4Network {
        self.part.unwrap_or(self.subnet)
    }

    /// Parses an address in the subnet, and adds the prefix length
    pub fn address(&self, text: &str) -> Result<Ipv4Network, PoolError> {
        let refused = || PoolError::NoAddress {
            address: text.to_owned(),
            subnet: self.subnet,
        };
        let address: Ipv4Addr = text.parse().map_err(|_no_address| refused())?;
        if !self.subnet.contains(address) {
            return Err(refused());
        }
        Ipv4Network::new(address, self.subnet.prefix()).map_err(|_no_prefix| refused())
    }
}

fn network(text: &str) -> Result<Ipv4Network, PoolError> {
    let refused = || PoolError::NoSubnet(text.to_owned());
    let network: Ipv4Network = text.parse().map_err(|_no_network| refused())?;
    match text.contains('/') && network.ip() == network.network() {
        true => Ok(network),
        false => Err(refused()),
    }
}

/// Prefix of an id
const PREFIX: &str = "weave/";

impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", self.subnet)?;
        match self.part {
            Some(part) => write!(f, "/{part}"),
            None => Ok(()),
        }
    }
}

impl FromStr for Pool {
    type Err = PoolError;

    fn from_str(text: &str) -> Result<Self, PoolError> {
        let refused = || PoolError::NoSubnet(text.to_owned());
        let parts: Vec<&str> = text
            .strip_prefix(PREFIX)
            .ok_or_else(refused)?
            .split('/')
            .collect();
        let (pool, sub_pool) = match parts.as_slice() {
            [ip, prefix] => (format!("{ip}/{prefix}"), String::new()),
            [ip, prefix, part, part_prefix] => (format!("{ip}/{prefix}"), format!("{part}/{part_prefix}")),
            _ => return Err(refused()),
        };
        let request = PoolRequest {
            sub_pool,
            ..PoolRequest::default()
        };
        Self::of(&request, network(&pool)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(pool: &str, sub_pool: &str) -> PoolRequest {
        PoolRequest {
            pool: pool.to_owned(),
            sub_pool: sub_pool.to_owned(),
            ..PoolRequest::default()
        }
    }

    #[test]
    fn id_contains_the_whole_subnet() {
        let default = "10.32.0.0/12".parse().unwrap();
        struct Case {
            pool: &'static str,
            part: &'static str,
            id: &'static str,
        }
        for Case { pool, part, id } in [
            Case {
                pool: "",
                part: "",
                id: "weave/10.32.0.0/12",
            },
            Case {
                pool: "10.3.0.0/24",
                part: "",
                id: "weave/10.3.0.0/24",
            },
            Case {
                pool: "10.3.0.0/24",
                part: "10.3.0.128/25",
                id: "weave/10.3.0.0/24/10.3.0.128/25",
            },
        ] {
            let pool = Pool::of(&request(pool, part), default).unwrap();
            assert_eq!(pool.to_string(), id);
            assert_eq!(id.parse(), Ok(pool));
        }
    }

    #[test]
    fn refuses_invalid_subnets() {
        let default = "10.32.0.0/12".parse().unwrap();
        for (pool, part) in [
            ("10.3.0.1/24", ""),
            ("10.3.0.0", ""),
            ("fd00::/64", ""),
            ("10.3.0.0/24", "10.4.0.0/25"),
            ("10.3.0.0/24", "10.3.0.0/16"),
        ] {
            assert!(Pool::of(&request(pool, part), default).is_err(), "{pool} {part}");
        }
        let v6 = PoolRequest {
            v6: true,
            ..PoolRequest::default()
        };
        assert_eq!(Pool::of(&v6, default), Err(PoolError::Ipv6));
        for id in [
            "",
            "weave/",
            "weave/10.3.0.0",
            "10.3.0.0/24",
            "weave/10.3.0.0/24/10.3.0.0",
            "weave/a/b/c/d/e",
        ] {
            assert!(id.parse::<Pool>().is_err(), "{id}");
        }
    }

    #[test]
    fn address_has_to_be_in_the_subnet() {
        let pool: Pool = "weave/10.3.0.0/24/10.3.0.128/25".parse().unwrap();
        assert_eq!(pool.allocation_range().to_string(), "10.3.0.128/25");
        assert_eq!(pool.address("10.3.0.7").unwrap().to_string(), "10.3.0.7/24");
        for text in ["", "10.4.0.7", "10.3.0.7/24", "fd00::1"] {
            assert!(pool.address(text).is_err(), "{text}");
        }
    }
}
