//! Detection of bridges for containers, created by Docker, Podman, a CNI plugin or an operator.
//!
//! | ports | bridge for containers |
//! |---|---|
//! | none yet, or a veth with its other end in another network namespace | yes |
//! | a port to other hosts: a physical interface, a bond, a VLAN, VXLAN | no, whatever the other ports are |
//! | only taps | no: virtual machines may be hosts of the network |
//!
//! A bridge with the default route is never one, or this host would lose its peers.

use link::{LinkKind, LinkState, RouteState};

/// Returns true if only containers of this host use the bridge
pub(super) fn is_for_containers(bridge: &LinkState, links: &[LinkState], routes: &[RouteState]) -> bool {
    if bridge.kind != LinkKind::Bridge {
        return false;
    }
    // Only IPv4 counts, because a container can announce itself as an IPv6 router.
    let is_default_route = |route: &RouteState| {
        route.is_default() && route.destination.is_ipv4() && route.devices.contains(&bridge.index)
    };
    if routes.iter().any(is_default_route) {
        return false;
    }
    let (mut has_ports, mut has_containers) = (false, has_docker_name(bridge.name.as_str()));
    for port in links.iter().filter(|link| link.master == Some(bridge.index)) {
        has_ports = true;
        match &port.kind {
            LinkKind::Veth => has_containers |= port.peer_netns.is_some(),
            LinkKind::Tun | LinkKind::Loopback => {}
            // LXD adds such a port to keep the MTU of a bridge.
            LinkKind::Other(kind) if kind == "dummy" => {}
            LinkKind::Physical
            | LinkKind::Bridge
            | LinkKind::Vxlan
            | LinkKind::Openvswitch
            | LinkKind::Other(_) => return false,
        }
    }
    // An empty bridge counts, or its first container could connect before the bridge is detected.
    has_containers || !has_ports
}

/// Returns true for names of Docker's bridges: `docker0`, `docker_gwbridge`, or `br-` and 12 digits of a network id
fn has_docker_name(name: &str) -> bool {
    let is_id = |digits: &str| {
        digits.len() == 12
            && digits
                .bytes()
                .all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
    };
    matches!(name, "docker0" | "docker_gwbridge") || name.strip_prefix("br-").is_some_and(is_id)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{link, route};
    use super::*;

    /// Returns a port of the bridge, which has index 9
    fn port(kind: LinkKind, peer_netns: Option<i32>) -> LinkState {
        LinkState {
            master: Some(9),
            peer_netns,
            ..link("port", 1, kind, &[])
        }
    }

    #[test]
    fn detects_bridges_for_containers_by_their_ports() {
        let container = || port(LinkKind::Veth, Some(0));
        let machine = || port(LinkKind::Tun, None);
        let physical = || port(LinkKind::Physical, None);
        let other = |kind: &str| port(LinkKind::Other(kind.to_owned()), None);
        for (ports, expected, why) in [
            (vec![], true, "its first container is about to come"),
            (vec![container()], true, "a container"),
            (
                vec![container(), machine()],
                true,
                "a container beside a virtual machine",
            ),
            (vec![container(), other("dummy")], true, "as LXD makes it"),
            (vec![machine()], false, "virtual machines"),
            (
                vec![port(LinkKind::Veth, None)],
                false,
                "a cable to another bridge here",
            ),
            (vec![physical()], false, "a physical interface"),
            (
                vec![physical(), container()],
                false,
                "the way to other hosts, with containers on it",
            ),
            (vec![other("bond"), container()], false, "a bond"),
            (
                vec![port(LinkKind::Vxlan, None), container()],
                false,
                "a tunnel to other hosts",
            ),
        ] {
            let bridge = link("web0", 9, LinkKind::Bridge, &["172.20.0.1/16"]);
            let foreign = LinkState {
                master: Some(8),
                ..physical()
            };
            let links = [ports, vec![bridge.clone(), foreign]].concat();
            assert_eq!(is_for_containers(&bridge, &links, &[]), expected, "{why}");
        }
    }

    #[test]
    fn bridge_with_the_default_route_is_not_for_containers() {
        let bridge = link("br0", 9, LinkKind::Bridge, &["192.168.77.1/24"]);
        // This host is a container itself, and its default route uses a veth.
        let links = [port(LinkKind::Veth, Some(0)), bridge.clone()];
        assert!(is_for_containers(&bridge, &links, &[route("0.0.0.0/0", 2)]));
        assert!(!is_for_containers(&bridge, &links, &[route("0.0.0.0/0", 9)]));
        assert!(
            is_for_containers(&bridge, &links, &[route("::/0", 9)]),
            "a container may have announced this route"
        );
        let device = link("eth0", 2, LinkKind::Veth, &["192.168.77.1/24"]);
        assert!(!is_for_containers(&device, &links, &[]), "not a bridge");
    }

    #[test]
    fn recognizes_names_of_docker_bridges() {
        for (device, is) in [
            ("docker0", true),
            ("docker_gwbridge", true),
            ("br-0123456789ab", true),
            ("br-0123456789a", false),
            ("br-0123456789xy", false),
            ("br0", false),
            ("docker1", false),
        ] {
            assert_eq!(has_docker_name(device), is, "{device}");
        }
    }
}
