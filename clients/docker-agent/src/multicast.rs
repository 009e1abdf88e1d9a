//! Choice of the interface with a container's multicast route.
//!
//! Docker refuses a second route. The preferred interface gets it, and after its removal the best remaining one.

use std::collections::BTreeMap;

use docker::connected::Network;
use serde::{Deserialize, Serialize};

use crate::container::Container;

/// The network through which a container sends multicast from its next start on
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MulticastChoice {
    /// Docker's id of the network; none for a LAN, which needs no route of ours
    pub(crate) network: Option<String>,
}

impl MulticastChoice {
    /// Returns nothing for a container that has no choice; `networks` are those of this driver and of LANs
    pub(crate) fn of<'a>(container: &Container, networks: impl Iterator<Item = &'a Network>) -> Option<Self> {
        let joined = usable_networks(container, networks);
        let has_choice = joined.len() > 1 || joined.iter().any(|network| network.is_on_lan());
        let preferred = docker::multicast::preferred(joined.into_iter());
        has_choice.then(|| Self {
            network: preferred.map(|network| network.id().to_owned()),
        })
    }
}

/// Returns those of the networks of this driver and of LANs through which a container can send multicast
pub(crate) fn usable_networks<'a>(
    container: &Container,
    networks: impl Iterator<Item = &'a Network>,
) -> Vec<&'a Network> {
    let mut joined = Vec::from_iter(networks.filter(|network| container.is_on(network)));
    // Multicast reaches a LAN by the default route, which a bridge of the container may have instead.
    let has_bridge = container.connected().count() > joined.len();
    joined.retain(|network| network.has_multicast() && !(has_bridge && network.is_on_lan()));
    joined
}

/// Interfaces that permit multicast, by the path of the container's network namespace
#[derive(Debug, Default)]
pub(crate) struct MulticastInterfaces(BTreeMap<String, OfContainer>);

#[derive(Debug, Default)]
struct OfContainer {
    /// Docker's ids of their networks, by those of the endpoints
    endpoints: BTreeMap<String, String>,
    with_route: Option<String>,
}

impl OfContainer {
    /// Returns the endpoint that would get the route at a start; none if multicast belongs on the LAN
    fn preferred(&self, networks: &[Network], lan: Option<&Network>) -> Option<String> {
        let joined = networks
            .iter()
            .filter(|network| self.endpoint_on(network).is_some());
        match docker::multicast::preferred(joined.chain(lan)) {
            Some(network) => self.endpoint_on(network).cloned(),
            None if lan.is_some() => None,
            // Docker has not listed the networks yet, and any route is better than none.
            None => self.endpoints.keys().next().cloned(),
        }
    }

    fn endpoint_on(&self, network: &Network) -> Option<&String> {
        self.endpoints
            .iter()
            .find_map(|(endpoint, id)| (id == network.id()).then_some(endpoint))
    }
}

impl MulticastInterfaces {
    /// Adds an interface; returns true if it has the route
    pub(crate) fn add(&mut self, netns: &str, endpoint: &str, network: &str, is_preferred: bool) -> bool {
        let container = self.0.entry(netns.to_owned()).or_default();
        container
            .endpoints
            .insert(endpoint.to_owned(), network.to_owned());
        if is_preferred {
            container.with_route.get_or_insert_with(|| endpoint.to_owned());
        }
        container.with_route.as_deref() == Some(endpoint)
    }

    pub(crate) fn has_route(&self, netns: &str) -> bool {
        self.0
            .get(netns)
            .is_some_and(|container| container.with_route.is_some())
    }

    /// Removes an interface; returns its namespace, and the interface that has the route from now on
    ///
    /// `networks` are those of this driver, and `lan_of` returns a LAN that the container in a namespace can use.
    pub(crate) fn remove<'a>(
        &mut self,
        endpoint: &str,
        networks: &[Network],
        lan_of: impl FnOnce(&str) -> Option<&'a Network>,
    ) -> Option<(String, String)> {
        let mut containers = self.0.iter();
        let netns = containers
            .find(|(_netns, container)| container.endpoints.contains_key(endpoint))?
            .0
            .clone();
        self.retain(|known| known != endpoint);
        let container = self.0.get_mut(&netns)?;
        if container.with_route.is_none() {
            container.with_route = container.preferred(networks, lan_of(&netns));
        }
        Some((netns, container.with_route.clone()?))
    }

    /// Removes the interfaces for which `is_present` returns false
    pub(crate) fn retain(&mut self, is_present: impl Fn(&str) -> bool) {
        self.0.retain(|_netns, container| {
            container
                .endpoints
                .retain(|endpoint, _network| is_present(endpoint));
            container.with_route.take_if(|endpoint| !is_present(endpoint));
            !container.endpoints.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_interface_of_each_container_has_the_route() {
        let mut interfaces = MulticastInterfaces::default();
        assert!(!interfaces.add("web", "shared", "n1", false));
        assert!(interfaces.add("web", "back", "n1", true));
        assert!(interfaces.add("db", "other", "n1", true));
        assert!(!interfaces.add("web", "front", "n1", true));
        let next = |endpoint: &str| Some(("web".to_owned(), endpoint.to_owned()));
        assert_eq!(interfaces.remove("front", &[], |_netns| None), next("back"));
        assert_eq!(interfaces.remove("back", &[], |_netns| None), next("shared"));
        assert!(
            !interfaces.add("web", "back again", "n1", true),
            "Docker refuses a second route"
        );
        assert_eq!(interfaces.remove("other", &[], |_netns| None), None);
        interfaces.retain(|_endpoint| false);
        assert!(interfaces.0.is_empty());
    }
}
