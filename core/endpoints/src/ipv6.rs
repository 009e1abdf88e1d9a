//! The IPv6 addresses and routes of an endpoint that follow from those of IPv4.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use api::InterfaceRoute;
use ipnetwork::{IpNetwork, Ipv6Network};
use model::Ipv6Prefix;

use crate::Record;

/// The metric that the kernel gives an IPv6 route in place of 0
const DEFAULT_METRIC: u32 = 1024;

const EVERYWHERE: Ipv6Network = Ipv6Network::new_checked(Ipv6Addr::UNSPECIFIED, 0).expect("a valid length");

impl Record {
    /// Returns true if an address has the prefix of the derived ones
    pub fn is_derived(&self, address: &IpNetwork) -> bool {
        self.ipv6_prefix
            .is_some_and(|prefix| prefix.contains(address.ip()))
    }

    /// Returns the IPv4 addresses whose derived address it has
    pub fn dual_stack_addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        self.addresses
            .iter()
            .filter_map(|address| self.ipv6_prefix?.ipv4_of(address.ip()))
    }

    /// Gives it the addresses of a prefix in place of those of an earlier one
    ///
    /// With its first such address, the interface of a runtime gets a default route through each of its gateways.
    pub fn derive_ipv6(&mut self, prefix: Option<Ipv6Prefix>) {
        if self.ipv6_prefix != prefix {
            self.drop_derived();
            self.ipv6_prefix = prefix;
        }
        let Some(prefix) = prefix else {
            return;
        };
        let is_first = self.dual_stack_addresses().next().is_none();
        self.addresses.retain(|address| !prefix.contains(address.ip()));
        self.addresses.extend(prefix.derive(&self.addresses));

        let has_way_out = self
            .routes
            .iter()
            .any(|route| route.destination == EVERYWHERE.into());
        if !is_first || has_way_out || self.network.is_none() {
            return;
        }
        let defaults = self.routes.iter().filter(|route| route.destination.prefix() == 0);
        let derived = Vec::from_iter(defaults.filter_map(|route| match route.gateway? {
            // IPv4 may reach its gateway by a further route.
            IpAddr::V4(gateway) if self.addresses.iter().any(|own| own.contains(gateway.into())) => {
                Some(InterfaceRoute {
                    destination: EVERYWHERE.into(),
                    gateway: Some(prefix.address(gateway).into()),
                    metric: DEFAULT_METRIC.saturating_add(route.metric),
                })
            }
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        }));
        self.routes.extend(derived);
    }

    /// Removes the derived addresses, and the routes that need them
    pub fn drop_derived(&mut self) {
        if let Some(prefix) = self.ipv6_prefix {
            self.addresses.retain(|address| !prefix.contains(address.ip()));
            self.routes
                .retain(|route| !route.gateway.is_some_and(|gateway| prefix.contains(gateway)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::InterfaceId;

    #[test]
    fn follows_the_prefix_and_keeps_what_a_user_has_assigned() {
        let mut record = Record::new(InterfaceId::of("web".parse().unwrap()));
        record.network = "weave".parse().ok();
        record.addresses = vec!["10.32.0.5/12".parse().unwrap(), "fd11::1/64".parse().unwrap()];
        record.routes = vec![InterfaceRoute {
            destination: "0.0.0.0/0".parse().unwrap(),
            gateway: "10.32.0.1".parse().ok(),
            metric: 1,
        }];
        let plain = record.clone();
        for prefix in ["fd00:77::", "fd00:77::", "fd00:78::"] {
            record.derive_ipv6(format!("{prefix}/96").parse().ok());
            assert_eq!(
                record.addresses[2..],
                [format!("{prefix}a20:5/108").parse().unwrap()]
            );
            let gateway = format!("{prefix}a20:1").parse().ok();
            assert_eq!(
                record.routes[1..],
                [InterfaceRoute {
                    destination: EVERYWHERE.into(),
                    gateway,
                    metric: 1025
                }]
            );
        }
        record.derive_ipv6(None);
        assert_eq!(record, plain);
    }
}
