//! The host's own ways to advertised prefixes.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use api::{AdvertiseRequest, ApiError, ErrorKind, Router};
use control::RouterReport;
use endpoints::floating::{AdvertisedRoute, Floating};
use endpoints::wanted::View;
use ipnetwork::IpNetwork;
use link::{LinkState, NetlinkError, RouteState, sysctl};
use model::IfName;

use super::Routers;

/// The facts from which a router's decisions follow
#[derive(Default)]
pub(super) struct Uplinks {
    devices: Arc<Vec<LinkState>>,
    routes: Vec<RouteState>,
    /// The addresses that the host has as a router, each after the index of its device
    floating: BTreeSet<(u32, IpAddr)>,
    forwards_ipv4: bool,
    forwards_ipv6: bool,
}

impl Uplinks {
    pub(super) async fn read(routers: &Routers, prefixes: Vec<IpNetwork>) -> Result<Self, NetlinkError> {
        if prefixes.is_empty() {
            return Ok(Self::default());
        }
        let mut uplinks = Self {
            devices: routers.links.devices().await?,
            routes: routers.links.routes_overlapping(&prefixes).await?,
            floating: routers.links.floating_addresses().await?,
            forwards_ipv4: sysctl::forwards_ipv4(),
            forwards_ipv6: sysctl::ipv6_flag("forwarding") == Some(true),
        };
        if let Some(own) = uplinks
            .device(&routers.namespaces.sources().device)
            .map(|own| own.index)
        {
            uplinks.routes.retain(|route| !route.devices.contains(&own));
        }
        Ok(uplinks)
    }

    pub(super) fn device(&self, name: &IfName) -> Option<&LinkState> {
        self.devices.iter().find(|device| device.name == *name)
    }

    /// Returns true if the host has an address as a router
    pub(super) fn has_floating(&self, address: IpAddr) -> bool {
        self.floating.iter().any(|(_device, own)| *own == address)
    }

    /// Returns the best route that covers a whole prefix, with its device
    fn way_to(&self, prefix: IpNetwork) -> Option<(&RouteState, &LinkState)> {
        let covering = self.routes.iter().filter(|route| {
            route.destination.prefix() <= prefix.prefix() && route.destination.contains(prefix.ip())
        });
        let best = covering.min_by_key(|route| (Reverse(route.destination.prefix()), route.metric))?;
        Some((
            best,
            self.devices
                .iter()
                .find(|device| best.devices.contains(&device.index))?,
        ))
    }

    /// Returns the ids of the routes that this host does not need
    pub(super) fn direct_routes(&self, floating: &Floating) -> BTreeSet<String> {
        let is_direct = |route: &&AdvertisedRoute| {
            self.way_to(route.listed.prefix).is_some_and(|(way, device)| {
                // A wider route of the host, even one to its own LAN, says as little as a default route.
                let is_specific = way.destination.prefix() == route.listed.prefix.prefix();
                device.running
                    && (is_specific && !way.is_default()
                        || route.own.as_ref().is_some_and(|own| own.device == device.name))
            })
        };
        floating
            .routes
            .iter()
            .filter(is_direct)
            .map(|route| route.id.clone())
            .collect()
    }

    /// Returns the addresses of the devices other than the network's own that an accepted route covers
    pub(super) fn covered_networks(&self, floating: &Floating, own: &IfName) -> BTreeSet<IpNetwork> {
        let is_covered = |address: &IpNetwork| {
            let mut routes = floating.routes.iter().map(|route| &route.listed);
            routes.any(|route| route.accepted && route.prefix.contains(address.ip()))
        };
        // Single addresses are those of Services and routers, which come and go; each port has a link-local one.
        let is_network = |address: &IpNetwork| match address {
            IpNetwork::V4(address) => address.prefix() < 32 && !address.ip().is_loopback(),
            IpNetwork::V6(address) => address.prefix() < 128 && !address.ip().is_unicast_link_local(),
        };
        let others = self.devices.iter().filter(|device| device.name != *own);
        others
            .flat_map(|device| device.addresses.iter().copied())
            .filter(|address| is_network(address) && is_covered(address))
            .collect()
    }

    /// Returns the state of this host's routes, if the kernel takes their rules
    pub(super) fn report(&self, view: &View) -> RouterReport {
        let mut report = RouterReport {
            serials: Some(view.floating.serials.clone()),
            ..RouterReport::default()
        };
        for route in &view.floating.routes {
            let Some(own) = &route.own else { continue };
            let fault = self.check(own, route.listed.source.is_some(), view).err();
            report.faults.insert(route.id.clone(), fault);
            let mac = self.device(&own.device).and_then(|device| device.mac);
            report.macs.extend(mac.map(|mac| (own.device.clone(), mac)));
        }
        report
    }

    /// Checks that this host can serve a route
    fn check(&self, own: &Router, floats: bool, view: &View) -> Result<(), String> {
        let prefix = own.spec.prefix;
        // The default route would otherwise stand in for a LAN that is down.
        if self.usable_device(prefix, view)?.name != own.device {
            return Err(format!(
                "its route to {prefix} no longer leads through {}; restore it, or advertise the prefix again",
                own.device
            ));
        }
        if let Some(source) = own.spec.source.filter(|_source| !floats)
            && !self.devices.iter().any(|device| has_address(device, source))
        {
            return Err(format!(
                "it no longer has the address {source}; assign it again, or withdraw the route"
            ));
        }
        if view.exposed.is_empty() {
            return Err("it has no address on the network; advertise the prefix again".to_owned());
        }
        if prefix.is_ipv6() && !self.forwards_ipv6 {
            return Err("it does not forward IPv6; set net.ipv6.conf.all.forwarding=1".to_owned());
        }
        Ok(())
    }

    fn usable_device(&self, prefix: IpNetwork, view: &View) -> Result<&LinkState, String> {
        match self.way_to(prefix) {
            None => Err(format!(
                "it has no route that covers {prefix}; add one, or give a narrower prefix"
            )),
            Some((_way, device)) if !device.running => {
                Err(format!("{} has no carrier; connect it", device.name))
            }
            Some(_) if prefix.is_ipv4() && !self.forwards_ipv4 => {
                Err("it does not forward IPv4; set net.ipv4.ip_forward=1".to_owned())
            }
            Some(_) if prefix.is_ipv6() && view.prefix.is_none() => {
                Err("containers have no IPv6; launch all hosts with --ipv6-prefix".to_owned())
            }
            Some((_way, device)) => Ok(device),
        }
    }
}

impl Routers {
    /// Returns the device of a new route, and true if its source has to move between the routers
    pub(crate) async fn find_uplink(&self, request: &AdvertiseRequest) -> Result<(IfName, bool), ApiError> {
        let spec = &request.route;
        let internal = |error: NetlinkError| ApiError::new(ErrorKind::Internal, error.to_string());
        let uplinks = Uplinks::read(self, vec![spec.prefix]).await.map_err(internal)?;
        let device = uplinks.usable_device(spec.prefix, &self.namespaces.view());
        let device = device.map_err(|fault| {
            ApiError::new(
                ErrorKind::Conflict,
                format!("this host cannot be a router: {fault}"),
            )
        })?;
        let subnets = api::ipv4_networks(&device.addresses)
            .into_iter()
            .filter(|own| own.prefix() < 31);
        if let Some(end) = subnets
            .flat_map(|own| [own.network(), own.broadcast()])
            .find(|end| spec.source == Some((*end).into()))
        {
            return Err(ApiError::new(
                ErrorKind::BadInput,
                format!(
                    "{end} is the network or broadcast address of {}; choose another source",
                    device.name
                ),
            ));
        }
        let is_own = |source: &IpAddr| {
            !uplinks.has_floating(*source)
                && uplinks.devices.iter().any(|device| has_address(device, *source))
        };
        let floating = spec.source.filter(|source| !is_own(source));
        if let Some(source) = floating {
            self.refuse_taken(device, source, request.managed).await?;
        }
        Ok((device.name.clone(), floating.is_some()))
    }
}

fn has_address(device: &LinkState, address: IpAddr) -> bool {
    device.addresses.iter().any(|own| own.ip() == address)
}
