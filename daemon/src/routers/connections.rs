//! Makes open connections follow the routes of this router.
//!
//! NAT decides once for each connection. Without this, one would keep its source after a failover, a change of labels
//! or a new egress address.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Instant;

use endpoints::floating::AdvertisedRoute;
use endpoints::wanted::{ServedRoute, View};
use netlink::netfilter::Entries;

use super::{CHECK_INTERVAL, LINGER};

/// The passes over conntrack
///
/// After a handover, local containers send to the former router until its successor has announced itself. These packets
/// make wrong entries again on both routers, so a change of the role has further passes.
#[derive(Debug, Default)]
pub(super) struct Sweeps {
    /// The translations of the last pass; none before the first one
    present: Option<Translations>,
    /// The translations before the last change of the role, and its time
    repetition: Option<(Translations, Instant)>,
}

/// The routes for which this host is the active router, in the order in which they count
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Translations(Arc<[ServedRoute]>);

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

impl Sweeps {
    /// Removes the entries of conntrack that a change of the routes has made wrong; returns true if one has left
    pub(super) async fn follow(&mut self, view: &View) -> bool {
        let now = Instant::now();
        if self.present.is_none() {
            // The previous run may have ended before the last packets of its handover.
            let handed_over = Translations::of(view, |route| !route.is_held && route.listed.source.is_some());
            self.repetition = (!handed_over.0.is_empty()).then_some((handed_over, now));
        }
        let present = Translations::of(view, |route| route.is_held);
        let mut has_lost_route = false;
        for earlier in self.due(&present, now) {
            has_lost_route |= !earlier.is_served_by(&present);
            present.clone().sweep(earlier, view).await;
        }
        has_lost_route
    }

    /// Returns the earlier translations whose entries have to be removed now
    fn due(&mut self, present: &Translations, now: Instant) -> Vec<Translations> {
        let mut due = Vec::new();
        if let Some((earlier, changed_at)) = self.repetition.clone() {
            let age = now.saturating_duration_since(changed_at);
            // A busy host gets the announcement late, so this goes on until the next check.
            due.extend((age >= LINGER).then_some(earlier));
            self.repetition.take_if(|_repetition| age >= CHECK_INTERVAL);
        }
        let earlier = self.present.replace(present.clone()).unwrap_or_default();
        if !(earlier.is_served_by(present) && present.is_served_by(&earlier)) {
            // The routes of an unfinished repetition stay in it.
            let unfinished = self.repetition.take().map(|(routes, _changed_at)| routes);
            let mut lost = Vec::from_iter(unfinished.iter().flat_map(|routes| routes.0.iter()));
            lost.retain(|route| !present.serves(route) && !earlier.serves(route));
            let routes = earlier.0.iter().chain(lost).cloned().collect();
            self.repetition = Some((Translations(routes), now));
        }
        due.extend((earlier != *present).then_some(earlier));
        due
    }
}

impl Translations {
    fn of(view: &View, counts: impl Fn(&AdvertisedRoute) -> bool) -> Self {
        let routes = view.floating.routes.iter().filter(|route| counts(route));
        Self(routes.filter_map(|route| view.served(route)).collect())
    }

    fn serves(&self, route: &ServedRoute) -> bool {
        self.0.iter().any(|own| own.spec == route.spec)
    }

    fn is_served_by(&self, other: &Self) -> bool {
        self.0.iter().all(|route| other.serves(route))
    }

    /// Removes the entries that the change from earlier routes has left with a wrong source
    async fn sweep(self, earlier: Self, view: &View) {
        let mut routes = earlier.0.iter().chain(&*self.0);
        let has_ipv6 = routes.any(|route| route.spec.prefix.is_ipv6());
        let inside = view.with_derived(&view.floating.subnets);
        let is_stale = move |client, server, seen| {
            !inside.iter().any(|subnet| subnet.contains(server))
                && self.outdates(&earlier, Connection { client, server, seen })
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
    fn a_change_of_the_role_is_swept_again_until_the_next_check() {
        let none = routes(&[]);
        let held = routes(&[Some(EGRESS)]);
        let mut sweeps = Sweeps::default();
        let mut now = Instant::now();
        for (before, after) in [(&none, &held), (&held, &none)] {
            let once = vec![before.clone()];
            assert_eq!(sweeps.due(after, now), once);
            assert_eq!(sweeps.due(after, now + LINGER / 2), []);
            assert_eq!(sweeps.due(after, now + LINGER), once);
            now += CHECK_INTERVAL;
            assert_eq!(sweeps.due(after, now), once);
            assert_eq!(sweeps.due(after, now), []);
        }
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
