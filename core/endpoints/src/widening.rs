//! Routes by which addresses of an earlier, narrower default subnet reach the present one.
//!
//! New containers have the wider prefix, and so reach the old ones. An old container keeps its prefix, which its
//! runtime remembers, and gets a route for the way back.

use api::AddressSpec;
use ipnetwork::{IpNetwork, Ipv4Network};

/// The default subnet, after the narrower ones that it has replaced
#[derive(Debug, Clone, Default)]
pub struct Widening(Vec<Ipv4Network>);

impl Widening {
    /// Returns it for the default subnets of earlier runs, and the present one
    pub fn new(mut earlier: Vec<Ipv4Network>, present: Ipv4Network) -> Self {
        earlier.retain(|earlier| *earlier != present && present.is_supernet_of(*earlier));
        earlier.push(present);
        Self(earlier)
    }

    /// Returns the subnets, which the next run needs
    pub fn subnets(&self) -> &[Ipv4Network] {
        &self.0
    }

    /// Returns the subnets that the present one has replaced
    pub fn earlier(&self) -> &[Ipv4Network] {
        self.0.split_last().map_or(&[], |(_present, earlier)| earlier)
    }

    /// Returns the destination of the route that an interface with these addresses needs
    pub fn route(&self, addresses: &[IpNetwork]) -> Option<IpNetwork> {
        self.earlier_subnet(addresses)?;
        self.0.last().copied().map(IpNetwork::V4)
    }

    /// Returns a request in which the default subnet is the one that an interface with these addresses has
    pub fn for_interface(&self, requested: &[AddressSpec], addresses: &[IpNetwork]) -> Vec<AddressSpec> {
        let own = self.earlier_subnet(addresses).map(AddressSpec::Subnet);
        let replaced = |spec: &AddressSpec| {
            own.filter(|_own| *spec == AddressSpec::DefaultSubnet)
                .unwrap_or(*spec)
        };
        requested.iter().map(replaced).collect()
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
}
