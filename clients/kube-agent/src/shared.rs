//! The settings that all nodes share.
//!
//! The record, the mark of a node, its annotation and its plan all hold this one type. Code that treats the settings
//! one by one takes it apart without `..`, so that it does not compile before it has dealt with a new setting.

use std::fmt::Display;

use anyhow::{Result, bail};
use ipnetwork::{IpNetwork, Ipv4Network, Ipv6Network};
use model::{Ipv6Prefix, NetworkName};
use serde::{Deserialize, Serialize};

/// Beginning of the name of a cluster's network
const NAME_PREFIX: &str = "k8s-";

/// The default is what a node of 0.3.0 has, which wrote down nothing
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shared {
    pub(crate) network: NetworkName,
    /// None leaves it to weaved's state
    pub(crate) range: Option<Ipv4Network>,
    /// None leaves it to the variable of the pod
    pub(crate) ipv6_prefix: Option<Ipv6Prefix>,
    /// It outlasts the move, as the podCIDRs of the Nodes and the rules of the other network do
    pub(crate) moved_from: Option<FormerRanges>,
}

/// The ranges of the pod network from which a cluster moves
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FormerRanges {
    pub(crate) ipv4: Ipv4Network,
    pub(crate) ipv6: Option<Ipv6Network>,
}

impl Shared {
    /// Describes the first change to `planned` that would harm pods if it came node by node
    pub(crate) fn harmful_change(&self, planned: &Self) -> Option<String> {
        // A move begins and ends node by node, and a first prefix takes nothing from a pod.
        let Self {
            network,
            range,
            ipv6_prefix,
            moved_from: _,
        } = *self;
        let of_range = range
            .zip(planned.range)
            .and_then(|(now, planned)| change("range", &now, &planned));
        let planned_prefix = planned
            .ipv6_prefix
            .map_or_else(|| "none".to_owned(), String::from);
        of_range
            .or_else(|| change("IPv6 prefix", &String::from(ipv6_prefix?), &planned_prefix))
            .or_else(|| change("network", &network, &planned.network))
    }

    /// Describes an overlap of the prefix with the other network, which would route and masquerade our pods as its own
    pub(crate) fn prefix_collision(&self) -> Option<String> {
        let prefix = self.ipv6_prefix?;
        let former = self.moved_from?.ipv6?;
        link::overlap(former.into(), prefix.whole().into())
            .then(|| format!("the IPv6 prefix {prefix} of the pods overlaps {former} of the other network"))
    }
}

fn change<T: PartialEq + Display>(setting: &str, now: &T, planned: &T) -> Option<String> {
    (now != planned).then(|| format!("the {setting} is {now} and would be {planned}"))
}

impl FormerRanges {
    /// Takes the items of `MOVE_FROM`
    pub(crate) fn from_list(ranges: &[IpNetwork]) -> Result<Self> {
        match *ranges {
            [IpNetwork::V4(ipv4)] => Ok(Self { ipv4, ipv6: None }),
            [IpNetwork::V4(ipv4), IpNetwork::V6(ipv6)] | [IpNetwork::V6(ipv6), IpNetwork::V4(ipv4)] => {
                Ok(Self {
                    ipv4,
                    ipv6: Some(ipv6),
                })
            }
            _ => bail!(
                "MOVE_FROM needs one IPv4 range and at most one IPv6 range, as in 10.244.0.0/16,fd00:244::/56"
            ),
        }
    }
}

/// Returns the name of the network of the cluster with this uid
pub(crate) fn name_of(cluster: &str) -> Option<NetworkName> {
    let digits = cluster.chars().filter(char::is_ascii_alphanumeric);
    let name: String = NAME_PREFIX.chars().chain(digits).take(NetworkName::MAX).collect();
    name.to_ascii_lowercase().parse().ok()
}

/// Returns true for a name of that kind which is not made of this uid
pub(crate) fn is_name_of_other_cluster(name: NetworkName, cluster: &str) -> bool {
    name.as_str().starts_with(NAME_PREFIX) && Some(name) != name_of(cluster)
}
