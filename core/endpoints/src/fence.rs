//! The packets that an interface refuses, because they come from another network on the same Ethernet.

use std::collections::BTreeSet;
use std::sync::Arc;

use ipnetwork::{IpNetwork, Ipv4Network};
use model::IfName;

use crate::Record;

/// The subnets of the networks that keep to themselves
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClosedNetworks {
    subnets: Arc<BTreeSet<Ipv4Network>>,
    /// The allocation range and the subnets outside it, which change less often than those inside
    all_sources: Arc<BTreeSet<Ipv4Network>>,
}

/// The sources that an interface refuses
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fence {
    /// Its name in the container
    pub device: IfName,
    /// Its closed subnets, which pass
    pub own: Vec<Ipv4Network>,
    /// The subnets of other networks
    pub foreign: Arc<BTreeSet<Ipv4Network>>,
    /// It refuses only their multicast and broadcast
    ///
    /// An ordinary container may be older than a network around its address, and must keep its connections. The
    /// containers of that network have no route by which to send it anything else.
    pub only_groups: bool,
}

impl ClosedNetworks {
    /// Returns them for these subnets, on a network that allocates addresses from `range`
    pub fn new(subnets: BTreeSet<Ipv4Network>, range: Option<Ipv4Network>) -> Self {
        let is_outside = |subnet: &Ipv4Network| range.is_none_or(|range| !subnet.is_subnet_of(range));
        let all_sources = subnets.iter().copied().filter(is_outside).chain(range).collect();
        Self {
            subnets: Arc::new(subnets),
            all_sources: Arc::new(all_sources),
        }
    }

    /// Returns the fence of an interface; none for a pod, and without another network
    pub fn fence_of(&self, record: &Record) -> Option<Fence> {
        if self.subnets.is_empty() || record.pod.is_some() {
            return None;
        }
        let subnets = record.addresses.iter().filter_map(|address| match address {
            IpNetwork::V4(address) => Ipv4Network::new(address.network(), address.prefix()).ok(),
            IpNetwork::V6(_) => None,
        });
        let (own, ordinary): (Vec<_>, Vec<_>) = subnets.partition(|subnet| self.subnets.contains(subnet));
        let only_groups = own.is_empty() || !ordinary.is_empty();
        let foreign = if only_groups {
            &self.subnets
        } else {
            &self.all_sources
        };
        Some(Fence {
            device: record.container_if.clone(),
            own,
            foreign: Arc::clone(foreign),
            only_groups,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::InterfaceId;

    const SHOP: &str = "10.33.0.0/22";
    const FAR: &str = "10.3.0.0/24";
    const RANGE: &str = "10.32.0.0/12";

    fn parsed<T: FromIterator<Ipv4Network>>(subnets: &[&str]) -> T {
        subnets.iter().map(|text| text.parse().unwrap()).collect()
    }

    fn record(addresses: &[&str]) -> Record {
        Record {
            addresses: addresses.iter().map(|text| text.parse().unwrap()).collect(),
            ..Record::new(InterfaceId::of("web".parse().unwrap()))
        }
    }

    #[test]
    fn projects_refuse_all_other_subnets_and_ordinary_containers_the_groups_of_projects() {
        let networks = ClosedNetworks::new(parsed(&[SHOP, FAR]), RANGE.parse().ok());
        for (addresses, own, foreign, only_groups) in [
            (&["10.33.0.1/22"][..], &[SHOP][..], [RANGE, FAR], false),
            (&["10.3.0.1/24"], &[FAR], [RANGE, FAR], false),
            (&["10.32.0.1/12"], &[], [SHOP, FAR], true),
            (&["10.33.0.1/12"], &[], [SHOP, FAR], true),
            (&["10.32.0.1/12", "10.33.0.1/22"], &[SHOP], [SHOP, FAR], true),
        ] {
            let expected = Fence {
                device: "ethwe".parse().unwrap(),
                own: parsed(own),
                foreign: Arc::new(parsed(&foreign)),
                only_groups,
            };
            assert_eq!(networks.fence_of(&record(addresses)), Some(expected));
        }
    }

    #[test]
    fn nothing_is_fenced_without_a_closed_network() {
        let networks = ClosedNetworks::new(BTreeSet::new(), RANGE.parse().ok());
        assert_eq!(networks.fence_of(&record(&["10.32.0.1/12"])), None);
    }
}
