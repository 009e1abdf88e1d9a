//! Hosts that crash while they donate addresses, and never come back or come back without contact.

use std::time::Duration;

use ipam::Init;

use crate::world::{World, config, name};

const RANGE: &str = "10.0.0.0/27";
const LEASE: u64 = 300;

/// The moments of a crash, in outputs that the donor still carries out
const MOMENTS: std::ops::Range<usize> = 0..12;

/// Returns the number of networks for each moment, which differ in the delays of messages
fn networks() -> u64 {
    sim::size(1, 24)
}

const fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// Three hosts, of which the first owns all addresses and crashes when the others have asked for some
fn crash_of_donor(moment: usize, seed: u64) -> World {
    let mut world = World::new(seed);
    world.judge.lease = Some(seconds(LEASE));
    for n in 0..3 {
        world.add(config(n, RANGE, Init::Seed([name(0)].into()), Some(LEASE)));
    }
    world.join_all();
    world.advance(seconds(10));
    world.doomed.insert(0, moment);
    for n in 1..3 {
        world.allocate(n, RANGE);
    }
    world.advance(Duration::from_millis(200));
    if world.hosts[0].runs() {
        world.crash(0);
    }
    world
}

/// Requests as many addresses as there are
fn exhaust(world: &mut World, n: usize) {
    for _ in 0..30 {
        world.allocate(n, RANGE);
    }
    world.advance(seconds(1));
}

fn each_crash(run: impl Fn(World)) {
    for moment in MOMENTS {
        for seed in 0..networks() {
            run(crash_of_donor(moment, seed));
        }
    }
}

fn assert_no_duplicates(world: &World) {
    assert_eq!(world.judge.violations, Vec::<String>::new());
}

#[test]
fn restarted_donor_allocates_no_donated_address() {
    each_crash(|mut world| {
        for n in 1..3 {
            world.part(0, n);
        }
        world.advance(seconds(5));
        world.start(0, false);
        world.advance(seconds(5));
        for n in 0..3 {
            exhaust(&mut world, n);
        }
        assert_no_duplicates(&world);
    });
}

/// The donor never comes back, and host 2 becomes its heir while it needs all addresses
fn inherit_from_donor(world: &mut World) {
    world.hosts[0].containers.clear();
    world.hosts[0].buried = true;
    world.advance(seconds(6));
    for n in 1..3 {
        exhaust(world, n);
    }
    world.remove(2, name(0));
    world.advance(seconds(10));
}

#[test]
fn heir_receives_donations_with_acknowledgements() {
    each_crash(|mut world| {
        // A comparison would repair what the crash interrupted before the heir needs it.
        world.compares_early = false;
        inherit_from_donor(&mut world);
        assert_no_duplicates(&world);
    });
}

#[test]
fn heir_waits_for_unreachable_owner() {
    each_crash(|mut world| {
        world.part(1, 2);
        inherit_from_donor(&mut world);
        assert_no_duplicates(&world);
    });
}

#[test]
fn heir_allocates_no_address_in_use() {
    for seed in 0..networks() {
        let mut world = World::new(seed);
        world.judge.lease = Some(seconds(LEASE));
        for n in 0..3 {
            let founders = (0..3).map(name).collect();
            world.add(config(n, RANGE, Init::Seed(founders), Some(LEASE)));
        }
        world.join_all();
        world.advance(seconds(10));
        for _ in 0..5 {
            world.allocate(1, RANGE);
        }
        for n in [0, 2] {
            world.part(1, n);
        }
        world.advance(seconds(LEASE * 5 / 2));
        assert!(
            world
                .status(0)
                .owners
                .iter()
                .all(|owner| owner.owner.name != name(1))
        );
        // The heir would donate the addresses back as soon as it can reach their user.
        world.shows_topology = false;
        world.join_all();
        world.advance(seconds(10));
        for n in [0, 2] {
            exhaust(&mut world, n);
        }
        assert_no_duplicates(&world);
        let in_use: usize = world.hosts.iter().map(|host| host.containers.len()).sum();
        assert_eq!(in_use, 30);
    }
}
