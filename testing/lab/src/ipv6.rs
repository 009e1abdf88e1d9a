//! The IPv6 address that goes with each IPv4 address of the lab; it shares no code with the product.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::Result;

use crate::topology::Host;

/// The flag that gives containers their addresses
pub const PREFIX_FLAG: &str = "--ipv6-prefix=fd00:77::/96";

/// A version of IP
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum IpVersion {
    /// IPv4
    V4,
    /// IPv6
    V6,
}

impl IpVersion {
    /// Both versions
    pub const ALL: [Self; 2] = [Self::V4, Self::V6];

    /// Returns the address that the container, Service or host with an IPv4 address has in this version
    pub fn of(self, address: Ipv4Addr) -> IpAddr {
        let bits = address.to_bits();
        let [high, low] = [(bits >> 16) as u16, bits as u16];
        match (self, address.octets()) {
            (Self::V4, _) => address.into(),
            (Self::V6, [10, 96, ..]) => [0xfd00, 0x96, 0, 0, 0, 0, 0, low].into(),
            (Self::V6, [192, 168, segment, host]) => {
                [0x2001, 0xdb8, segment.into(), 0, 0, 0, 0, host.into()].into()
            }
            (Self::V6, _) => [0xfd00, 0x77, 0, 0, 0, 0, high, low].into(),
        }
    }

    /// Returns that address with a port
    pub fn at(self, address: Ipv4Addr, port: u16) -> SocketAddr {
        SocketAddr::new(self.of(address), port)
    }

    /// Returns a port on all addresses
    pub fn any(self, port: u16) -> SocketAddr {
        match self {
            Self::V4 => (Ipv4Addr::UNSPECIFIED, port).into(),
            Self::V6 => (Ipv6Addr::UNSPECIFIED, port).into(),
        }
    }
}

impl Host {
    /// Gives each of its links an IPv6 address
    pub fn add_ipv6(&self) -> Result<()> {
        self.legs().iter().try_for_each(|leg| {
            let address = format!("{}/64", IpVersion::V6.of(leg.address));
            self.namespace()
                .ip(&["address", "add", &address, "dev", &leg.device, "nodad"])
                .map(drop)
        })
    }
}
