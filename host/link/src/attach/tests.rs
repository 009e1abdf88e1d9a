use std::process::Command;

use nix::errno::Errno;

use super::*;
use crate::devices::links::Links;
use crate::testing::{
    Capture, Process, addresses_of, assert_same, attach, detach, has_ipv6, ip, name, named_container, run,
    sh, snapshot, sysctl_in, with_test_host,
};

mod detach;
mod failures;

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn configures_interface_and_sysctls() {
    with_test_host(|links| async move {
        let mut requested = attach(named_container("c1"), &["10.32.0.5/12", "10.48.0.5/24"]);
        requested.mac = Some("7a:c0:00:12:34:56".parse().unwrap());
        let attached = apply_attach(&links, requested).await;

        let inside = ip(&["-n", "c1", "-d", "addr"]);
        assert_eq!(addresses_of(&inside, "ethwe"), ["10.32.0.5/12", "10.48.0.5/24"]);
        let ethwe = &ip(&["-n", "c1", "link", "show", "ethwe"])[0];
        assert_eq!(ethwe["mtu"], 1400);
        assert_eq!(ethwe["address"], "7a:c0:00:12:34:56");
        assert_eq!(ethwe["ifindex"], attached.container_index);
        assert!(ethwe["flags"].as_array().unwrap().contains(&"LOWER_UP".into()));
        let routes = run("ip", &["-n", "c1", "route"]);
        assert!(routes.contains("224.0.0.0/4 dev ethwe"), "{routes}");
        let host = &ip(&["link", "show", "vethwepltest"])[0];
        assert_eq!(host["mtu"], 1400);
        assert_eq!(host["ifindex"], attached.host_index);
        assert!(host.get("master").is_none());
        assert!(host["flags"].as_array().unwrap().contains(&"UP".into()));

        for (path, value) in [
            ("ipv4/neigh/ethwe/base_reachable_time_ms", "5000"),
            ("ipv4/neigh/ethwe/delay_first_probe_time", "2"),
            ("ipv4/neigh/ethwe/ucast_solicit", "1"),
            ("ipv4/conf/ethwe/arp_notify", "1"),
            ("ipv4/conf/ethwe/promote_secondaries", "1"),
        ] {
            assert_eq!(sysctl_in("c1", path), value, "{path}");
        }
        if has_ipv6() {
            assert_eq!(sysctl_in("c1", "ipv6/conf/ethwe/accept_ra"), "0");
            assert_eq!(sysctl_in("c1", "ipv6/conf/ethwe/ndisc_notify"), "1");
            assert_eq!(
                run("cat", &["/proc/sys/net/ipv6/conf/vethwepltest/accept_ra"]),
                "0\n"
            );
        }
        assert!(attached.created && attached.warnings.is_empty());
        assert_eq!(attached.mac.to_string(), "7a:c0:00:12:34:56");
        assert_eq!(attached.added.len(), 2);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn completes_renamed_interface_without_renaming_it() {
    with_test_host(|links| async move {
        let container = named_container("c1");
        let requested = || attach(container.clone(), &["10.32.0.5/12"]);
        apply_attach(&links, requested()).await;
        run("ip", &["-n", "c1", "link", "set", "ethwe", "down"]);
        run("ip", &["-n", "c1", "link", "set", "ethwe", "name", "other"]);
        run("ip", &["-n", "c1", "address", "flush", "dev", "other"]);

        let plan = requested().plan(&links).await.unwrap();
        assert_eq!(plan.container_if().as_str(), "other");
        let attached = plan.apply(&links).await.unwrap();

        assert_eq!(attached.container_if.as_str(), "other");
        let inside = ip(&["-n", "c1", "-d", "addr"]);
        assert_eq!(addresses_of(&inside, "other"), ["10.32.0.5/12"]);
        let plan = requested().plan(&links).await.unwrap();
        assert_eq!(plan.steps(), []);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn attaching_is_idempotent() {
    with_test_host(|links| async move {
        let bridge = links.ensure_bridge(&name("weave"), 1400, None).await.unwrap();
        let mut requested = attach(named_container("c1"), &["10.32.0.5/12", "fd00::5/64"]);
        if !has_ipv6() {
            requested.addresses.truncate(1);
        }
        requested.master = Some(bridge.index);
        let plan = requested.clone().plan(&links).await.unwrap();
        plan.apply(&links).await.unwrap();
        let once = snapshot(&["c1"]);

        let again = requested.plan(&links).await.unwrap();
        assert_eq!(again.steps(), []);
        let attached = again.apply(&links).await.unwrap();
        assert!(!attached.created && attached.added.is_empty());
        assert_same(&snapshot(&["c1"]), &once, "final state");
        assert!(attached.undo(&links).await.is_empty());
        assert_same(&snapshot(&["c1"]), &once, "final state");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn second_attachment_only_adds_addresses() {
    with_test_host(|links| async move {
        let container = named_container("c1");
        let first = attach(container.clone(), &["10.32.0.5/12"]);
        apply_attach(&links, first).await;
        let before = snapshot(&["c1"]);

        let second = attach(container, &["10.48.0.5/24", "10.32.0.6/12"]);
        let plan = second.plan(&links).await.unwrap();
        let added = ["10.48.0.5/24", "10.32.0.6/12"].map(|a| Step::AddAddress(a.parse().unwrap()));
        assert_eq!(plan.steps(), [added[0], added[1], Step::Announce]);
        let attached = plan.apply(&links).await.unwrap();
        assert_eq!(
            container_addresses(),
            ["10.32.0.5/12", "10.48.0.5/24", "10.32.0.6/12"]
        );

        assert!(attached.undo(&links).await.is_empty());
        assert_same(&snapshot(&["c1"]), &before, "final state");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn undo_restores_previous_state() {
    with_test_host(|links| async move {
        let bridge = links.ensure_bridge(&name("weave"), 1400, None).await.unwrap();
        let mut requested = attach(named_container("c1"), &["10.32.0.5/12"]);
        requested.master = Some(bridge.index);
        let before = snapshot(&["c1"]);
        let attached = apply_attach(&links, requested).await;
        assert_ne!(snapshot(&["c1"]), before);
        assert!(attached.undo(&links).await.is_empty());
        assert_same(&snapshot(&["c1"]), &before, "final state");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn sets_hairpin_mode_of_bridge_port() {
    with_test_host(|links| async move {
        let bridge = links.ensure_bridge(&name("weave"), 1400, None).await.unwrap();
        let container = named_container("c1");
        for hairpin in [true, false] {
            let mut requested = attach(container.clone(), &["10.32.0.5/12"]);
            requested.master = Some(bridge.index);
            requested.hairpin = hairpin;
            let attached = apply_attach(&links, requested).await;
            let port = &ip(&["-d", "link", "show", "vethwepltest"])[0];
            assert_eq!(port["master"], "weave");
            assert_eq!(port["linkinfo"]["info_slave_data"]["hairpin"], hairpin);
            assert!(attached.undo(&links).await.is_empty());
        }
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn announces_every_new_address() {
    with_test_host(|links| async move {
        let bridge = links.ensure_bridge(&name("weave"), 1400, None).await.unwrap();
        // The kernel also advertises the link-local address.
        let captures = ["arp", "icmp6 and icmp6[0] == 136 and icmp6[8] == 0xfd"]
            .map(|filter| Capture::start("weave", filter, 1));
        let mut requested = attach(named_container("c1"), &["10.32.0.5/12", "fd00::5/64"]);
        requested.mac = Some("7a:c0:00:12:34:56".parse().unwrap());
        requested.master = Some(bridge.index);
        let attached = apply_attach(&links, requested).await;
        assert!(attached.warnings.is_empty(), "{:?}", attached.warnings);
        let captured = captures.map(Capture::text).concat();
        for part in [
            "7a:c0:00:12:34:56 > ff:ff:ff:ff:ff:ff",
            "7a:c0:00:12:34:56 > 33:33:00:00:00:01",
            "neighbor advertisement",
            "tgt is fd00::5, Flags [override]",
        ] {
            assert!(captured.contains(part), "{part}: {captured}");
        }
        assert!(
            captured.contains("Announcement 10.32.0.5")
                || captured.contains("who-has 10.32.0.5 tell 10.32.0.5"),
            "{captured}"
        );
        assert!(!captured.contains("bad icmp6 cksum"), "{captured}");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn caller_can_announce_after_connecting_the_port() {
    with_test_host(|links| async move {
        let requested = attach(named_container("c1"), &["10.32.0.5/12"]);
        let plan = requested.plan(&links).await.unwrap();
        assert!(!plan.steps().contains(&Step::Announce));
        let attached = plan.apply(&links).await.unwrap();
        let capture = Capture::start("vethwepltest", "arp", 1);
        attached.announce().await.unwrap();
        let captured = capture.text();
        assert!(captured.contains("10.32.0.5"), "{captured}");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn pair_disappears_with_its_process() {
    with_test_host(|links| async move {
        let process = Process::start();
        let requested = attach(process.netns(), &["10.32.0.5/12"]);
        let attached = apply_attach(&links, requested).await;
        assert!(run("ip", &["link"]).contains("vethwepltest"));
        let mut events = links.watch().await.unwrap();
        drop(process);
        // No open file keeps the namespace alive.
        loop {
            if let Some(crate::LinkEvent::LinkRemoved { name, .. }) = events.next().await {
                assert_eq!(name, attached.host_if);
                break;
            }
        }
        assert!(attached.announce().await.is_err());
        assert!(attached.undo(&links).await.is_empty());
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn completes_unfinished_attachment() {
    with_test_host(|links| async move {
        let container = named_container("c1");
        add_unconfigured_pair();
        let requested = attach(container, &["10.32.0.5/12"]);
        let plan = requested.clone().plan(&links).await.unwrap();
        assert!(!plan.steps().contains(&Step::CreatePair));
        let before = snapshot(&["c1"]);
        let attached = plan.apply(&links).await.unwrap();
        assert!(attached.undo(&links).await.is_empty());
        assert_same(&snapshot(&["c1"]), &before, "final state");

        plan.apply(&links).await.unwrap();
        assert_eq!(ip(&["-n", "c1", "link", "show", "ethwe"])[0]["mtu"], 1400);
        assert_eq!(ip(&["link", "show", "vethwepltest"])[0]["mtu"], 1400);
        assert_eq!(sysctl_in("c1", "ipv4/neigh/ethwe/ucast_solicit"), "1");
        assert!(requested.plan(&links).await.unwrap().steps().is_empty());
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn unwritable_sysctls_are_warnings() {
    with_test_host(|links| async move {
        run("mount", &["-o", "bind", "/proc/sys", "/proc/sys"]);
        run("mount", &["-o", "remount,bind,ro", "/proc/sys"]);
        let requested = attach(named_container("c1"), &["10.32.0.5/12"]);
        let attached = apply_attach(&links, requested).await;
        assert!(!attached.warnings.is_empty());
        assert!(
            attached.warnings.iter().all(|w| matches!(w, Warning::Sysctl(_))),
            "{:?}",
            attached.warnings
        );
        assert_eq!(container_addresses(), ["10.32.0.5/12"]);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn keeps_other_multicast_route_with_a_warning() {
    with_test_host(|links| async move {
        let container = named_container("c1");
        run("ip", &["-n", "c1", "link", "add", "eth0", "type", "bridge"]);
        run("ip", &["-n", "c1", "link", "set", "eth0", "up"]);
        run("ip", &["-n", "c1", "route", "add", "224.0.0.0/4", "dev", "eth0"]);
        let requested = attach(container, &["10.32.0.5/12"]);
        let attached = apply_attach(&links, requested).await;
        assert!(
            matches!(attached.warnings[..], [Warning::OtherMulticastRoute]),
            "{:?}",
            attached.warnings
        );
        assert!(run("ip", &["-n", "c1", "route"]).contains("224.0.0.0/4 dev eth0"));
    });
}

#[test]
#[cfg_attr(not(all(has_root, has_ipv6)), ignore = "needs root and IPv6")]
fn enables_ipv6_for_an_ipv6_address() {
    with_test_host(|links| async move {
        let container = named_container("c1");
        for scope in ["all", "default"] {
            let path = format!("net.ipv6.conf.{scope}.disable_ipv6=1");
            run("ip", &["netns", "exec", "c1", "sysctl", "-qw", &path]);
        }
        apply_attach(&links, attach(container.clone(), &["10.32.0.5/12"])).await;
        assert_eq!(sysctl_in("c1", "ipv6/conf/ethwe/disable_ipv6"), "1");
        apply_attach(&links, attach(container, &["fd00::5/64"])).await;
        assert_eq!(container_addresses(), ["10.32.0.5/12", "fd00::5/64"]);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn attached_containers_communicate_over_a_bridge() {
    with_test_host(|links| async move {
        let bridge = links.ensure_bridge(&name("weave"), 1400, None).await.unwrap();
        for (container, address) in [("c1", "10.32.0.1/12"), ("c2", "10.32.0.2/12")] {
            let mut requested = attach(named_container(container), &[address]);
            requested.host_if = crate::host_end(&container.parse().unwrap(), &requested.container_if);
            requested.master = Some(bridge.index);
            apply_attach(&links, requested).await;
        }
        sh("ip netns exec c1 ping -q -c 1 -W 5 10.32.0.2");
        // Full-size packets without fragmentation show that both ends have the requested MTU.
        sh("ip netns exec c1 ping -q -c 1 -W 5 -M do -s 1372 10.32.0.2");
        let too_big = "netns exec c1 ping -q -c 1 -W 1 -M do -s 1373 10.32.0.2";
        let output = Command::new("ip").args(too_big.split(' ')).output().unwrap();
        assert!(!output.status.success());
    });
}

fn kernel(errno: Errno) -> StepError {
    StepError::Netlink(NetlinkError::Kernel(errno))
}

async fn apply_attach(links: &Links, requested: Attach) -> Attached {
    requested.plan(links).await.unwrap().apply(links).await.unwrap()
}

/// Creates the veth pair of c1, without any of the settings of an attachment
fn add_unconfigured_pair() {
    sh("ip link add vethwepltest type veth peer name ethwe netns c1");
}

/// Returns the addresses of `ethwe` in c1
fn container_addresses() -> Vec<String> {
    addresses_of(&ip(&["-n", "c1", "addr"]), "ethwe")
}
