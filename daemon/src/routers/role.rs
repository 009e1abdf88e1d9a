//! The changes in the kernel by which a host becomes the active router, and steps down.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use anyhow::{Result, bail};
use endpoints::floating::AdvertisedRoute;
use endpoints::wanted::View;
use link::LinkState;

use super::Routers;
use super::uplinks::Uplinks;

/// Seconds for which the addresses outlast a weaved without which the host forwards nothing
const LEASE: u32 = 5;

/// Time in which another holder of an egress address answers on its LAN
const PROBE_TIME: Duration = Duration::from_millis(50);

/// The index of a device, and an address on it
type Place = (u32, IpAddr);

#[derive(Debug, Default)]
pub(super) struct Role {
    /// The lease and the last announcement of each address
    written: BTreeMap<Place, (Option<u32>, u64)>,
    /// The addresses that the last step down has found in the kernel, and left there
    kept: BTreeSet<Place>,
    /// The routes whose source another machine has
    pub(super) obstacles: BTreeMap<String, String>,
}

impl Role {
    /// Removes the addresses of the routes that this host no longer serves
    pub(super) async fn step_down(
        &mut self,
        routers: &Routers,
        view: &View,
        uplinks: &Uplinks,
    ) -> Result<()> {
        let wanted = wanted_addresses(routers, view, uplinks).into_iter();
        let places = BTreeSet::from_iter(wanted.map(|(_route, device, address)| (device.index, address)));
        let found = routers.links.floating_addresses().await?;
        for &(index, address) in found.difference(&places) {
            routers.links.remove_floating_address(index, address).await?;
        }
        self.kept = &found & &places;
        self.written.retain(|place, _last| self.kept.contains(place));
        Ok(())
    }

    /// Adds and announces the addresses of the other routes, after [`Self::step_down`]
    pub(super) async fn serve(
        &mut self,
        routers: &Routers,
        view: &View,
        uplinks: &Uplinks,
        renews: bool,
    ) -> Result<()> {
        let links = &routers.links;
        let floating = &view.floating;
        let lease = floating.needs_daemon.then_some(LEASE);
        self.obstacles.clear();
        let mut announcements = Vec::new();
        for (route, device, address) in wanted_addresses(routers, view, uplinks) {
            let place = (device.index, address);
            let last = self.written.get(&place).copied();
            let number = floating
                .reserved
                .get(&route.listed.next_hop)
                .map_or(0, |reserved| reserved.announcement);
            let may_be_taken =
                route.listed.source == Some(address) && !route.is_handed_over && !self.kept.contains(&place);
            if may_be_taken && let Err(error) = probe(device, address).await {
                self.obstacles.insert(route.id.clone(), format!("{error:#}"));
            }
            // Without the next hop, no packet leaves with the source of the other machine.
            if self.obstacles.contains_key(&route.id) {
                continue;
            }
            if last.is_none_or(|(last, _number)| last != lease) || renews && lease.is_some() {
                links.add_floating_address(device.index, address, lease).await?;
            }
            // Before the first number of this run, the role is only the stored one, which may be stale.
            if number > 0 && last.is_none_or(|(_lease, last)| last != number) {
                announcements.extend(device.mac.map(|mac| (device, mac, address)));
            }
            self.written.insert(place, (lease, number));
        }
        // Closing a packet socket waits for a grace period of RCU, so they do not wait for each other.
        let announce = |(device, mac, address): (&LinkState, _, IpAddr)| {
            let name = device.name.clone();
            async move { link::announce(links.netns(), &name, mac, &[address.into()]).await }
        };
        let announcements = Vec::from_iter(announcements.into_iter().map(announce));
        let _repeated = futures_util::future::join_all(announcements).await;
        Ok(())
    }
}

/// Returns the addresses that this host should have as an active router
fn wanted_addresses<'a>(
    routers: &Routers,
    view: &'a View,
    uplinks: &'a Uplinks,
) -> Vec<(&'a AdvertisedRoute, &'a LinkState, IpAddr)> {
    let held = view.floating.routes.iter().filter(|route| route.is_held);
    held.flat_map(|route| addresses_of(route, routers, view, uplinks))
        .collect()
}

/// Returns the addresses that the active router of a route has, each with its device
fn addresses_of<'a>(
    route: &'a AdvertisedRoute,
    routers: &Routers,
    view: &View,
    uplinks: &'a Uplinks,
) -> Vec<(&'a AdvertisedRoute, &'a LinkState, IpAddr)> {
    let listed = &route.listed;
    let lan = route.own.as_ref().and_then(|own| uplinks.device(&own.device));
    let network = uplinks
        .device(routers.tables.device())
        .filter(|_device| !view.exposed.is_empty());
    // Policies know an IPv6 address by its IPv4 address, so the host has both.
    let derived = view
        .prefix
        .filter(|_prefix| listed.prefix.is_ipv6())
        .map(|prefix| prefix.address(listed.next_hop).into());
    let all = [
        (lan, listed.source),
        (network, Some(listed.next_hop.into())),
        (network, derived),
    ];
    all.into_iter()
        .filter_map(|(device, address)| Some((route, device?, address?)))
        .collect()
}

/// Fails if another machine has an IPv4 egress address, as the router on the other side of a partition may
async fn probe(device: &LinkState, address: IpAddr) -> Result<()> {
    let (IpAddr::V4(address), Some(mac)) = (address, device.mac.filter(|_mac| device.running)) else {
        return Ok(());
    };
    let name = device.name.clone();
    let ask = move || link::arp::owners(&name, (mac, Ipv4Addr::UNSPECIFIED), address, PROBE_TIME);
    match tokio::task::spawn_blocking(ask).await??.first() {
        Some(owner) => bail!(
            "the machine with the MAC address {owner} has the source {address} on {}; free it, or choose another one",
            device.name
        ),
        None => Ok(()),
    }
}
