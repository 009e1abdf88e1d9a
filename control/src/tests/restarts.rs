//! Paths to neighbors that restart, stop or fail.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use gossip::Departure;
use overlay::FastdpHere;

use super::{FASTDP, PASSWORD, SLEEVE, USUAL, ms};
use crate::neighbors::Path;
use crate::persisted::Persist;
use crate::sim::{STOP_GRACE, Setup, Wire, World};

const GRACE: Duration = Duration::from_secs(5);
const SILENCE: Duration = Duration::from_millis(2500);
/// Maximum time without data on a control connection, if heartbeats arrive
const IDLE_SILENCE: Duration = Duration::from_secs(25);

/// Returns two hosts with fastdp; the second one is to end
fn connected() -> World {
    let mut world = World::pair(USUAL, USUAL);
    world.wait("fastdp", ms(1000), |world| world.path(0, 1, FASTDP));
    world.run(ms(5000));
    world
}

/// Connects three hosts: a path is given up quickly only if a relay can take its frames
fn connect_with_detour(world: &mut World) {
    world.connect(0, 1);
    world.connect(0, 2);
    world.connect(1, 2);
}

#[test]
fn keeps_path_to_a_lost_neighbor_for_the_time_of_each_failure() {
    struct Case {
        failure: &'static str,
        fail: fn(&mut World),
        /// Shortest and longest time for which the path stays
        kept_for: [Duration; 2],
        /// Status 50 ms after the failure
        status: &'static str,
    }
    let cases = [
        Case {
            failure: "killed process",
            fail: |world| world.kill(1),
            kept_for: [STOP_GRACE, STOP_GRACE + SILENCE],
            status: "reconnecting fastdp 1450",
        },
        Case {
            failure: "killed process and deleted datapath",
            fail: |world| {
                world.kill(1);
                world.delete_datapath(1);
            },
            kept_for: [GRACE, GRACE + ms(1)],
            status: "reconnecting fastdp 1450",
        },
        Case {
            failure: "stopped process",
            fail: |world| world.stall(1),
            // The time to detect the silence, which is longer after a heartbeat, then the grace time.
            kept_for: [STOP_GRACE, STOP_GRACE + SILENCE * 2 + ms(1500)],
            status: "established fastdp 1450",
        },
        Case {
            failure: "stop for an update",
            fail: |world| world.stop(1, Departure::Restart),
            kept_for: [STOP_GRACE, STOP_GRACE + SILENCE],
            status: "reconnecting fastdp 1450",
        },
        Case {
            failure: "reset",
            fail: |world| world.stop(1, Departure::Leave),
            kept_for: [ms(0), ms(1)],
            status: "retrying (the peer has left)",
        },
        Case {
            failure: "power loss",
            fail: |world| world.unplug(1),
            // The only path ends with the connection.
            kept_for: [SILENCE, SILENCE + ms(1500)],
            status: "established fastdp 1450",
        },
        Case {
            failure: "all traffic cut",
            fail: |world| world.cut(0, 1, Wire::All),
            // The only path ends with the connection.
            kept_for: [SILENCE, SILENCE + ms(1500)],
            status: "established fastdp 1450",
        },
        Case {
            failure: "TCP cut",
            fail: |world| world.cut(0, 1, Wire::Tcp),
            kept_for: [STOP_GRACE, STOP_GRACE + IDLE_SILENCE * 6 + SILENCE * 2],
            status: "established fastdp 1450",
        },
    ];
    for case in cases {
        let failure = case.failure;
        let mut world = connected();
        (case.fail)(&mut world);
        let failed_at = world.elapsed();
        world.run(ms(50));
        assert_eq!(world.line(0), case.status, "{failure}");
        world.run(STOP_GRACE + ms(180_000));
        let paths = world.hosts[0].paths_to(&world.hosts[1]);
        let removed = paths.iter().find(|(at, path)| *at >= failed_at && path.is_none());
        let (at, _) = removed.unwrap_or_else(|| panic!("{failure}: the path was never removed"));
        let kept_for = *at - failed_at;
        let [least, most] = case.kept_for;
        assert!(
            (least..=most).contains(&kept_for),
            "{failure}: path removed after {kept_for:?}"
        );
    }
}

#[test]
fn keeps_path_to_a_stopped_neighbor_with_any_interval_of_heartbeats() {
    for heartbeat_interval in [100, 2000, 2500, 3000, 10_000].map(ms) {
        let setup = Setup {
            heartbeat_interval,
            ..USUAL
        };
        let mut world = World::pair(setup.clone(), setup);
        world.wait("fastdp", ms(30_000), |world| world.path(0, 1, FASTDP));
        world.run(ms(30_000));
        world.stop(1, Departure::Restart);
        let stopped_at = world.elapsed();
        world.run(STOP_GRACE + SILENCE + heartbeat_interval * 2);
        let paths = world.hosts[0].paths_to(&world.hosts[1]);
        let removed = paths
            .iter()
            .find(|(at, path)| *at >= stopped_at && path.is_none());
        let kept_for = removed.map(|(at, _path)| *at - stopped_at);
        assert!(
            kept_for.is_some_and(|time| time >= STOP_GRACE),
            "with {heartbeat_interval:?}, the path is removed after {kept_for:?}"
        );
    }
}

#[test]
fn power_loss_removes_the_path_within_two_seconds_at_any_time() {
    // Echoes are exchanged each minute, and after the return to fastdp.
    let step = sim::size(500, 100);
    let after_echo = (54_000..56_000).step_by(step).map(|time| (false, time));
    let after_return = (0..2000).step_by(step).map(|time| (true, time));
    for (returns, time) in after_echo.chain(after_return) {
        let mut world = World::new([USUAL; 3]);
        connect_with_detour(&mut world);
        world.run(ms(5000));
        if returns {
            world.cut(0, 1, Wire::Vxlan);
            world.run(ms(62_000));
            world.heal();
            world.wait("fastdp again", ms(10_000), |world| world.path(0, 1, FASTDP));
        }
        world.run(ms(time));
        world.unplug(1);
        world.wait("no path", ms(2000), |world| {
            world.hosts[0].path_to(&world.hosts[1]).is_none()
        });
    }
}

/// The control connection must not end before the path: the neighbor would be held, with a path that has failed
#[test]
fn failure_of_an_idle_path_is_detected_at_any_time() {
    for phase in (0..60).step_by(sim::size(5, 1)) {
        let mut world = World::new([USUAL; 3]);
        for host in &mut world.hosts {
            host.sends_frames = false;
        }
        // The times of heartbeats depend on the start of a host.
        world.run(ms(30 + 70 * (phase % 7)));
        world.boot(1);
        connect_with_detour(&mut world);
        world.run(ms(20_000 + 47 * phase));
        world.cut(0, 1, Wire::All);
        world.wait("no path", ms(2500), |world| world.path(0, 1, None));
    }
}

#[test]
fn neighbor_that_returns_within_the_grace_time_keeps_its_path() {
    for away in [0, 100, 1000, 3000, 4500, 60_000, 290_000].map(ms) {
        let mut world = connected();
        let before = world.hosts[0].paths_to(&world.hosts[1]);
        world.stop(1, Departure::Restart);
        world.run(away);
        world.boot(1);
        world.wait("established", GRACE, |world| {
            world.line(0) == "established fastdp 1450" && world.line(1) == "established fastdp 1450"
        });
        world.run(ms(30_000));
        let after = world.hosts[0].paths_to(&world.hosts[1]);
        assert_eq!(before, after, "the path changed after {away:?} of absence");
    }
}

#[test]
fn pause_of_either_host_just_after_a_restart_keeps_the_path() {
    for paused in [0, 1] {
        for pause in [1900, 2100, 4000, 8000].map(ms) {
            let mut world = connected();
            let before = world.hosts[0].paths_to(&world.hosts[1]);
            world.stop(1, Departure::Restart);
            world.run(ms(1000));
            world.boot(1);
            world.wait("back", GRACE, |world| world.line(0).starts_with("established"));

            world.pause(paused, pause);
            world.run(ms(30_000));

            let after = world.hosts[0].paths_to(&world.hosts[1]);
            assert_eq!(before, after, "host {paused} paused for {pause:?}");
        }
    }
}

#[test]
fn replacing_the_password_keeps_the_path() {
    let mut world = World::pair(PASSWORD, PASSWORD);
    world.wait("sleeve", ms(5000), |world| world.path(0, 1, SLEEVE));
    world.run(ms(5000));
    let paths = |world: &World| [0, 1].map(|host| world.hosts[host].paths_to(&world.hosts[1 - host]));
    let before = paths(&world);
    for (current, other) in [(7, Some(8)), (8, Some(7)), (8, None)] {
        for host in [1, 0] {
            world.set_passwords(host, current, other);
            world.run(ms(1000));
        }
    }
    world.run(ms(30_000));
    assert_eq!(paths(&world), before);
    assert!(world.path(0, 1, SLEEVE));
}

#[test]
fn neighbor_that_returns_too_late_gets_a_new_path() {
    for is_cut_off_at_first in [false, true] {
        let mut world = connected();
        world.kill(1);
        world.run(STOP_GRACE + SILENCE);
        assert_eq!(world.hosts[0].path_to(&world.hosts[1]), None);
        if is_cut_off_at_first {
            world.cut(0, 1, Wire::All);
            world.boot(1);
            world.run(ms(2000));
            world.heal();
        } else {
            world.boot(1);
        }
        world.wait("fastdp", ms(30_000), |world| {
            let line = world.line(1);
            assert!(!line.contains("offers no fastdp"), "{line}");
            world.path(0, 1, FASTDP)
        });
    }
}

#[test]
fn held_neighbor_gets_no_heartbeats_and_keeps_its_sleeve() {
    let mut world = connected();
    world.kill(1);
    world.delete_datapath(1);
    world.run(ms(50));
    let heartbeats = world.heartbeats(0);
    world.run(ms(4000));
    assert_eq!(world.heartbeats(0), heartbeats);
    assert_eq!(world.hosts[0].listening.len(), 1);
    world.run(ms(2000));
    assert_eq!(world.hosts[0].listening.len(), 0, "released");
}

#[test]
fn reconnected_neighbor_gets_a_new_key_in_the_same_session() {
    let mut world = connected();
    let session = |world: &World| {
        let (_, neighbor) = world.hosts[0].plane().neighbors.sessions().next().unwrap();
        neighbor.session
    };
    let listening = |world: &World| -> BTreeSet<_> { world.hosts[0].listening.keys().copied().collect() };
    let (before, old) = (session(&world), listening(&world));
    let sealer = before.sealer().as_ref().unwrap().session();
    world.kill(1);
    world.boot(1);
    world.wait("back", ms(2000), |world| world.line(0).starts_with("established"));
    world.run(ms(1000));
    assert!(
        Arc::ptr_eq(&before, &session(&world)),
        "counters and addresses stay"
    );
    assert_ne!(
        before.sealer().as_ref().unwrap().session(),
        sealer,
        "the neighbor has a new key"
    );
    assert!(
        old.is_subset(&listening(&world)),
        "frames of the old session may still arrive"
    );
    assert!(listening(&world).len() > old.len(), "a new session was offered");
    world.run(ms(15_000));
    let new = listening(&world);
    assert_eq!(new.len(), 1);
    assert!(new.is_disjoint(&old), "this host has a new key");
}

#[test]
fn narrow_path_keeps_its_mtu_through_a_restart() {
    let mut world = World::pair(USUAL, USUAL);
    world.path_mtu = 1400;
    world.wait("measured", ms(5000), |world| {
        world.line(0) == "established fastdp 1350"
    });
    let before = world.hosts[0].paths_to(&world.hosts[1]);
    world.kill(1);
    world.run(ms(500));
    world.boot(1);
    world.run(ms(10_000));
    assert_eq!(world.hosts[0].paths_to(&world.hosts[1]), before);
}

#[test]
fn neighbor_that_returns_without_open_vswitch_uses_the_sleeve() {
    let mut world = connected();
    world.kill(1);
    world.hosts[1].set_up(Setup {
        fastdp: FastdpHere::Disabled,
        ..USUAL
    });
    world.boot(1);
    world.wait("the sleeve", ms(1000), |world| world.path(0, 1, SLEEVE));
    world.wait("its MTU", ms(1000), |world| {
        world.line(0)
            == "established sleeve 1438 (the peer offers no fastdp: not supported by its kernel, or --fastdp=off)"
    });
}

#[test]
fn neighbor_that_returns_to_a_dead_path_gets_another_after_two_seconds() {
    let mut world = connected();
    world.kill(1);
    world.cut(0, 1, Wire::Vxlan);
    world.boot(1);
    world.wait("back", ms(1000), |world| world.line(0).starts_with("established"));
    let took = world.wait("the sleeve", ms(3000), |world| {
        world.hosts[0].path_to(&world.hosts[1]) == SLEEVE
    });
    assert!(took > ms(1500), "{took:?}");
}

#[test]
fn reconciles_adopted_flows_when_all_neighbors_return_or_the_grace_time_is_over() {
    let reconciled = |world: &World, host: usize| world.hosts[host].reconciled.clone();
    let mut world = connected();
    assert_eq!(reconciled(&world, 0), [GRACE], "after a first start");

    world.hosts[0].reconciled.clear();
    world.kill(0);
    world.boot(0);
    let booted = world.elapsed();
    world.wait("back", ms(1000), |world| {
        world.line(0) == "established fastdp 1450" && world.line(1) == "established fastdp 1450"
    });
    world.run(ms(10_000));
    let [at] = reconciled(&world, 0)[..] else {
        panic!("reconciled at {:?}", reconciled(&world, 0));
    };
    assert!((ms(2000)..ms(3000)).contains(&(at - booted)), "{:?}", at - booted);

    world.hosts[0].reconciled.clear();
    world.kill(1);
    world.kill(0);
    world.delete_datapath(1);
    world.boot(0);
    let booted = world.elapsed();
    world.run(ms(10_000));
    assert_eq!(reconciled(&world, 0), [booted + GRACE], "no neighbor returned");
}

#[test]
fn pause_beyond_the_grace_time_keeps_adopted_flows_until_the_paths_are_back() {
    let mut world = connected();
    world.kill(1);
    world.boot(1);
    let reconciled = world.hosts[1].reconciled.len();
    world.pause(1, GRACE + ms(1000));

    world.wait("the reconciliation", ms(20_000), |world| {
        world.hosts[1].reconciled.len() > reconciled
    });

    assert!(world.path(0, 1, FASTDP), "{}", world.line(1));
}

#[test]
fn neighbor_that_returns_late_has_the_grace_time_for_its_path() {
    let mut world = connected();
    world.kill(0);
    world.cut(0, 1, Wire::All);
    world.hosts[0].reconciled.clear();
    world.boot(0);
    world.run(ms(3000));
    world.heal();
    world.cut(0, 1, Wire::Vxlan);
    world.cut(0, 1, Wire::Sleeve);

    world.run(ms(4000));
    assert_eq!(world.hosts[0].reconciled, []);

    world.run(GRACE);
    assert_eq!(world.hosts[0].reconciled.len(), 1, "no path was found");
}

#[test]
fn each_returning_neighbor_renews_the_grace_time_of_the_others() {
    let mut world = World::new([USUAL, USUAL, USUAL]);
    world.connect(0, 1);
    world.connect(0, 2);
    world.run(ms(10_000));
    world.kill(0);
    world.kill(1);
    world.kill(2);
    world.delete_datapath(2);
    world.hosts[0].reconciled.clear();
    world.boot(0);
    world.run(ms(3000));
    world.boot(1);

    world.run(ms(4000));
    assert_eq!(world.hosts[0].plane().mesh.held(), [world.hosts[2].name()]);
    assert_eq!(world.hosts[0].reconciled, []);

    world.run(ms(2000));
    assert_eq!(world.hosts[0].plane().mesh.held(), []);
    assert_eq!(world.hosts[0].reconciled.len(), 1);
}

#[test]
fn reads_frames_when_all_neighbors_have_paths_or_after_their_grace() {
    let mut world = connected();
    assert_eq!(world.hosts[0].read, [Duration::ZERO], "after a first start");

    world.stop(0, Departure::Restart);
    world.run(ms(50));
    world.boot(0);
    let booted = world.elapsed();
    world.run(ms(5000));
    let [_first, at] = world.hosts[0].read[..] else {
        panic!("read at {:?}", world.hosts[0].read);
    };
    assert!((ms(1)..ms(100)).contains(&(at - booted)), "{:?}", at - booted);

    world.stop(0, Departure::Restart);
    // The kernel of a killed neighbor would still return the echoes, and so give it a path.
    world.unplug(1);
    world.boot(0);
    let booted = world.elapsed();
    world.run(ms(5000));
    assert_eq!(
        world.hosts[0].read.last(),
        Some(&(booted + ms(5000))),
        "no neighbor returned"
    );
}

#[test]
fn frames_wait_for_a_slow_first_neighbor_and_then_a_second_for_the_others() {
    let mut world = World::new([USUAL; 3]);
    world.connect(1, 0);
    world.connect(2, 0);
    world.run(ms(10_000));
    world.stop(0, Departure::Restart);
    world.unplug(2);
    world.pause(1, ms(2000));
    world.boot(0);
    let booted = world.elapsed();

    world.run(ms(6000));

    let waited = *world.hosts[0].read.last().unwrap() - booted;
    assert!((ms(2000)..ms(3500)).contains(&waited), "{waited:?}");
}

#[test]
fn key_of_a_neighbor_that_announces_its_restart_is_not_used() {
    let mut world = connected();
    let has_key = |world: &World| world.hosts[0].session_with(&world.hosts[1]).sealer().is_some();
    assert!(has_key(&world));
    world.stop(1, Departure::Restart);
    world.run(ms(10));
    assert!(!has_key(&world), "frames would be lost");
    world.boot(1);
    world.wait("a key", ms(1000), has_key);

    world.kill(1);
    world.run(ms(100));
    assert!(
        has_key(&world),
        "the neighbor may only have lost its control connection"
    );
}

#[test]
fn persists_state_for_a_restart_only_when_it_changes() {
    let mut world = connected();
    world.run(ms(60_000));
    let name = world.hosts[1].name();
    let address = std::net::SocketAddr::new(world.hosts[1].address, crate::sim::PORT);
    let neighbors = |world: &World| -> Vec<Persist> {
        let changes = world.hosts[0].persisted.iter();
        changes
            .filter(|change| matches!(change, Persist::Neighbors(_)))
            .cloned()
            .collect()
    };
    let (with, without) = (
        Persist::Neighbors(vec![(name, address)]),
        Persist::Neighbors(Vec::new()),
    );
    assert_eq!(neighbors(&world), [without.clone(), with.clone()]);
    let target = world.hosts[1].target();
    assert!(world.hosts[0].persisted.contains(&Persist::Targets(vec![target])));
    let short_id = world.hosts[0].plane().mesh.short_id();
    assert!(world.hosts[0].persisted.contains(&Persist::ShortId(short_id)));

    world.stop(1, Departure::Leave);
    world.run(ms(1000));
    assert_eq!(neighbors(&world), [without.clone(), with, without]);
}

#[test]
fn bridge_removes_mac_addresses_of_a_peer_that_left() {
    let bridge = Setup {
        fastdp: FastdpHere::NoOpenVSwitch,
        ..USUAL
    };
    let mut world = World::pair(bridge, USUAL);
    world.run(ms(5000));
    let gone = world.hosts[1].plane().mesh.short_id();
    assert_eq!(world.hosts[0].forgotten, []);
    world.stop(1, Departure::Leave);
    world.run(ms(60_000));
    assert_eq!(world.hosts[0].forgotten, [gone]);
    assert_eq!(world.hosts[0].expiries, 1, "once a minute");
    assert_eq!(
        world.hosts[1].forgotten,
        [],
        "the switch of a datapath needs no command"
    );
}

#[test]
fn reaches_a_peer_behind_a_cut_connection_through_a_third_host() {
    let mut world = World::new([USUAL, USUAL, USUAL]);
    world.connect(0, 1);
    world.connect(1, 2);
    let all = |world: &World| [(0, 1), (1, 2), (0, 2)].map(|(a, b)| world.path(a, b, FASTDP)) == [true; 3];
    world.wait("a full mesh, by discovery", ms(10_000), all);
    world.run(ms(1000));
    world.cut(0, 1, Wire::All);
    let [one, two, three] = [0, 1, 2].map(|host| world.hosts[host].name());
    world.wait("a detour", ms(2500), |world| {
        let via = |from: usize, to| world.hosts[from].plane().topology.unicast(to);
        via(0, two) == Some(three) && via(1, one) == Some(three)
    });
    assert!(world.path(0, 2, FASTDP) && world.path(1, 2, FASTDP));
    world.heal();
    world.wait("a full mesh", ms(60_000), all);
}

#[test]
fn publishes_paths_with_the_addresses_of_the_connection() {
    let world = connected();
    let (_, path) = world.hosts[0].paths_to(&world.hosts[1])[0];
    let [local, remote] = [0, 1].map(|host| world.hosts[host].address);
    let expected = Path::Fastdp {
        udp_port: crate::sim::PORT + 1,
        local,
        remote,
        mtu: 1438,
    };
    assert_eq!(path, Some(expected));
}
