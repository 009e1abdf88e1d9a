//! Two hosts that cannot dial each other.

use gossip::Departure;

use super::*;
use crate::scenarios::start_all;

/// Returns a public host, and two hidden ones with a direct path
fn punched(seed: u64) -> World {
    let mut world = World::new(seed, 3);
    for host in &mut world.hosts[1..] {
        (host.is_hidden, host.targets) = (true, vec![0]);
    }
    start_all(&mut world);
    world.talk(1, 2, 1);
    assert_eq!(world.is_direct(1, 2), [true; 2]);
    assert!(world.hosts[1].running().is_carried(world.hosts[2].name));
    world
}

#[test]
fn a_common_neighbor_carries_the_connection() {
    let mut world = punched(21);
    let before = world.records_sent();
    world.run_for(secs(200));
    assert_eq!(world.is_direct(1, 2), [true; 2]);
    assert_eq!(world.records_sent(), before);
}

#[test]
fn the_path_stays_in_use_during_a_restart_of_any_host() {
    for id in 0..3 {
        let mut world = punched(22);
        world.stop(id, Some(Departure::Restart));
        world.start_after(id, secs(1));
        for step in 0..400 {
            world.run_for(millis(50));
            for (from, to) in [(1, 2), (2, 1)] {
                let is_down = world.hosts[from].mesh.is_none();
                assert!(
                    is_down || world.sends_directly(from, to),
                    "{id}: {from} at step {step}"
                );
            }
        }
    }
}

#[test]
fn hosts_whose_heartbeats_do_not_meet_stay_relayed() {
    let mut world = World::new(23, 3);
    for host in &mut world.hosts[1..] {
        host.targets = vec![0];
    }
    world.cut(1, 2);
    start_all(&mut world);
    world.talk(1, 2, 300);
    assert_eq!(world.is_direct(1, 2), [false; 2]);
    assert_eq!(world.obstacle(1, 2), Some(Obstacle::NoPath));
    let handshakes = crate::scenarios::counters(&world, 1).handshakes;
    assert!(handshakes <= 12, "{handshakes}");
}
