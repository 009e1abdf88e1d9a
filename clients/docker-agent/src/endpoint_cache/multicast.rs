//! Choice of the interface with a container's multicast route.
//!
//! Docker refuses a second route: the first interface has it, and after its removal the next one.

use std::collections::BTreeMap;

/// Interfaces that permit multicast, in the order of their creation, by the path of the container's network namespace
#[derive(Debug, Default)]
pub(super) struct MulticastInterfaces(BTreeMap<String, Vec<String>>);

impl MulticastInterfaces {
    /// Adds an interface; returns true if it gets the route
    pub(super) fn add(&mut self, netns: &str, endpoint: &str) -> bool {
        let all = self.0.entry(netns.to_owned()).or_default();
        if !all.iter().any(|known| known == endpoint) {
            all.push(endpoint.to_owned());
        }
        all.first().is_some_and(|first| first == endpoint)
    }

    /// Removes an interface; returns its namespace, and the interface that has the route from now on
    pub(super) fn remove(&mut self, endpoint: &str) -> Option<(String, String)> {
        let (netns, all) = self
            .0
            .iter_mut()
            .find(|(_netns, all)| all.iter().any(|known| known == endpoint))?;
        all.retain(|known| known != endpoint);
        let next = all.first().map(|next| (netns.clone(), next.clone()));
        self.0.retain(|_netns, all| !all.is_empty());
        next
    }

    /// Removes the interfaces for which `is_present` returns false
    pub(super) fn retain(&mut self, is_present: impl Fn(&str) -> bool) {
        self.0.retain(|_netns, all| {
            all.retain(|endpoint| is_present(endpoint));
            !all.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn route_moves_to_the_next_interface() {
        let mut interfaces = MulticastInterfaces::default();
        let has_route = ["e1", "e2", "e1", "e3"].map(|endpoint| interfaces.add("/n", endpoint));
        assert_eq!(has_route, [true, false, true, false]);
        assert!(interfaces.add("/other", "e4"));
        let successor = |endpoint: &str| Some(("/n".to_owned(), endpoint.to_owned()));
        assert_eq!(interfaces.remove("e1"), successor("e2"));
        assert_eq!(interfaces.remove("e1"), None, "removed before");
        assert!(!interfaces.add("/n", "e1"), "added again");
        // The state from before the start of this program may differ: each removal returns the first interface.
        assert_eq!(interfaces.remove("e3"), successor("e2"));
        assert_eq!(interfaces.remove("e2"), successor("e1"));
        assert_eq!(interfaces.remove("e1"), None);
        assert_eq!(interfaces.remove("e4"), None);
        assert!(interfaces.0.is_empty());
    }

    #[test]
    fn retain_removes_stale_interfaces() {
        let mut interfaces = MulticastInterfaces::default();
        assert!(interfaces.add("/n", "e1"));
        assert!(!interfaces.add("/n", "e2"));
        interfaces.retain(|endpoint| endpoint != "e1");
        assert!(interfaces.add("/n", "e2"));
        interfaces.retain(|_| false);
        assert!(interfaces.0.is_empty());
    }
}
