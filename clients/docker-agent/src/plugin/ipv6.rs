//! The IPAM driver for networks with `enable_ipv6`.
//!
//! Docker asks for each IPv6 subnet and address right after that of IPv4, in a call that does not name it. It creates
//! one endpoint of a network at a time, so the last IPv4 address of the subnet is the one to derive from.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::{Mutex, MutexGuard, PoisonError};

use api::routes;
use docker::network::NAME_OPTION;
use docker::plugin::{AddressRequest, Interface, PoolAnswer, PoolError, PoolRequest};
use ipnetwork::{IpNetwork, Ipv4Network, Ipv6Network};
use model::Ipv6Prefix;

use super::calls::{CallError, Driver};
use crate::weaved::with_address_timeout;

/// Beginning of the id of an IPv6 subnet; the IPv4 subnet follows, so that the id outlasts a change of the prefix
const POOL_ID: &str = "weave-ipv6/";

/// The last address that Docker has got in each subnet
#[derive(Debug, Default)]
pub(super) struct LatestAddresses(Mutex<BTreeMap<Ipv4Network, Ipv4Addr>>);

impl LatestAddresses {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<Ipv4Network, Ipv4Addr>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the IPv4 subnet from which the subnet with this id is derived
pub(super) fn origin_of(pool_id: &str) -> Option<Ipv4Network> {
    pool_id.strip_prefix(POOL_ID)?.parse().ok()
}

/// Returns the prefix by which one of these addresses is derived from an IPv4 address
pub(super) fn prefix_among(addresses: &[IpNetwork], ipv4: Ipv4Addr) -> Option<Ipv6Prefix> {
    addresses.iter().rev().find_map(|address| match address {
        IpNetwork::V6(address) => Ipv6Prefix::between(ipv4, address.ip()),
        IpNetwork::V4(_) => None,
    })
}

/// Refuses the IPv6 address of another container, which has started at the same time on a network with the same subnet
pub(super) fn check_pair(interface: &Interface) -> Result<(), CallError> {
    if let Ok(ipv4) = interface.address.parse::<Ipv4Network>()
        && let Ok(ipv6) = interface.address_ipv6.parse::<Ipv6Network>()
        && let Some(prefix) = Ipv6Prefix::between(ipv4.network(), ipv6.network())
        && prefix.network(ipv4) != ipv6
    {
        return Err(CallError::Temporary(format!(
            "{ipv6} is not derived from {ipv4}; start the container again"
        )));
    }
    Ok(())
}

impl Driver {
    pub(super) async fn ipv6_pool(&self, call: &PoolRequest) -> Result<PoolAnswer, CallError> {
        let prefix = self.ipv6_prefix().await?;
        let candidates = self.new_networks.subnets_of(call.options.get(NAME_OPTION));
        let Some(newest) = candidates.first() else {
            return Err(CallError::Refused(
                "IPv6 addresses are derived from those of IPv4; create the network with IPv4".to_owned(),
            ));
        };
        let is_meant =
            |subnet: &&Ipv4Network| call.pool.is_empty() || call.pool.parse() == Ok(prefix.network(**subnet));
        let Some(subnet) = candidates
            .iter()
            .find(is_meant)
            .filter(|_subnet| call.sub_pool.is_empty())
        else {
            return Err(CallError::Refused(format!(
                "the IPv6 subnet of this network follows from {newest} and --ipv6-prefix; give none, or {} \
                 without a range",
                prefix.network(*newest)
            )));
        };
        Ok(PoolAnswer {
            pool_id: format!("{POOL_ID}{subnet}"),
            pool: prefix.network(*subnet).to_string(),
            ..PoolAnswer::default()
        })
    }

    pub(super) async fn ipv6_address(
        &self,
        call: &AddressRequest,
        subnet: Ipv4Network,
    ) -> Result<Ipv6Network, CallError> {
        let latest = self.latest_addresses.lock().get(&subnet).copied();
        let prefix = self.ipv6_prefix().await?;
        let requested = call.address.parse::<Ipv6Addr>().ok();
        // The gateway and auxiliary addresses belong to no container.
        let is_of_network = call.is_gateway() || requested.is_some() && self.new_networks.is_creating(subnet);
        let address = match (requested, latest.map(|ipv4| prefix.address(ipv4))) {
            (requested, _) if is_of_network => requested.unwrap_or_else(|| prefix.address(subnet.ip())),
            (Some(requested), derived) if derived != Some(requested) => {
                let ipv4 = Ipv4Addr::from_bits(requested.to_bits() as u32);
                return Err(CallError::Refused(format!(
                    "{requested} is derived from {ipv4}; ask for that address (--ip, or ipv4_address in \
                     Compose)"
                )));
            }
            (_, Some(derived)) => derived,
            (_, None) => {
                return Err(CallError::Temporary(format!(
                    "the container has no address in {subnet}; start it again"
                )));
            }
        };
        Ok(Ipv6Network::new(address, prefix.network(subnet).prefix())
            .expect("the length is that of an IPv6 subnet"))
    }

    async fn ipv6_prefix(&self) -> Result<Ipv6Prefix, CallError> {
        let status = with_address_timeout(&self.weaved)
            .call(&routes::SETTLE_IPV6)
            .await?;
        Ok(status.prefix.ok_or(PoolError::Ipv6)?)
    }
}
