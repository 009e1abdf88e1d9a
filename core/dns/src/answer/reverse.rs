//! Reverse names of addresses: the four octets backwards, below `in-addr.arpa`, or 32 digits below `ip6.arpa`.

use std::net::{Ipv4Addr, Ipv6Addr};

use ipnetwork::Ipv4Network;
use model::Ipv6Prefix;

/// Number of labels of the reverse name of an address
pub(super) const ADDRESS_LABELS: usize = 4 + 2;

/// Name below `in-addr.arpa`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Reverse {
    octets: [u8; 4],
    /// Number of octets in the name
    known: u8,
    /// True if further labels precede the octets
    more: bool,
}

impl Reverse {
    /// Parses a name in lower case
    pub(super) fn read(name: &str) -> Option<Self> {
        let numbers = name.strip_suffix(".in-addr.arpa")?;
        let mut reverse = Self {
            octets: [0; 4],
            known: 0,
            more: false,
        };
        for label in numbers.rsplit('.') {
            let number = label
                .parse::<u8>()
                .ok()
                .filter(|number| number.to_string() == label);
            match (number, reverse.octets.get_mut(usize::from(reverse.known))) {
                (Some(number), Some(octet)) => {
                    *octet = number;
                    reverse.known = reverse.known.saturating_add(1);
                }
                (None, _) | (_, None) => {
                    reverse.more = true;
                    break;
                }
            }
        }
        Some(reverse)
    }

    /// Returns the address, if the name is a complete one
    pub(super) fn address(self) -> Option<Ipv4Addr> {
        (self.known == 4 && !self.more).then(|| self.octets.into())
    }

    /// Returns true if the name has fewer than four octets and so can only have others below it
    pub(super) const fn is_between(self) -> bool {
        self.known < 4 && !self.more
    }

    /// Returns the number of labels of the widest zone at an octet boundary that contains the name and lies inside
    /// one of the networks
    pub(super) fn authority(self, networks: &[Ipv4Network]) -> Option<usize> {
        let holds = |network: &&Ipv4Network| {
            network.prefix() <= self.known.saturating_mul(8) && network.contains(self.octets.into())
        };
        let widest = networks
            .iter()
            .filter(holds)
            .map(|network| network.prefix())
            .min()?;
        Some(usize::from(widest.div_ceil(8).max(1)).saturating_add(2))
    }
}

/// Number of labels of the reverse name of an IPv6 prefix
pub(super) const PREFIX_LABELS: usize = PREFIX_DIGITS + 2;

const PREFIX_DIGITS: usize = Ipv6Prefix::LENGTH as usize / 4;
const ADDRESS_DIGITS: usize = 32;

/// Number of labels of the reverse name of an IPv6 address
pub(super) const IPV6_LABELS: usize = ADDRESS_DIGITS + 2;

/// Returns the IPv6 address with this reverse name, in lower case
pub(super) fn ipv6_address(name: &str) -> Option<Ipv6Addr> {
    let labels = name.strip_suffix(".ip6.arpa")?.rsplit('.');
    let mut digits = labels
        .clone()
        .map(|label| label.parse::<char>().ok()?.to_digit(16));
    let bits = digits.try_fold(0, |bits: u128, digit| Some(bits << 4 | u128::from(digit?)))?;
    (labels.count() == ADDRESS_DIGITS).then_some(Ipv6Addr::from_bits(bits))
}

/// Name at or below the reverse name of the IPv6 prefix
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BelowPrefix {
    /// That of the address which is derived from this one
    Derived(Ipv4Addr),
    /// It has too few digits, and so only others below it
    Between,
    Invalid,
}

impl BelowPrefix {
    /// Parses a name in lower case
    pub(super) fn read(name: &str, prefix: Ipv6Prefix) -> Option<Self> {
        let labels = name.strip_suffix(".ip6.arpa")?.rsplit('.');
        let digits = labels
            .clone()
            .map_while(|label| label.parse::<char>().ok()?.to_digit(16));
        let padded = digits.clone().chain(std::iter::repeat(0)).take(ADDRESS_DIGITS);
        let bits = padded.fold(0, |bits: u128, digit| bits << 4 | u128::from(digit));
        let ipv4 = prefix.ipv4_of(Ipv6Addr::from_bits(bits))?;
        match digits.count() {
            ..PREFIX_DIGITS => None,
            known if known > ADDRESS_DIGITS || known < labels.count() => Some(Self::Invalid),
            ADDRESS_DIGITS => Some(Self::Derived(ipv4)),
            _ => Some(Self::Between),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_reversed_octets_in_canonical_form_only() {
        let read = |name: &str| Reverse::read(name).map(|reverse| (reverse.address(), reverse.is_between()));
        assert_eq!(
            read("1.0.32.10.in-addr.arpa"),
            Some((Some([10, 32, 0, 1].into()), false))
        );
        assert_eq!(read("32.10.in-addr.arpa"), Some((None, true)));
        for rest in [
            "x.1.0.32.10",
            "01.0.32.10",
            "256.0.32.10",
            "+1.0.32.10",
            "x.32.10",
            ".0.32.10",
        ] {
            assert_eq!(
                read(&format!("{rest}.in-addr.arpa")),
                Some((None, false)),
                "{rest}"
            );
        }
        assert_eq!(read("in-addr.arpa"), None);
        assert_eq!(read("1.0.32.10.ip6.arpa"), None);
    }

    #[test]
    fn authority_is_widest_zone_inside_network() {
        let networks = ["10.32.0.0/12", "192.0.2.128/25", "10.32.7.0/24"].map(|text| text.parse().unwrap());
        let authority = |name: &str| {
            let reverse = Reverse::read(&format!("{name}.in-addr.arpa")).unwrap();
            reverse.authority(&networks)
        };
        assert_eq!(authority("1.7.32.10"), Some(4));
        assert_eq!(authority("x.1.7.47.10"), Some(4));
        assert_eq!(authority("32.10"), Some(4));
        assert_eq!(authority("1.7.48.10"), None);
        assert_eq!(authority("10"), None);
        assert_eq!(authority("129.2.0.192"), Some(6));
        assert_eq!(authority("1.2.0.192"), None);
        assert_eq!(authority("2.0.192"), None);
    }
}
