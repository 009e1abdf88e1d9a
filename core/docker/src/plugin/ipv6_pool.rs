//! The IPv6 subnet that a network has of its own, and its automatic addresses.
//!
//! These follow from the IPv4 addresses, which are unique across hosts already. The id contains all data of the subnet.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

use ipnetwork::{Ipv4Network, Ipv6Network};

/// Prefix of an id
const PREFIX: &str = "weave-own-ipv6/";

/// The bits of an IPv6 address before those that can hold a whole IPv4 address
const BEFORE_IPV4: u8 = 96;

/// An IPv6 subnet
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ipv6Pool {
    /// The IPv4 subnet of the same network
    pub ipv4: Ipv4Network,
    /// The subnet
    pub subnet: Ipv6Network,
    /// The part of it that has the automatic addresses
    pub range: Ipv6Network,
}

impl Ipv6Pool {
    /// Returns the subnet with this id; none for any other id
    pub fn from_id(id: &str) -> Option<Self> {
        let mut parts = id.strip_prefix(PREFIX)?.split(',');
        Some(Self {
            ipv4: parts.next()?.parse().ok()?,
            subnet: parts.next()?.parse().ok()?,
            range: parts.next()?.parse().ok()?,
        })
    }

    /// Returns the part of an IPv4 subnet that is as large as a smaller IPv6 range; none if that has room for all
    pub(crate) fn room_in(ipv4: Ipv4Network, range: Ipv6Network) -> Option<Ipv4Network> {
        let length = range
            .prefix()
            .checked_sub(BEFORE_IPV4)
            .filter(|length| *length > ipv4.prefix())?;
        Ipv4Network::new(ipv4.network(), length).ok()
    }

    /// Returns the addresses for a container with this IPv4 address: its own, then others in case that one is taken
    pub fn candidates(&self, ipv4: Ipv4Addr) -> impl Iterator<Item = Ipv6Addr> {
        let host_bits = !self.range.mask().to_bits();
        let offset = u128::from(ipv4.to_bits() & !self.ipv4.mask().to_bits());
        let own = match self.range.prefix().saturating_sub(BEFORE_IPV4) {
            0 => ipv4.to_bits().into(),
            // Files put their fixed addresses at the bottom or at the very top, so the upper half begins here.
            length if length < self.ipv4.prefix() => (host_bits ^ (host_bits >> 1)) | offset,
            _as_small => offset,
        };
        // The next ones belong to the next containers of this host, so the search goes down from the top.
        let others = (1..=host_bits).rev();
        let first = self.range.network().to_bits();
        // The first address of a subnet is the anycast address of its routers.
        let offsets = Some(own & host_bits)
            .filter(|own| *own != 0)
            .into_iter()
            .chain(others);
        offsets.map(move |offset| Ipv6Addr::from_bits(first | offset))
    }
}

/// The id of the subnet
impl fmt::Display for Ipv6Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{},{},{}", self.ipv4, self.subnet, self.range)
    }
}

/// Returns true if a prefix of 96 bits, as that of weaved, makes the one subnet of the other
pub fn is_derived_subnet(ipv6: Ipv6Network, ipv4: Ipv4Network) -> bool {
    let last_bits = Ipv4Addr::from_bits(ipv6.network().to_bits() as u32);
    ipv6.prefix().checked_sub(BEFORE_IPV4) == Some(ipv4.prefix()) && last_bits == ipv4.network()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn automatic_addresses_follow_from_ipv4_in_ranges_of_any_size() {
        let ipv4 = "10.42.42.0/24".parse().unwrap();
        for (range, own, next, room) in [
            (
                "fd00:1::/64",
                "fd00:1::a2a:2a15",
                "fd00:1::ffff:ffff:ffff:ffff",
                None,
            ),
            ("fd00:1::/96", "fd00:1::a2a:2a15", "fd00:1::ffff:ffff", None),
            ("fd00:1::/112", "fd00:1::8015", "fd00:1::ffff", None),
            ("fd00:1::100/120", "fd00:1::115", "fd00:1::1ff", None),
            ("fd00:1::/124", "fd00:1::5", "fd00:1::f", Some("10.42.42.0/28")),
        ] {
            let range = range.parse().unwrap();
            let pool = Ipv6Pool {
                ipv4,
                subnet: range,
                range,
            };
            let found = Vec::from_iter(
                pool.candidates([10, 42, 42, 21].into())
                    .take(2)
                    .map(|one| one.to_string()),
            );
            assert_eq!(found, [own, next], "{range}");
            assert_eq!(
                Ipv6Pool::room_in(ipv4, range),
                room.map(|room| room.parse().unwrap()),
                "{range}"
            );
            assert_eq!(Ipv6Pool::from_id(&pool.to_string()), Some(pool));
        }
    }
}
