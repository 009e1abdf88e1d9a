//! Names of containers, on whole control planes.

use std::net::Ipv4Addr;
use std::time::Duration;

use model::ContainerId;

use super::{FASTDP, USUAL};
use crate::outputs::SLEEVE_KEYS;
use crate::persisted::Persist;
use crate::replicated::NAMES;
use crate::sim::{Wire, World};

/// Returns the addresses with which the DNS server of a host replies
fn resolved(world: &World, host: usize, name: &str) -> Vec<Ipv4Addr> {
    let zone = world.hosts[host].zone.as_ref();
    let mut found: Vec<_> = zone.into_iter().flat_map(|zone| zone.addresses(name)).collect();
    found.sort_unstable();
    found
}

fn id(text: &str) -> ContainerId {
    text.parse().unwrap()
}

#[test]
fn adds_and_removes_names_on_all_hosts_at_once() {
    let mut world = World::new([USUAL, USUAL, USUAL]);
    world.connect(0, 1);
    world.connect(1, 2);
    world.run(Duration::from_secs(4));
    let (one, two) = (Ipv4Addr::new(10, 32, 0, 1), Ipv4Addr::new(10, 32, 0, 2));
    world.name(0, "web", id("a"), one);
    world.name(2, "WEB", id("b"), two);
    world.run(Duration::from_millis(100));
    for host in 0..3 {
        assert_eq!(
            resolved(&world, host, "web.weave.local"),
            [one, two],
            "host {host}"
        );
    }
    world.remove_names(0, id("a"));
    world.run(Duration::from_millis(100));
    for host in 0..3 {
        assert_eq!(resolved(&world, host, "web.weave.local"), [two], "host {host}");
    }
}

#[test]
fn change_reaches_a_peer_around_a_cut_connection() {
    let mut world = World::new([USUAL, USUAL, USUAL]);
    for (one, other) in [(0, 1), (1, 2), (0, 2)] {
        world.connect(one, other);
    }
    world.run(Duration::from_secs(4));
    let address = Ipv4Addr::new(10, 32, 0, 1);
    world.name(2, "web", id("a"), address);
    world.run(Duration::from_millis(100));
    assert_eq!(resolved(&world, 0, "web.weave.local"), [address]);
    world.cut(0, 2, Wire::All);
    world.remove_names(2, id("a"));
    world.run(Duration::from_secs(8));
    assert!(resolved(&world, 0, "web.weave.local").is_empty());
}

#[test]
fn names_leave_and_return_with_their_host_without_stale_entries() {
    let mut world = World::pair(USUAL, USUAL);
    world.run(Duration::from_secs(4));
    let (stays, ends) = (Ipv4Addr::new(10, 32, 0, 1), Ipv4Addr::new(10, 32, 0, 2));
    world.name(0, "stays", id("a"), stays);
    world.name(0, "ends", id("b"), ends);
    world.run(Duration::from_secs(1));
    assert_eq!(resolved(&world, 1, "ends.weave.local"), [ends]);
    world.cut(0, 1, Wire::All);
    world.run(Duration::from_secs(15));
    for name in ["stays.weave.local", "ends.weave.local"] {
        assert!(
            resolved(&world, 1, name).is_empty(),
            "{name} of an unreachable host"
        );
    }
    world.remove_names(0, id("b"));
    world.heal();
    for _ in 0..300 {
        world.run(Duration::from_millis(100));
        let ended = resolved(&world, 1, "ends.weave.local");
        assert!(ended.is_empty(), "a removed name returned");
        if resolved(&world, 1, "stays.weave.local") == [stays] {
            return;
        }
    }
    panic!("the names of a reconnected host are missing");
}

#[test]
fn restarted_host_learns_names_before_any_path_works() {
    let mut world = World::pair(USUAL, USUAL);
    world.run(Duration::from_secs(4));
    let address = Ipv4Addr::new(10, 32, 0, 1);
    world.name(1, "web", id("a"), address);
    world.run(Duration::from_secs(1));
    world.kill(0);
    world.run(Duration::from_secs(10));
    world.cut(0, 1, Wire::Sleeve);
    world.cut(0, 1, Wire::Vxlan);
    // A neighbor that is held counts as reachable from the start.
    let is_other = |change: &Persist| !matches!(change, Persist::Neighbors(_));
    world.hosts[0].persisted.retain(is_other);
    world.boot(0);
    world.wait("the name is known", Duration::from_secs(1), |world| {
        resolved(world, 0, "web.weave.local") == [address]
    });
}

#[test]
fn host_that_restarts_without_names_has_none_on_any_host() {
    let mut world = World::pair(USUAL, USUAL);
    world.run(Duration::from_secs(4));
    let address = Ipv4Addr::new(10, 32, 0, 1);
    world.name(0, "web", id("a"), address);
    world.run(Duration::from_secs(1));
    assert_eq!(resolved(&world, 1, "web.weave.local"), [address]);
    world.kill(0);
    world.boot(0);
    world.wait("the name is gone", Duration::from_secs(8), |world| {
        resolved(world, 1, "web.weave.local").is_empty()
    });
    world.run(Duration::from_secs(8));
    assert!(world.path(1, 0, FASTDP), "{}", world.line(1));
    assert!(
        resolved(&world, 1, "web.weave.local").is_empty(),
        "a removed name returned"
    );
}

#[test]
fn malformed_message_closes_its_connection() {
    for channel in [SLEEVE_KEYS, NAMES] {
        let mut world = World::pair(USUAL, USUAL);
        world.run(Duration::from_secs(4));
        world.send(1, 0, channel, &[255; 16]);
        // Too short for any key, with a supported version.
        world.send(1, 0, channel, &[2, 1]);
        world.run(Duration::from_millis(50));
        assert_eq!(world.hosts[0].plane().mesh.counters().malformed, 1, "{channel:?}");
        world.wait("connected again", Duration::from_secs(8), |world| {
            world.hosts[0].plane().mesh.held().is_empty()
        });
    }
}
