//! Reverse names of addresses: the four octets backwards, below `in-addr.arpa`.

use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;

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
