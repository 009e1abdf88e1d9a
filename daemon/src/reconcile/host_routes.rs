//! Routes that an administrator has added through the switch's own device.
//!
//! The kernel drops them when the device is deleted, goes down or loses its addresses. It reports no such loss of an
//! IPv4 route, but does report one that is deleted on purpose, so a route that is missing without an event is restored.

use api::RepairKind;
use ipnetwork::IpNetwork;
use link::{LinkEvent, Links, NetlinkError, Route, RouteState};
use service::repairs::Repairs;

/// The routes to keep
#[derive(Debug, Default)]
pub(crate) struct HostRoutes {
    /// Index of the device; none before the first check
    device: Option<u32>,
    wanted: Vec<Route>,
    /// Restored routes whose events are still to come
    restored: Vec<Route>,
    /// Routes that were restored only because the event of their deletion had not been read yet
    restored_wrongly: Vec<Route>,
    /// Addresses that the host had at the last check
    exposed: Vec<IpNetwork>,
    has_news: bool,
}

impl HostRoutes {
    /// Takes note of an event; returns true if it calls for a check
    pub(crate) fn observe(&mut self, event: &LinkEvent) -> bool {
        let is_news = match event {
            LinkEvent::Route(route) => {
                self.restored.retain(|kept| !is_same(kept, route));
                self.device.is_some_and(|device| route.devices == [device])
            }
            LinkEvent::RouteRemoved(route) => {
                self.wanted.retain(|kept| !is_same(kept, route));
                let overtaken = self.restored.extract_if(.., |kept| is_same(kept, route));
                self.restored_wrongly.extend(overtaken);
                !self.restored_wrongly.is_empty()
            }
            // A route needs the address by which its gateway is reached.
            LinkEvent::Address { index, .. } => self.device == Some(*index) && !self.wanted.is_empty(),
            LinkEvent::Overrun => {
                self.wanted.clear();
                self.restored.clear();
                true
            }
            LinkEvent::AddressRemoved { .. }
            | LinkEvent::Link(_)
            | LinkEvent::LinkRemoved { .. }
            | LinkEvent::BridgePort { .. } => false,
        };
        self.has_news |= is_news;
        is_news
    }

    /// Learns new routes through the device, and restores missing ones; `exposed` are the host's addresses on it
    pub(crate) async fn reconcile(
        &mut self,
        links: &Links,
        (device, exposed): (u32, Vec<IpNetwork>),
        repairs: &Repairs,
    ) -> Result<(), NetlinkError> {
        // `hide` may take routes away.
        if self.exposed.iter().any(|address| !exposed.contains(address)) {
            self.wanted.clear();
            self.has_news = true;
        }
        self.exposed = exposed;
        self.has_news |= self.device.replace(device).is_none();
        if !self.has_news && self.wanted.is_empty() {
            return Ok(());
        }
        for route in std::mem::take(&mut self.restored_wrongly) {
            links.remove_route(device, route).await?;
        }
        let mut present = links.static_routes(device).await?;
        self.has_news = false;
        let mut missing = std::mem::take(&mut self.wanted);
        missing.retain(|route| !present.contains(route));
        // A gateway may be reachable only by a route on the link.
        missing.sort_by_key(|route| route.gateway.is_some());
        for route in missing {
            match links.add_route(device, route).await {
                Ok(true) => {
                    self.restored.push(route);
                    repairs.done(RepairKind::HostAddress, format_args!("route {route}"), "was lost");
                }
                // Another route has replaced it.
                Ok(false) => continue,
                Err(error) => log::debug!("the route {route} is not back yet: {error}"),
            }
            present.push(route);
        }
        self.wanted = present;
        Ok(())
    }
}

fn is_same(kept: &Route, reported: &RouteState) -> bool {
    (kept.destination, kept.metric) == (reported.destination, reported.metric)
}
