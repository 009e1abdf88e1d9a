//! The addresses that a container may learn: names on a network of Docker hold on that network.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use ipnetwork::Ipv4Network;
use smallvec::SmallVec;

use crate::Zone;

/// Subnets of Docker's networks, each with true if weaved chose it, so that it has no containers of other networks
pub type Networks = BTreeMap<Ipv4Network, bool>;

/// The view of one container
pub(super) struct Scope<'a> {
    networks: &'a Networks,
    /// Networks from which addresses are allocated
    ranges: &'a [Ipv4Network],
    outsiders: &'a BTreeSet<Ipv4Addr>,
    own: SmallVec<Ipv4Network, 3>,
}

fn subnet(address: Ipv4Addr, prefix: u8) -> Option<Ipv4Network> {
    Ipv4Network::new(Ipv4Network::new(address, prefix).ok()?.network(), prefix).ok()
}

impl<'a> Scope<'a> {
    pub(super) fn new(zone: &'a Zone, ranges: &'a [Ipv4Network], addresses: &[Ipv4Network]) -> Self {
        let own = addresses
            .iter()
            .filter_map(|address| subnet(address.ip(), address.prefix()));
        Self {
            networks: zone.networks(),
            outsiders: &zone.hints().outsiders,
            ranges,
            own: own.collect(),
        }
    }

    /// Returns the addresses of a name that the container may learn
    pub(super) fn visible(&self, all: &[(Ipv4Addr, u32)]) -> Vec<(Ipv4Addr, u32)> {
        // Otherwise any container on the shared network could take the name of a project's database.
        let has_own = all.iter().any(|(address, _)| self.is_on_own_network(*address));
        let is_visible = |(address, _): &(Ipv4Addr, u32)| match has_own {
            true => self.is_on_own_network(*address),
            false => self.has(*address),
        };
        all.iter().copied().filter(is_visible).collect()
    }

    /// Returns true for an address on one of the container's networks whose names hold only there
    fn is_on_own_network(&self, address: Ipv4Addr) -> bool {
        self.common_subnet(address)
            .is_some_and(|subnet| self.networks.get(&subnet) == Some(&true))
    }

    /// Returns the subnet of the network that has both the container and this address, unless that is the shared one
    pub(super) fn common_subnet(&self, address: Ipv4Addr) -> Option<Ipv4Network> {
        let is_common = |own: &Ipv4Network| own.contains(address) && self.networks.contains_key(own);
        self.own
            .iter()
            .copied()
            .find(is_common)
            .filter(|_subnet| !self.outsiders.contains(&address))
    }

    pub(super) fn has(&self, address: Ipv4Addr) -> bool {
        let is_network = |subnet: &Ipv4Network| self.networks.contains_key(subnet);
        if self.common_subnet(address).is_some() {
            return true;
        }
        let mut around = (1..=30).filter_map(|prefix| self.networks.get(&subnet(address, prefix)?));
        // A container that has just started may not be known yet.
        if !self.own.is_empty() && self.own.iter().all(is_network) {
            // Only addresses outside weaved's networks are left.
            around.next().is_none() && !self.ranges.iter().any(|range| range.contains(address))
        } else {
            self.outsiders.contains(&address) || !around.any(|is_chosen| *is_chosen)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_sees_its_networks_and_addresses_outside() {
        let net = |text: &str| text.parse::<Ipv4Network>().unwrap();
        let networks = [
            ("10.33.0.0/22", true),
            ("10.34.0.0/22", true),
            ("10.3.0.0/24", false),
        ];
        let networks = networks
            .map(|(subnet, is_chosen)| (net(subnet), is_chosen))
            .into();
        let mut zone = Zone::new(model::Domain::default());
        zone.set_networks(networks);
        let ranges = [net("10.32.0.0/12")];
        let addresses = ["10.33.0.9", "10.34.0.9", "10.3.0.9", "10.32.0.9", "192.0.2.9"];
        for (own, expected) in [
            (&[][..], [false, false, true, true, true]),
            (&["10.33.0.1/22"], [true, false, false, false, true]),
            (
                &["10.33.0.1/22", "10.34.0.1/22"],
                [true, true, false, false, true],
            ),
            (&["10.3.0.1/24"], [false, false, true, false, true]),
            (&["10.32.0.1/12"], [false, false, true, true, true]),
            (&["10.32.0.1/16", "10.34.0.1/22"], [false, true, true, true, true]),
        ] {
            let subnets: Vec<_> = own.iter().map(|text| net(text)).collect();
            let scope = Scope::new(&zone, &ranges, &subnets);
            assert_eq!(
                addresses.map(|it| scope.has(it.parse().unwrap())),
                expected,
                "{own:?}"
            );
        }
    }
}
