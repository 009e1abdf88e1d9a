//! Hosts that must not come back: forgotten ones, and copies of a running one.

use std::time::Duration;

use gossip::Departure;

use super::{FASTDP, USUAL, ms};
use crate::sim::World;

const MINUTE: Duration = Duration::from_secs(60);

/// Returns two connected hosts, of which the first one has forgotten the second
fn forgotten() -> World {
    let mut world = World::pair(USUAL, USUAL);
    world.run(ms(5000));
    world.forget(0, 1);
    assert!(is_connected(&world, 0), "the connection stays");
    world
}

fn is_connected(world: &World, host: usize) -> bool {
    world.line(host).contains("established")
}

#[test]
fn forgotten_host_stays_apart_after_its_relaunch() {
    for pause in [ms(0), ms(2000), 2 * MINUTE] {
        let mut world = forgotten();
        world.stop(1, Departure::Restart);
        world.run(pause);
        world.boot_passive(1);
        world.run(MINUTE);
        assert!(!is_connected(&world, 0), "after {pause:?}: {}", world.line(0));
    }
}

#[test]
fn forgotten_host_is_not_dialed_after_a_restart_of_this_one() {
    let mut world = forgotten();
    world.kill(0);
    world.boot(0);
    assert_eq!(world.hosts[0].plane().mesh.held(), []);
}

#[test]
fn relaunched_host_without_targets_is_dialed_by_its_neighbors() {
    let mut world = World::pair(USUAL, USUAL);
    world.run(ms(5000));
    world.stop(1, Departure::Restart);
    world.boot_passive(1);
    world.wait("a connection", ms(1000), |world| is_connected(world, 1));
}

#[test]
fn copy_of_a_running_host_never_takes_its_place() {
    let mut world = World::new([USUAL; 3]);
    world.connect(1, 0);
    world.run(ms(5000));
    world.kill(2);
    world.hosts[2].key = world.hosts[1].key.clone();
    world.boot(2);
    world.connect(2, 0);
    let assert_refused = |world: &World| {
        assert!(world.line(2).contains("duplicate peer name"), "{}", world.line(2));
        assert!(is_connected(world, 1) && world.path(0, 1, FASTDP));
    };
    // The original restarts at once, and is later away for longer than its neighbor holds it.
    for away in [ms(4000), 10 * MINUTE] {
        world.run(MINUTE);
        assert_refused(&world);
        world.kill(1);
        world.run(away);
        world.boot(1);
        world.run(MINUTE);
        assert_refused(&world);
    }
}

#[test]
fn replacement_at_another_address_takes_the_place_of_a_dead_host() {
    let mut world = World::new([USUAL; 3]);
    world.connect(1, 0);
    world.run(ms(5000));
    world.unplug(1);
    world.kill(2);
    world.hosts[2].key = world.hosts[1].key.clone();
    world.boot(2);
    world.connect(2, 0);
    world.wait("a connection", MINUTE, |world| is_connected(world, 2));
}
