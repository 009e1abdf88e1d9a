//! The subnets that need [`Links::fix_mtu`], so that fragmented datagrams reach Services behind narrow paths.

use ipnetwork::{IpNetwork, Ipv4Network};
use link::Links;
use model::IfName;

#[derive(Debug, Default)]
pub(super) struct FixedMtu {
    /// A path has been narrow in this run; the MTUs that the host has learned from it outlast it
    is_needed: bool,
    /// Subnets of the bridge at the last call
    subnets: Option<Vec<Ipv4Network>>,
    has_warned: bool,
}

impl FixedMtu {
    /// Follows the addresses of the bridge with this name and index
    pub(super) async fn follow(
        &mut self,
        links: &Links,
        (bridge, index): (&IfName, u32),
        addresses: &[IpNetwork],
        is_narrow: bool,
    ) {
        self.is_needed |= is_narrow;
        let subnets = Vec::from_iter(addresses.iter().filter_map(|address| match address {
            IpNetwork::V4(address) => Ipv4Network::new(address.network(), address.prefix()).ok(),
            IpNetwork::V6(_) => None,
        }));
        let outcome = if self.is_needed && !subnets.is_empty() {
            // Each time, because the routes end whenever the bridge is down.
            links.fix_mtu(bridge, index, &subnets).await
        } else if self.subnets.as_ref() != Some(&subnets) {
            // Rules of an earlier run stay while their subnets do, because no path is measured yet.
            links.free_mtu(bridge, &subnets).await
        } else {
            return;
        };
        self.subnets = Some(subnets);
        if let Err(error) = outcome
            && !std::mem::replace(&mut self.has_warned, true)
        {
            log::warn!(
                "fragmented datagrams to Services behind narrow paths are lost, because the routing rules of \
                 {bridge} cannot be set: lower --mtu ({:#})",
                anyhow::Error::from(error)
            );
        }
    }
}
