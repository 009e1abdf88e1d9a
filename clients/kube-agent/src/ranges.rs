//! The addresses that the cluster and this node use already, and the range that fits beside them.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Context as _, Result};
use ipnetwork::{IpNetwork, Ipv4Network, Ipv6Network};
use link::{Links, Routed};
use options::standard_ranges;

use crate::nodes::Nodes;
use crate::settings::Settings;
use crate::survey::Survey;

/// Prefix length of a pod range of which only the parts of Nodes are known; the defaults of k3s and flannel have it
const USUAL_PREFIX: u8 = 16;

/// The same for IPv6, as in the examples of kubeadm and k3s
const USUAL_IPV6_PREFIX: u8 = 56;

/// The ranges that a range for pods has to fit
#[derive(Debug, Clone, Default)]
pub(crate) struct Surroundings {
    /// The range that the cluster has for pods
    pub(crate) pod_range: Option<Ipv4Network>,
    pub(crate) taken: Vec<Taken>,
}

/// Addresses that are not for pods
#[derive(Debug, Clone)]
pub(crate) struct Taken {
    pub(crate) network: Ipv4Network,
    /// Their user, for people, as in "the Services"
    pub(crate) user: String,
    /// Every pod needs to reach them
    pub(crate) is_vital: bool,
}

/// The reason for which a range may be wrong
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Guess {
    /// It was made from the podCIDRs, which span only this network
    Exceeds(Ipv4Network),
    /// The range of kube-proxy is unknown
    Unconfirmed,
}

impl Surroundings {
    /// Collects them; of this node's routes, those that overlap `wanted` or a range that could be chosen
    pub(crate) async fn find(
        settings: &Settings,
        survey: &Survey,
        nodes: &Nodes,
        wanted: Option<Ipv4Network>,
    ) -> Result<Self> {
        let pod_range = survey
            .proxy
            .and_then(|proxy| proxy.pod_range)
            .or_else(|| around_parts(nodes, USUAL_PREFIX));
        let ranges: Vec<_> = wanted
            .into_iter()
            .chain(pod_range)
            .chain(standard_ranges())
            .collect();
        let routes = Links::open()?
            .routed(std::slice::from_ref(&settings.datapath), &ranges)
            .await;
        let routes = routes.context("cannot read the routes of this node")?;
        let mut surroundings = Self {
            pod_range,
            taken: Vec::new(),
        };
        for range in &survey.services {
            surroundings.add(*range, "the Services".to_owned(), true);
        }
        if let Some(address) = settings.api_server {
            surroundings.add(address.into(), "the API server".to_owned(), true);
        }
        if let Some(former) = settings.move_from {
            surroundings.add(former.ipv4, "the pods of the other network".to_owned(), true);
        }
        for (name, node) in &nodes.0 {
            if let Some(IpAddr::V4(address)) = node.address {
                surroundings.add(address.into(), format!("the Node {name}"), false);
            }
        }
        for Routed { network, device } in routes {
            // The default route leads to whatever no other does.
            if let IpNetwork::V4(network) = network
                && network.prefix() > 0
            {
                surroundings.add(network, format!("a route of this node via {device}"), false);
            }
        }
        Ok(surroundings)
    }

    /// Returns the first addresses that the range overlaps; the vital ones come first
    pub(crate) fn collision(&self, range: Ipv4Network) -> Option<&Taken> {
        self.taken
            .iter()
            .find(|taken| link::overlap(range.into(), taken.network.into()))
    }

    /// Returns the cluster's range for pods, else the default, else another one that fits
    pub(crate) fn free_range(&self) -> Option<Ipv4Network> {
        let mut candidates = self.pod_range.into_iter().chain(standard_ranges());
        candidates.find(|range| self.collision(*range).is_none())
    }

    pub(crate) fn add(&mut self, network: Ipv4Network, user: String, is_vital: bool) {
        self.taken.push(Taken {
            network,
            user,
            is_vital,
        });
    }
}

impl Taken {
    /// Describes the collision with a range
    pub(crate) fn describe(&self, range: Ipv4Network) -> String {
        format!(
            "the range {range} of the pods overlaps {} of {}",
            self.network, self.user
        )
    }
}

/// Returns the cluster's IPv6 range for pods, or else the first part of it that a Node has
pub(crate) fn ipv6_pod_range(survey: &Survey, nodes: &Nodes) -> Option<Ipv6Network> {
    let of_proxy = survey.proxy.and_then(|proxy| proxy.ipv6_pod_range);
    of_proxy.or_else(|| nodes.0.values().filter_map(|node| node.ipv6_part).min())
}

/// Returns the IPv6 range of the network from which a dual-stack cluster moves
pub(crate) fn former_ipv6_range(survey: &Survey, nodes: &Nodes) -> Option<Ipv6Network> {
    let parts = || nodes.0.values().filter_map(|node| node.ipv6_part);
    let has_all_parts = |range: &Ipv6Network| parts().all(|part| range.is_supernet_of(part));
    // Near the end of a move, kube-proxy already has our prefix.
    let of_proxy = survey.proxy.and_then(|proxy| proxy.ipv6_pod_range);
    let around_first = (0..=USUAL_IPV6_PREFIX).rev().filter_map(|prefix| {
        let start = Ipv6Network::new(parts().next()?.ip(), prefix).ok()?.network();
        Ipv6Network::new(start, prefix).ok()
    });
    of_proxy.into_iter().chain(around_first).find(has_all_parts)
}

/// Returns the doubt about a range that the operator has not given
pub(crate) fn guess(range: Ipv4Network, survey: &Survey, nodes: &Nodes) -> Option<Guess> {
    if survey.proxy.is_some_and(|proxy| proxy.pod_range.is_some()) {
        return None;
    }
    let is_from_parts = around_parts(nodes, USUAL_PREFIX) == Some(range);
    match around_parts(nodes, u8::MAX) {
        Some(spanned) if is_from_parts && spanned != range => Some(Guess::Exceeds(spanned)),
        // A kube-proxy that is known to have no range masquerades no pods.
        Some(_) | None => survey.proxy.is_none().then_some(Guess::Unconfirmed),
    }
}

/// Returns the smallest range with at most this prefix length that has the podCIDRs of all Nodes
fn around_parts(nodes: &Nodes, longest_prefix: u8) -> Option<Ipv4Network> {
    let parts = || nodes.0.values().filter_map(|node| node.pod_part);
    let first = parts().map(|part| part.network()).min()?;
    let last = parts().map(|part| part.broadcast()).max()?;
    let shared_bits = (first.to_bits() ^ last.to_bits()).leading_zeros();
    let prefix = u8::try_from(shared_bits).ok()?.min(longest_prefix);
    let start: Ipv4Addr = Ipv4Network::new(first, prefix).ok()?.network();
    Ipv4Network::new(start, prefix).ok()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::nodes::tests::cluster;
    use crate::survey::Proxy;

    pub(crate) fn range(text: &str) -> Ipv4Network {
        text.parse().unwrap()
    }

    pub(crate) fn surroundings(pod_range: Option<&str>, taken: &[&str]) -> Surroundings {
        let mut surroundings = Surroundings {
            pod_range: pod_range.map(range),
            taken: Vec::new(),
        };
        for network in taken {
            surroundings.add(range(network), "the Services".to_owned(), true);
        }
        surroundings
    }

    #[test]
    fn prefers_the_range_of_the_cluster_then_the_default_then_any_that_fits() {
        for (pod_range, taken, expected) in [
            (Some("10.42.0.0/16"), &["10.43.0.0/16"][..], Some("10.42.0.0/16")),
            (None, &["10.96.0.0/12"], Some("10.32.0.0/12")),
            (Some("10.244.0.0/16"), &["10.244.1.0/24"], Some("10.32.0.0/12")),
            (None, &["10.43.0.1/32"], Some("10.48.0.0/12")),
            (None, &["10.0.0.0/8"], Some("172.20.0.0/14")),
            (None, &["0.0.0.0/1", "128.0.0.0/1"], None),
        ] {
            let free = surroundings(pod_range, taken).free_range();
            assert_eq!(free, expected.map(range), "{pod_range:?} beside {taken:?}");
        }
    }

    #[test]
    fn a_range_is_a_guess_unless_kube_proxy_confirms_it() {
        let exceeds = Some(Guess::Exceeds(range("10.50.16.0/23")));
        let unconfirmed = Some(Guess::Unconfirmed);
        let near = ["10.50.16.0/24", "10.50.17.0/24"];
        for (parts, of_proxy, pods, expected) in [
            (&near[..], None, "10.50.0.0/16", exceeds),
            (&near, Some(""), "10.50.0.0/16", exceeds),
            (&near, Some("10.50.0.0/16"), "10.50.0.0/16", None),
            (&near, None, "10.32.0.0/12", unconfirmed),
            (
                &["10.50.16.0/24", "10.50.200.0/24"],
                None,
                "10.50.0.0/16",
                unconfirmed,
            ),
            (&[], None, "10.32.0.0/12", unconfirmed),
            (&[], Some(""), "10.32.0.0/12", None),
        ] {
            let mut nodes = cluster(2);
            for (node, part) in nodes.0.values_mut().zip(parts) {
                node.pod_part = Some(range(part));
            }
            let proxy = of_proxy.map(|text| Proxy {
                pod_range: text.parse().ok(),
                ipv6_pod_range: None,
                goes_by_node_range: false,
            });
            let survey = Survey {
                proxy,
                ..Survey::default()
            };
            assert_eq!(
                guess(range(pods), &survey, &nodes),
                expected,
                "{parts:?}, {of_proxy:?}"
            );
        }
    }

    #[test]
    fn derives_the_range_of_the_cluster_from_the_parts_of_its_nodes() {
        for (parts, expected) in [
            (&[][..], None),
            (&["10.42.3.0/24"], Some("10.42.0.0/16")),
            (&["10.244.0.0/24", "10.245.7.0/24"], Some("10.244.0.0/15")),
        ] {
            let mut nodes = cluster(3);
            for (node, part) in nodes.0.values_mut().zip(parts) {
                node.pod_part = Some(range(part));
            }
            assert_eq!(around_parts(&nodes, USUAL_PREFIX), expected.map(range));
        }
    }
}
