//! Paths that stay in use without heartbeats: on an overloaded link, and to a stopped peer after a restart.

use gossip::Departure;
use overlay::Routes as _;

use super::{FASTDP, PASSWORD, USUAL, ms};
use crate::sim::{Setup, Wire, World};

fn settled(setup: Setup) -> World {
    let mut world = World::pair(setup.clone(), setup);
    world.run(ms(5000));
    world
}

fn cut_datagrams(world: &mut World) {
    world.cut(0, 1, Wire::Vxlan);
    world.cut(0, 1, Wire::Sleeve);
}

#[test]
fn only_path_stays_while_some_heartbeats_pass() {
    for setup in [USUAL, PASSWORD] {
        let mut world = settled(setup);
        world.hosts[0].paths.clear();
        for _outage in 0..10 {
            cut_datagrams(&mut world);
            world.run(ms(4000));
            world.heal();
            world.run(ms(300));
        }
        let paths = world.hosts[0].paths_to(&world.hosts[1]);
        assert!(paths.iter().all(|(_at, path)| path.is_some()), "{paths:?}");

        cut_datagrams(&mut world);
        world.wait("no path", ms(31_000), |world| world.path(0, 1, None));
    }
}

#[test]
fn path_with_a_detour_is_given_up_at_once() {
    let mut world = World::new([USUAL; 3]);
    world.connect(0, 1);
    world.connect(0, 2);
    world.run(ms(10_000));
    cut_datagrams(&mut world);
    world.wait("no path", ms(2000), |world| world.path(0, 1, None));
}

/// Returns two hosts, of which the first has restarted after the stop of the second
fn beside_a_stopped_peer() -> World {
    let mut world = settled(USUAL);
    world.stop(1, Departure::Restart);
    world.run(ms(8000));
    world.kill(0);
    world.boot(0);
    world
}

#[test]
fn echoes_hold_a_stopped_peer_through_a_restart() {
    let mut world = beside_a_stopped_peer();
    world.run(ms(15_000));
    let peer = world.hosts[1].name();
    let routes = world.hosts[0].plane().routes();
    assert_eq!(world.hosts[0].path_to(&world.hosts[1]), FASTDP);
    assert_eq!(routes.unicast(peer), Some(peer));
    assert_eq!(routes.broadcast(routes.own()), [peer]);
    assert_eq!(world.hosts[0].reconciled.len(), 2);

    world.delete_datapath(1);
    world.wait("no route", ms(6000), |world| {
        world.hosts[0].plane().routes().unicast(peer).is_none()
    });
}

#[test]
fn restored_peer_keeps_its_route_after_its_return() {
    for absence in [500, 3000, 8000] {
        let mut world = beside_a_stopped_peer();
        world.run(ms(absence));
        world.boot(1);
        world.run(ms(20_000));
        for (from, to) in [(0, 1), (1, 0)] {
            let peer = world.hosts[to].name();
            assert_eq!(
                world.hosts[from].plane().routes().unicast(peer),
                Some(peer),
                "after {absence} ms"
            );
        }
    }
}

#[test]
fn stored_tunnel_is_not_used_without_an_echo() {
    let mut world = beside_a_stopped_peer();
    world.delete_datapath(1);
    world.run(ms(3000));
    assert_eq!(world.hosts[0].path_to(&world.hosts[1]), None);
    assert_eq!(world.hosts[0].fastdp[&world.hosts[1].name()].proved, None);
}

#[test]
fn ban_or_dropped_password_ends_the_hold_of_a_restored_peer() {
    let ban = |world: &mut World| {
        let peer = world.hosts[1].key.clone();
        let now = world.now();
        world.hosts[0]
            .plane
            .as_mut()
            .unwrap()
            .mesh
            .ban(peer.key(), peer.peer_name(), true, now)
            .unwrap();
    };
    let drop_password = |world: &mut World| world.set_passwords(0, 9, None);
    for expel in [ban, drop_password] {
        let mut world = beside_a_stopped_peer();
        world.run(ms(8000));
        expel(&mut world);
        world.run(ms(3000));
        assert_eq!(world.hosts[0].path_to(&world.hosts[1]), None);
    }
}

/// TCP fails on the link of the first host, and datagrams pass now and then.
#[test]
fn host_behind_an_overloaded_link_keeps_routes_to_all_peers() {
    for setup in [USUAL, PASSWORD] {
        let mut world = World::new([setup.clone(), setup.clone(), setup]);
        world.connect(0, 1);
        world.connect(0, 2);
        world.run(ms(10_000));
        let cut_uplink = |world: &mut World, wire| {
            world.heal();
            world.cut(0, 1, wire);
            world.cut(0, 2, wire);
        };
        for outage in 0..15 {
            cut_uplink(&mut world, Wire::All);
            world.run(ms(if outage == 0 { 1800 } else { 3000 }));
            for (from, to) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
                let route = world.hosts[from].plane().routes().unicast(world.hosts[to].name());
                assert!(
                    outage == 0 || route.is_some(),
                    "outage {outage}: no route from {from} to {to}"
                );
            }
            let peer = world.hosts[1].name();
            assert!(outage == 0 || !world.hosts[0].plane().routes().comes_directly(peer));
            cut_uplink(&mut world, Wire::Tcp);
            world.run(ms(300));
        }
    }
}
