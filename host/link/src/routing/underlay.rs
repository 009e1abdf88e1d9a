//! Underlay as seen by this host.

use std::net::IpAddr;

use ipnetwork::IpNetwork;
use model::{IfName, Underlay};

use crate::devices::links::Links;
use crate::error::NetlinkError;
use crate::rtnl::state::{LinkKind, LinkState, RouteState, is_global_ipv6};

impl Links {
    /// Returns the current underlay; `exclude` names the overlay devices of this host
    pub async fn underlay(&self, exclude: &[IfName]) -> Result<Underlay, NetlinkError> {
        let links = self.devices().await?;
        let routes = self.routes_overlapping(&[]).await?;
        let running = links.iter().filter(|link| link.up && link.running);
        let addresses = running.flat_map(|link| &link.addresses);
        Ok(Underlay {
            mtu: underlay_mtu(&links, &routes, exclude).unwrap_or(DEFAULT_MTU),
            addresses: addresses.map(IpNetwork::ip).collect(),
        })
    }

    /// Returns true if other hosts can reach this one only over IPv6
    ///
    /// Bridges without a default route are ignored, because Docker's bridge has an IPv4 address on every
    /// host.
    pub async fn is_ipv6_only(&self, exclude: &[IfName]) -> Result<bool, NetlinkError> {
        let links = self.devices().await?;
        let routes = self.routes_overlapping(&[]).await?;
        Ok(is_ipv6_only(&links, &routes, exclude))
    }

    /// Returns all devices that may lead to other hosts
    pub async fn outward(&self, exclude: &[IfName]) -> Result<Vec<LinkState>, NetlinkError> {
        let links = self.devices().await?;
        let routes = self.routes_overlapping(&[]).await?;
        Ok(outward(&links, &routes, exclude).cloned().collect())
    }
}

/// Bridges of containers and virtual machines have addresses too, but neither a default route nor a card
fn outward<'a>(
    links: &'a [LinkState],
    routes: &'a [RouteState],
    exclude: &'a [IfName],
) -> impl Iterator<Item = &'a LinkState> {
    let has_uplink = |bridge: &LinkState| {
        let is_default = |route: &RouteState| route.is_default() && route.devices.contains(&bridge.index);
        let mut ports = links.iter().filter(|port| port.master == Some(bridge.index));
        routes.iter().any(is_default)
            || ports.any(|port| !matches!(port.kind, LinkKind::Veth | LinkKind::Tun))
    };
    links.iter().filter(move |link| {
        let has_address = link.addresses.iter().any(is_global_ipv4) || link.has_global_ipv6();
        link.up
            && has_address
            && link.kind != LinkKind::Loopback
            && !exclude.contains(&link.name)
            && (link.kind != LinkKind::Bridge || has_uplink(link))
    })
}

fn is_ipv6_only(links: &[LinkState], routes: &[RouteState], exclude: &[IfName]) -> bool {
    let has = |is_wanted: fn(&IpNetwork) -> bool| {
        links.iter().any(|link| {
            let is_outward = !matches!(link.kind, LinkKind::Loopback | LinkKind::Bridge);
            is_outward && !exclude.contains(&link.name) && link.addresses.iter().any(is_wanted)
        })
    };
    let mut defaults = routes.iter().filter(|route| route.is_default());
    !has(is_global_ipv4) && !defaults.any(|route| route.destination.is_ipv4()) && has(is_global_ipv6)
}

fn underlay_mtu(links: &[LinkState], routes: &[RouteState], exclude: &[IfName]) -> Option<u16> {
    let usable =
        |link: &&LinkState| link.up && link.kind != LinkKind::Loopback && !exclude.contains(&link.name);
    let by_default_route = |v4: bool| {
        let defaults = routes
            .iter()
            .filter(|r| r.is_default() && r.destination.is_ipv4() == v4);
        let usable_devices = |route: &RouteState| -> Vec<&LinkState> {
            links
                .iter()
                .filter(usable)
                .filter(|link| route.devices.contains(&link.index))
                .collect()
        };
        let mut candidates: Vec<_> = defaults.map(|r| (r.metric, usable_devices(r))).collect();
        candidates.retain(|(_, devices)| !devices.is_empty());
        let best = candidates.iter().map(|(metric, _)| *metric).min()?;
        candidates.retain(|(metric, _)| *metric == best);
        // Packets to one peer may use any of these routes, and any hop of a multipath route.
        let devices = candidates.into_iter().flat_map(|(_, devices)| devices);
        devices.map(|link| link.mtu).min()
    };
    let largest = || {
        let addressed = |link: &&LinkState| link.addresses.iter().any(is_global_ipv4);
        links
            .iter()
            .filter(usable)
            .filter(addressed)
            .map(|link| link.mtu)
            .max()
    };
    let mtu = by_default_route(true)
        .or_else(|| by_default_route(false))
        .or_else(largest)?;
    Some(u16::try_from(mtu).unwrap_or(u16::MAX))
}

fn is_global_ipv4(address: &IpNetwork) -> bool {
    match address.ip() {
        IpAddr::V4(ip) => !ip.is_loopback() && !ip.is_link_local(),
        IpAddr::V6(_) => false,
    }
}

const DEFAULT_MTU: u16 = 1500;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mtu_is_that_of_the_default_route() {
        let links = [
            link(1, "lo", 65536, "127.0.0.1/8"),
            link(2, "eth0", 1400, "10.0.0.1/24"),
            link(3, "eth1", 9000, "10.1.0.1/24"),
        ];
        assert_eq!(
            underlay_mtu(&links, &[default(2, 100), default(3, 200)], &[]),
            Some(1400)
        );
        assert_eq!(
            underlay_mtu(&links, &[default(2, 100), default(3, 50)], &[]),
            Some(9000)
        );
    }

    #[test]
    fn mtu_is_the_smallest_of_a_multipath_route() {
        let links = [
            link(2, "eth0", 1400, "10.0.0.1/24"),
            link(3, "eth1", 9000, "10.1.0.1/24"),
        ];
        let mut route = default(2, 0);
        route.devices.push(3);
        assert_eq!(underlay_mtu(&links, &[route], &[]), Some(1400));
        let equal_routes = [default(3, 0), default(2, 0)];
        assert_eq!(underlay_mtu(&links, &equal_routes, &[]), Some(1400));
    }

    #[test]
    fn mtu_is_the_largest_without_default_route() {
        let links = [
            link(1, "lo", 65536, "127.0.0.1/8"),
            link(2, "eth0", 1400, "10.0.0.1/24"),
            link(3, "eth1", 9000, "169.254.3.4/16"),
            link(4, "weave", 9001, "10.32.0.1/12"),
        ];
        assert_eq!(underlay_mtu(&links, &[], &["weave".parse().unwrap()]), Some(1400));
        assert_eq!(
            underlay_mtu(&links, &[default(4, 0)], &["weave".parse().unwrap()]),
            Some(1400)
        );
    }

    #[test]
    fn host_without_network_has_no_underlay_mtu() {
        assert_eq!(
            underlay_mtu(&[link(1, "lo", 65536, "127.0.0.1/8")], &[], &[]),
            None
        );
        let mut down = link(2, "eth0", 1500, "10.0.0.1/24");
        down.up = false;
        assert_eq!(underlay_mtu(&[down], &[default(2, 0)], &[]), None);
    }

    #[test]
    fn ipv4_address_of_docker0_is_ignored() {
        let eth0 = link(2, "eth0", 1500, "2001:db8::1/64");
        let mut docker0 = link(3, "docker0", 1500, "172.17.0.1/16");
        docker0.kind = LinkKind::Bridge;
        let links = [link(1, "lo", 65536, "127.0.0.1/8"), eth0, docker0];
        assert!(is_ipv6_only(&links, &[], &[]));
        assert!(!is_ipv6_only(&links, &[default(3, 0)], &[]));
        let with = |address| {
            let mut links = links.to_vec();
            links.push(link(4, "eth1", 1500, address));
            is_ipv6_only(&links, &[], &[])
        };
        assert!(with("169.254.3.4/16") && !with("192.0.2.1/24"));
        assert!(!is_ipv6_only(&[link(2, "eth0", 1500, "fe80::1/64")], &[], &[]));
    }

    #[test]
    fn only_bridges_with_an_uplink_lead_outward() {
        let bridge = |index, name| LinkState {
            kind: LinkKind::Bridge,
            ..link(index, name, 1500, "192.0.2.1/24")
        };
        let port = |index, master, kind| LinkState {
            master: Some(master),
            kind,
            ..link(index, "port", 1500, "fe80::1/64")
        };
        let links = [
            link(1, "lo", 65536, "192.0.2.9/32"),
            link(2, "six", 1500, "fd00::1/64"),
            link(3, "weave", 1500, "10.32.0.1/12"),
            bridge(4, "docker0"),
            port(5, 4, LinkKind::Veth),
            bridge(6, "carded"),
            port(7, 6, LinkKind::Physical),
            bridge(8, "routed"),
        ];
        let (routes, own) = ([default(8, 0)], ["weave".parse().unwrap()]);
        let found: Vec<&str> = outward(&links, &routes, &own)
            .map(|link| link.name.as_str())
            .collect();
        assert_eq!(found, ["six", "carded", "routed"]);
    }

    fn link(index: u32, name: &str, mtu: u32, address: &str) -> LinkState {
        LinkState {
            name: name.parse().unwrap(),
            index,
            mac: None,
            mtu,
            up: true,
            running: true,
            kind: if name == "lo" {
                LinkKind::Loopback
            } else {
                LinkKind::Physical
            },
            master: None,
            hairpin: false,
            isolated: false,
            blocked: false,
            peer: None,
            peer_netns: None,
            addresses: vec![address.parse().unwrap()],
        }
    }

    fn default(device: u32, metric: u32) -> RouteState {
        RouteState {
            destination: "0.0.0.0/0".parse().unwrap(),
            gateway: None,
            devices: vec![device],
            metric,
        }
    }
}
