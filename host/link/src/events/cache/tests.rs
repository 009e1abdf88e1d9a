use super::*;
use crate::Links;
use crate::testing::{
    ethernet_card, has_ipv6, ip, ip_batch, many_addresses, name, named_container, run, with_test_host,
};

fn change(line: &str) {
    run("ip", &line.split(' ').collect::<Vec<_>>());
}

fn two_cards() {
    ethernet_card("d0", &["up"]);
    ethernet_card("d1", &["up", "mtu", "1400"]);
    change("address add 192.0.2.1/24 dev d0");
    change("address add 198.51.100.1/24 dev d1");
}

fn networks() -> [IpNetwork; 2] {
    ["10.32.0.0/12", "fd00::/16"].map(|text| text.parse().unwrap())
}

/// Compares the cache with a dump after each change
async fn assert_routes_follow(links: &Links, changes: &[&str]) {
    let sorted = |mut routes: Vec<RouteState>| {
        routes.sort_by_key(|route| (route.destination, route.metric, route.devices.clone()));
        routes
    };
    for line in changes {
        change(line);
        let cached = links.routes_overlapping(&networks()).await.unwrap();
        let mut dumped = links.routes().await.unwrap();
        dumped.retain(|route| {
            networks()
                .iter()
                .any(|network| overlap(*network, route.destination))
        });
        assert_eq!(sorted(cached), sorted(dumped), "{line}");
    }
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn devices_equal_a_dump_after_each_change() {
    with_test_host(|links| async move {
        named_container("c1");
        for line in [
            "link add br0 type bridge",
            "link add v0 type veth peer name v1",
            "link set v0 master br0 up",
            "link set v0 type bridge_slave hairpin on",
            "link set v0 mtu 1300",
            "address add 10.1.0.1/24 dev br0",
            "address add 10.1.0.2/24 dev br0 label br0:1",
            "address delete 10.1.0.1/24 dev br0",
            "link set v1 netns c1",
            "link set v0 down",
            "link set v0 name v2",
            "link delete br0",
            "-n c1 link delete v1",
        ] {
            change(line);
            assert_eq!(
                *links.devices().await.unwrap(),
                links.list().await.unwrap(),
                "{line}"
            );
        }
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn routes_equal_a_dump_after_each_change() {
    with_test_host(|links| async move {
        two_cards();
        let ipv6 = [
            "route add fd00:1::/64 via fe80::1 dev d0",
            "route append fd00:1::/64 via fe80::2 dev d1",
            "route delete fd00:1::/64 via fe80::1 dev d0",
        ];
        assert_routes_follow(&links, if has_ipv6() { &ipv6 } else { &[] }).await;
        let ipv4 = [
            "route add default via 192.0.2.9",
            "route replace default via 198.51.100.9",
            "route append default via 192.0.2.9",
            "route delete default via 198.51.100.9",
            "route add 10.0.0.0/8 via 192.0.2.9",
            "route add 10.33.0.0/24 nexthop via 192.0.2.9 nexthop via 198.51.100.9",
            "route add 10.34.0.0/24 via 198.51.100.9",
            "route add 10.35.0.0/24 via 198.51.100.9 table 100",
            "route add 10.99.0.0/24 via 198.51.100.9",
            "route replace blackhole 10.0.0.0/8",
            "address flush dev d1",
            "link set d0 down",
        ];
        assert_routes_follow(&links, &ipv4).await;
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn route_has_all_devices_of_its_nexthop_group() {
    with_test_host(|links| async move {
        two_cards();
        std::fs::write("/proc/sys/net/ipv4/nexthop_compat_mode", "0").unwrap();
        change("nexthop add id 1 via 192.0.2.9 dev d0");
        change("nexthop add id 2 via 198.51.100.9 dev d1");
        change("nexthop add id 3 group 1/2");
        change("route add default nhid 3");
        assert_eq!(links.underlay(&[]).await.unwrap().mtu, 1400);
        change("nexthop delete id 2");
        assert_eq!(links.underlay(&[]).await.unwrap().mtu, 1500);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn is_correct_after_lost_events() {
    with_test_host(|links| async move {
        two_cards();
        links.underlay(&[]).await.unwrap();
        // No task runs meanwhile.
        ip_batch(foreign_routes("main"));
        change("route add default via 198.51.100.9");
        change("link set d1 mtu 1300");
        assert!(links.dropped_events() > 0);
        assert_eq!(links.underlay(&[]).await.unwrap().mtu, 1300);
        assert_eq!(links.routes_overlapping(&[]).await.unwrap().len(), 1);
        let listed = ip(&["-4", "route"]).as_array().unwrap().len();
        let routes = links.routes().await.unwrap();
        assert_eq!(
            routes.iter().filter(|route| route.destination.is_ipv4()).count(),
            listed
        );
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn routes_of_other_tables_do_not_reach_the_socket() {
    with_test_host(|links| async move {
        two_cards();
        let devices = links.devices().await.unwrap();
        assert!(devices.iter().any(|device| device.name == name("d0")));
        ip_batch(foreign_routes("1000"));
        assert_eq!(links.dropped_events(), 0);
    });
}

fn foreign_routes(table: &str) -> impl Iterator<Item = String> {
    many_addresses(MAX_QUEUED as u32).map(move |address| {
        let (address, _prefix) = address.split_once('/').unwrap();
        format!("route add {address} via 192.0.2.9 table {table}")
    })
}
