//! Networks that shrink by clean stops.

use std::time::Duration;

use ipam::{Config, Event, Phase};

use crate::world::{World, config, consensus, name};

const RANGE: &str = "10.0.0.0/26";
const LEASE: Duration = Duration::from_secs(300);
const SOON: Duration = Duration::from_secs(20);

/// Hosts that all own addresses
fn network(seed: u64, hosts: usize, voters: usize) -> World {
    let mut world = World::new(seed);
    world.judge.lease = Some(LEASE);
    for n in 0..hosts {
        let config = config(n, RANGE, consensus(hosts), Some(LEASE.as_secs()));
        world.add(Config { voters, ..config });
    }
    world.join_all();
    world.advance(SOON);
    for n in 0..hosts {
        assert!(allocates(&mut world, n));
    }
    world
}

fn allocates(world: &mut World, n: usize) -> bool {
    let ticket = world.allocate(n, RANGE);
    world.advance(SOON);
    world.answered(n, ticket)
}

/// Stops all hosts but two, in groups of this size; then the two allocate for several leases
fn shrinks_to(mut world: World, two: [usize; 2], group: usize) {
    let others: Vec<usize> = (0..world.hosts.len()).filter(|n| !two.contains(n)).collect();
    // The mesh keeps the routes of a stopped host for a while.
    world.strangers = others.iter().copied().map(name).collect();
    for group in others.chunks(group) {
        assert_eq!(world.stop(group), 0, "{two:?} stay, {group:?} stop");
    }
    world.advance(SOON);
    world.strangers.clear();
    world.part(two[0], others[0]);
    world.advance(3 * LEASE);
    for n in two {
        assert!(allocates(&mut world, n), "{two:?}: {:?}", world.status(n));
        assert_eq!(world.status(n).owners.len(), 2);
    }
    let is_fence = |(n, event): &(usize, Event)| two.contains(n) && *event == Event::Fenced;
    assert!(!world.events.iter().any(is_fence));
    assert_eq!(world.judge.violations, Vec::<String>::new());
}

#[test]
fn any_two_of_five_hosts_keep_allocating() {
    for a in 0..5 {
        for b in 0..a {
            for group in 1..=3 {
                shrinks_to(network((a * 50 + b * 5 + group) as u64, 5, 7), [a, b], group);
            }
        }
    }
}

#[test]
fn hosts_without_vote_take_the_place_of_voters_that_stop() {
    shrinks_to(network(1, 9, 7), [7, 8], 1);
    shrinks_to(network(2, 5, 3), [3, 4], 3);
}

#[test]
fn restart_of_one_host_after_another_needs_no_decision() {
    let mut world = network(1, 5, 7);
    let index = world.status(0).index;
    for n in 0..5 {
        let before = world.now;
        world.stop(&[n]);
        assert!(world.now - before < Duration::from_millis(200));
        world.start(n, false);
        world.advance(SOON);
    }
    assert_eq!(world.status(0).index, index);
}

#[test]
fn stopped_hosts_vote_again_after_their_return() {
    let mut world = network(1, 5, 7);
    world.stop(&[0, 1, 2]);
    world.advance(SOON);
    assert_eq!(world.status(4).voters.len(), 3);
    for n in 0..3 {
        world.start(n, false);
    }
    world.advance(SOON);
    assert_eq!(world.status(4).voters.len(), 5);
}

#[test]
fn strict_former_majority_that_returns_in_a_partition_is_fenced() {
    for seed in 0..sim::size(3, 20) {
        let mut world = network(seed, 5, 7);
        world.make_strict();
        for group in [0, 1, 2].chunks(1 + seed as usize % 3) {
            world.stop(group);
        }
        world.advance(SOON);
        for n in 0..3 {
            world.part(n, 3);
            world.part(n, 4);
            world.start(n, seed % 2 == 0);
        }
        world.advance(3 * LEASE);
        for n in 0..3 {
            assert!(matches!(world.status(n).phase, Phase::Fenced { .. }), "{seed}");
            assert_eq!(world.status(n).owners.len(), 5, "it removed no host");
        }
        assert!(allocates(&mut world, 3));
        world.join_all();
        world.advance(4 * SOON);
        world.judge.healed(&world.hosts, world.now);
        assert_eq!(world.judge.violations, Vec::<String>::new());
    }
}
