//! Repairs keep what the owner of a container configured.

use std::collections::BTreeMap;

use testkit::run;

use super::*;

const ADDRESSES: [&str; 2] = ["10.1.0.1/24", "10.2.0.1/24"];

async fn attached(links: Links) -> Host {
    let host = Host::with_containers(links, &["one"]).await;
    let request = AttachRequest {
        multicast_route: true,
        ..attach_request("one", &ADDRESSES)
    };
    host.attachments.attach(request).await.unwrap();
    host.reconcile().await;
    host
}

fn inside(script: &str) -> String {
    run("ip", &["netns", "exec", "one", "sh", "-ec", script])
}

/// Runs commands in the container, with a check of weaved after each
async fn slowly(host: &Host, commands: &[&str]) {
    for command in commands {
        inside(command);
        host.reconcile().await;
        assert_eq!(host.repairs.problems(), [], "{command}");
    }
}

fn has_multicast_route() -> bool {
    inside("ip route").contains("224.0.0.0/4")
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn address_moves_to_a_device_on_top_of_the_interface_in_any_order() {
    const BRIDGE: &str = "ip link add top up type bridge; ip link set ethwe master top";
    const MACVLAN: &str = "ip link add top link ethwe up type macvlan";
    const FLUSH: &str = "ip address flush dev ethwe";
    const ADD: &str = "ip address add 10.1.0.1/24 dev top; ip address add 10.2.0.1/24 dev top";
    for commands in [
        [BRIDGE, FLUSH, ADD],
        [FLUSH, BRIDGE, ADD],
        [MACVLAN, FLUSH, ADD],
        [MACVLAN, ADD, FLUSH],
    ] {
        on_a_host(move |links| async move {
            let host = attached(links).await;
            slowly(&host, &commands).await;
            assert_eq!(host.addresses("one"), [""; 0], "{commands:?}");
            sh("ip address add 10.1.0.9/24 dev weave; ping -c 1 -i 0.2 -w 10 10.1.0.1");

            slowly(&host, &["ip link delete top"]).await;
            assert_eq!(host.addresses("one"), ADDRESSES, "{commands:?}");
        });
    }
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn keeps_a_smaller_mtu_and_resets_a_larger_one() {
    on_a_host(|links| async move {
        let host = attached(links).await;
        let port = host_end("one");
        let assert_mtus = |of_container: &str| {
            assert!(inside("ip link show ethwe").contains(of_container));
            assert!(sh(&format!("ip link show {port}")).contains("mtu 1400"));
        };
        slowly(&host, &["ip link set ethwe mtu 1300"]).await;
        assert_mtus("mtu 1300");
        assert_eq!(host.repairs.counts(), BTreeMap::new());
        sh(&format!("ip link set {port} mtu 1000"));
        host.reconcile().await;
        assert_mtus("mtu 1300");
        slowly(&host, &["ip link set ethwe mtu 9000"]).await;
        assert_mtus("mtu 1400");
        // As a run with a smaller MTU leaves them.
        sh(&format!("ip link set {port} mtu 1350"));
        slowly(&host, &["ip link set ethwe mtu 1350"]).await;
        assert_mtus("mtu 1400");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn restores_the_multicast_route_only_if_the_kernel_removed_it() {
    on_a_host(|links| async move {
        let host = attached(links).await;
        for fault in [
            "ip link set ethwe down; ip link set ethwe up",
            "ip address flush dev ethwe",
            "ip link delete ethwe",
            "ip link set ethwe down",
        ] {
            slowly(&host, &[fault]).await;
            assert!(has_multicast_route(), "{fault}");
        }
        slowly(&host, &["ip route delete 224.0.0.0/4"]).await;
        assert!(!has_multicast_route());
        Host::open(host.close()).await.reconcile().await;
        assert!(!has_multicast_route(), "after a restart");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn keeps_sysctls_and_another_prefix_length() {
    on_a_host(|links| async move {
        let host = attached(links).await;
        host.attach("one", &["fd00::1/64"]).await.unwrap();
        let commands = [
            "echo 1 > /proc/sys/net/ipv6/conf/ethwe/disable_ipv6",
            "echo 7 > /proc/sys/net/ipv4/neigh/ethwe/ucast_solicit",
            "ip address add 10.2.0.1/16 dev ethwe",
            "ip address delete 10.2.0.1/24 dev ethwe",
            "ip link set ethwe down",
        ];
        slowly(&host, &commands).await;
        assert_eq!(host.addresses("one"), ["10.1.0.1/24", "10.2.0.1/16"]);
        assert_eq!(inside("cat /proc/sys/net/ipv4/neigh/ethwe/ucast_solicit"), "7\n");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn keeps_an_interface_that_is_up_in_a_nested_container() {
    on_a_host(|links| async move {
        let host = attached(links).await;
        host.container("nested");
        slowly(&host, &["ip link set ethwe netns nested up"]).await;
        sh("ip -n nested link show ethwe");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn detach_of_some_addresses_never_removes_the_interface() {
    on_a_host(|links| async move {
        let host = attached(links).await;
        let moved =
            "ip link add top up type bridge; ip link set ethwe master top; ip address flush dev ethwe";
        slowly(&host, &[moved]).await;
        let error = host.detach("one", &ADDRESSES[..1]).await.unwrap_err();
        assert_eq!(error.kind, ErrorKind::Conflict);
        assert!(host.is_attached("one"));
        let detached = host.detach("one", &[]).await.unwrap();
        assert_eq!(texts(&detached.addresses), ADDRESSES);
        assert!(!host.is_attached("one"));
    });
}
