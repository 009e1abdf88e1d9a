//! Network between hosts.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Underlay network of this host
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Underlay {
    /// MTU of the device of the default route; without one, the largest MTU among the devices that are up and have a
    /// global IPv4 address; that of Ethernet if no device qualifies
    pub mtu: u16,
    /// Addresses of this host, without those of devices that are down or have no carrier
    pub addresses: BTreeSet<IpAddr>,
}

/// Returns the unspecified address of the same IP version
pub const fn unspecified_like(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    }
}
