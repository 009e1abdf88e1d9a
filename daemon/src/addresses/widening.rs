//! Routes by which addresses of an earlier, narrower default subnet reach the present one.
//!
//! New containers have the wider prefix, and so reach the old ones. An old container keeps its prefix, which its
//! runtime remembers, and gets a route for the way back.

use api::AddressSpec;
use endpoints::Record;
use ipnetwork::{IpNetwork, Ipv4Network};
use link::{Links, NetnsRef, Route};
use model::{IfName, Ipv6Prefix};
use store::{Slot, Store, StoreError};

/// The default subnet, after the narrower ones that it has replaced
#[derive(Debug, Clone, Default)]
pub(crate) struct Widening(Vec<Ipv4Network>);

impl Widening {
    /// Compares the default subnet with those of earlier runs, and stores it
    pub(crate) fn load(store: &Store, default_subnet: Option<Ipv4Network>) -> Result<Self, StoreError> {
        let Some(present) = default_subnet else {
            return Ok(Self::default());
        };
        let stored: Option<Vec<Ipv4Network>> = store.value(Slot::DEFAULT_SUBNETS)?;
        // Earlier releases store only their range.
        let range = store
            .addresses()?
            .and_then(|(state, _mark)| state.range_and_peer());
        let mut subnets = stored.unwrap_or_else(|| Vec::from_iter(range.map(|(range, _peer)| range)));
        subnets.retain(|earlier| *earlier != present && present.is_supernet_of(*earlier));
        subnets.push(present);
        store.put(Slot::DEFAULT_SUBNETS, &subnets).later();
        Ok(Self(subnets))
    }

    /// Returns the replaced default subnet of an interface with these addresses, unless it has the present one too
    fn earlier_subnet(&self, addresses: &[IpNetwork]) -> Option<Ipv4Network> {
        let (present, earlier) = self.0.split_last()?;
        let is_in = |subnet: &Ipv4Network| {
            let has =
                |address: &IpNetwork| address.network() == subnet.ip() && address.prefix() == subnet.prefix();
            addresses.iter().any(has)
        };
        earlier
            .iter()
            .copied()
            .find(is_in)
            .filter(|_subnet| !is_in(present))
    }

    /// Returns the route that an interface with these addresses needs
    fn route(&self, addresses: &[IpNetwork]) -> Option<Route> {
        self.earlier_subnet(addresses)?;
        let present = self.0.last()?;
        Some(Route {
            destination: (*present).into(),
            gateway: None,
            metric: 0,
        })
    }

    /// Returns a request in which the default subnet is the one that an interface with these addresses has
    pub(crate) fn for_interface(
        &self,
        requested: &[AddressSpec],
        addresses: &[IpNetwork],
    ) -> Vec<AddressSpec> {
        let own = self.earlier_subnet(addresses).map(AddressSpec::Subnet);
        let replaced = |spec: &AddressSpec| {
            own.filter(|_own| *spec == AddressSpec::DefaultSubnet)
                .unwrap_or(*spec)
        };
        requested.iter().map(replaced).collect()
    }

    /// Adds the route to a container that needs it
    pub(crate) async fn connect_container(&self, record: &Record) {
        let Some(path) = self.route(&record.addresses).and(record.netns.as_ref()) else {
            return;
        };
        // A container that has ended needs none.
        if let Ok(netns) = NetnsRef::Path(path.clone()).open()
            && let Ok(inside) = Links::open_in(&netns).await
        {
            self.connect(
                &inside,
                &record.container_if,
                &record.addresses,
                record.ipv6_prefix,
            )
            .await;
        }
    }

    /// Adds the route to a device with these addresses, if it needs it
    pub(crate) async fn connect(
        &self,
        links: &Links,
        device: &IfName,
        addresses: &[IpNetwork],
        prefix: Option<Ipv6Prefix>,
    ) {
        let Some(route) = self.route(addresses) else {
            return;
        };
        let derived = prefix
            .map(|prefix| prefix.derive([&route.destination]))
            .unwrap_or_default();
        for destination in [route.destination].into_iter().chain(derived) {
            if let Ok(Some(index)) = links.index(device).await
                && let Err(error) = links.add_route(index, Route { destination, ..route }).await
            {
                log::warn!("{device} with {addresses:?} does not reach the wider default subnet: {error}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_of_replaced_default_subnets_get_a_route() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path()).unwrap();
        let start = |subnet: &str| Widening::load(&store, subnet.parse().ok()).unwrap();
        let route = |widening: &Widening, address: &str| {
            let route = widening.route(&[address.parse().unwrap()]);
            route.map(|route| route.destination.to_string())
        };
        assert_eq!(route(&start("10.2.0.0/28"), "10.2.0.1/28"), None);
        start("10.2.0.0/24");
        let twice = start("10.2.0.0/16");
        for old in ["10.2.0.1/28", "10.2.0.17/24"] {
            assert_eq!(route(&twice, old).as_deref(), Some("10.2.0.0/16"));
        }
        for other in ["10.2.0.17/28", "10.2.1.1/24", "10.2.1.1/16"] {
            assert_eq!(route(&twice, other), None, "{other}");
        }
        assert_eq!(route(&start("10.3.0.0/16"), "10.2.0.1/28"), None);
    }
}
