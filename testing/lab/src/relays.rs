//! Routes between hosts: which pairs have a relay, and why.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::{PeersPage, RelayCause, UnicastRoute, routes};

use crate::site::Site;
use crate::topology::Host;
use crate::wait::{Look, wait_for};

impl Host {
    /// Returns the routes of this host's own frames
    pub fn routes(&self) -> Result<Vec<UnicastRoute>> {
        let page = PeersPage {
            after: None,
            limit: Some(1),
        };
        let report = self.read(async |client| client.call_with(&routes::REPORT, &page).await)?;
        Ok(report.unicast_routes)
    }

    /// Returns the route to another host
    pub fn route_to(&self, other: &Self) -> Result<UnicastRoute> {
        let mut routes = self.routes()?.into_iter();
        let route = routes.find(|route| route.destination.nickname.as_str() == other.name());
        route.with_context(|| format!("{self} has no route to {other}"))
    }

    /// Waits until frames to another host are relayed for this cause
    pub fn wait_relayed(&self, other: &Self, cause: RelayCause, deadline: Duration) -> Result<UnicastRoute> {
        let look = || {
            let route = self.route_to(other)?;
            ensure!(route.cause == Some(cause), "{route:?}");
            Ok(Look::Done(route))
        };
        Ok(wait_for(&format!("{self} to {other} is relayed: {cause}"), deadline, look)?.0)
    }
}

/// Returns the sites to which this one has a relay and had no traffic, each with its relay
pub fn strangers<'a>(site: &Site, all: &'a [Site]) -> Result<Vec<(&'a Site, &'a Site)>> {
    let named = |name: &str| all.iter().find(|site| site.host.name() == name);
    let mut routes = site.host.routes()?;
    routes.retain(|route| route.cause == Some(RelayCause::NoTraffic));
    let sites = |route: &UnicastRoute| {
        named(route.destination.nickname.as_str()).zip(named(route.via.nickname.as_str()))
    };
    Ok(routes.iter().filter_map(sites).collect())
}
