//! Makes open connections follow the routes of this router.
//!
//! NAT decides once for each connection. Without this, one would keep its source after a failover, a change of labels
//! or a new egress address.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use endpoints::wanted::View;
use netfilter::router::ServedRoute;
use netlink::netfilter::Entries;

/// The routes for which this host is the active router, in the order in which they count
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Translations(Arc<[ServedRoute]>);

/// The source that a route gives to a connection
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    Fixed(IpAddr),
    OfRouter,
    OfClient,
}

/// The ends of a tracked connection
#[derive(Debug, Clone, Copy)]
struct Connection {
    client: IpAddr,
    server: IpAddr,
    /// The client as the server sees it
    seen: IpAddr,
}

impl Translations {
    /// Removes the entries of conntrack that a change of the routes has made wrong; returns true if one has left
    pub(super) async fn follow(&mut self, view: &View) -> bool {
        let held = view.floating.routes.iter().filter(|route| route.is_held);
        let present = Self(held.filter_map(|route| super::served(route, view)).collect());
        if present == *self {
            return false;
        }
        let earlier = std::mem::replace(self, present.clone());
        let is_kept = |route: &ServedRoute| present.0.iter().any(|kept| kept.spec == route.spec);
        let has_lost_route = !earlier.0.iter().all(is_kept);
        let mut routes = earlier.0.iter().chain(&*present.0);
        let has_ipv6 = routes.any(|route| route.spec.prefix.is_ipv6());
        let inside = view.with_derived(&view.floating.subnets);
        let is_stale = move |client, server, seen| {
            !inside.iter().any(|subnet| subnet.contains(server))
                && present.outdates(&earlier, Connection { client, server, seen })
        };
        let forget = move || {
            let of_ipv6 = has_ipv6.then_some(Entries::Ipv6(Ipv6Addr::UNSPECIFIED));
            for entries in [Entries::Ipv4].into_iter().chain(of_ipv6) {
                if let Err(error) = entries.forget_by_ends(&is_stale) {
                    log::warn!("some connections may not follow the change of their route: {error}");
                }
            }
        };
        let _stopping = tokio::task::spawn_blocking(forget).await;
        has_lost_route
    }

    /// Returns true if the change from earlier routes leaves a connection with a wrong source
    fn outdates(&self, earlier: &Self, connection: Connection) -> bool {
        let Connection { client, seen, .. } = connection;
        let before = earlier.source_of(connection);
        match self.source_of(connection) {
            present if present == before => false,
            Some(Source::Fixed(source)) => seen != source,
            // An untranslated one was on its way from a local container to the former router.
            Some(Source::OfRouter) => seen == client || before == Some(Source::Fixed(seen)),
            Some(Source::OfClient) => seen != client,
            // Another router now has it, or the client is no longer selected.
            None => seen != client,
        }
    }

    fn source_of(&self, connection: Connection) -> Option<Source> {
        let route = self.0.iter().find(|route| {
            let is_client = |subnet: &ipnetwork::IpNetwork| subnet.contains(connection.client);
            route.spec.prefix.contains(connection.server) && route.clients.iter().any(is_client)
        })?;
        Some(match route.spec.source {
            Some(source) => Source::Fixed(source),
            None if route.spec.masquerade => Source::OfRouter,
            None => Source::OfClient,
        })
    }
}

#[cfg(test)]
mod tests {
    use api::RouteSpec;

    use super::*;

    const CLIENT: &str = "10.32.0.7";
    const ROUTER: &str = "192.168.50.1";
    const EGRESS: &str = "192.168.50.100";

    fn routes(sources: &[Option<&str>]) -> Translations {
        let route = |source: &Option<&str>| {
            let mut spec = RouteSpec::new("192.168.50.0/24".parse().unwrap());
            spec.source = source.map(|source| source.parse().unwrap());
            ServedRoute {
                floats: source.is_some(),
                clients: [CLIENT.parse().unwrap()].into(),
                spec,
            }
        };
        Translations(sources.iter().map(route).collect())
    }

    #[test]
    fn a_connection_ends_only_if_a_change_gives_it_another_source() {
        let none = routes(&[]);
        let for_all = routes(&[None]);
        let selected = routes(&[Some(EGRESS), None]);
        for (change, before, after, seen, is_stale) in [
            ("selected", &for_all, &selected, ROUTER, true),
            ("no longer selected", &selected, &for_all, EGRESS, true),
            ("router again", &none, &selected, ROUTER, true),
            ("takeover with a local pod", &none, &for_all, CLIENT, true),
            ("step down", &selected, &none, EGRESS, true),
            ("restart", &none, &selected, EGRESS, false),
            ("restart with masquerading", &none, &for_all, ROUTER, false),
            ("no change", &selected, &selected, CLIENT, false),
            ("pod that has its new router", &selected, &none, CLIENT, false),
        ] {
            let connection = Connection {
                client: CLIENT.parse().unwrap(),
                server: "192.168.50.7".parse().unwrap(),
                seen: seen.parse().unwrap(),
            };
            assert_eq!(after.outdates(before, connection), is_stale, "{change}");
        }
    }
}
