//! Hosts with default options whose peers are away: they never stop, and collide only where a block fills up.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use ipam::{Config, Contest, Init, Refusal};

use crate::world::{World, config, consensus, container, name};

const RANGE: &str = "10.0.0.0/24";
const LEASE: Duration = Duration::from_secs(3600);
const SOON: Duration = Duration::from_secs(10);

/// Connected hosts with a container each
fn network(hosts: usize) -> World {
    let mut world = World::new(7);
    world.judge.lease = Some(LEASE);
    for _ in 0..hosts {
        add(&mut world, consensus(hosts));
    }
    world.advance(SOON);
    for n in 0..hosts {
        start_containers(&mut world, n, 1);
    }
    world
}

fn add(world: &mut World, init: Init) -> usize {
    let n = world.add(config(world.hosts.len(), RANGE, init, Some(LEASE.as_secs())));
    for other in world.alive() {
        world.join(n, other);
    }
    n
}

/// Returns the addresses of so many new containers
fn start_containers(world: &mut World, n: usize, count: usize) -> Vec<Ipv4Addr> {
    let tickets: Vec<_> = (0..count).map(|_| world.allocate(n, RANGE)).collect();
    world.advance(SOON);
    let address = |ticket: &ipam::Ticket| match world.hosts[n].containers.get(&container(ticket.0)) {
        Some((address, _since)) => *address,
        None => panic!("host {n} starts no container: {:?}", world.status(n)),
    };
    tickets.iter().map(address).collect()
}

fn cut_off(world: &mut World, n: usize) {
    for other in 0..world.hosts.len() {
        world.part(n, other);
    }
}

fn duplicates(world: &World) -> usize {
    let containers = world.hosts.iter().flat_map(|host| host.containers.values());
    let addresses: Vec<Ipv4Addr> = containers.map(|(address, _since)| *address).collect();
    addresses.len() - BTreeSet::from_iter(&addresses).len()
}

fn assert_heals(world: &mut World) {
    world.join_all();
    world.advance(3 * SOON);
    world.judge.healed(&world.hosts, world.now);
    assert_eq!(world.judge.violations, Vec::<String>::new());
}

#[test]
fn any_survivors_start_containers_after_the_lease() {
    for (hosts, lost) in [(2, 0..1), (2, 1..2), (3, 0..2), (5, 0..3), (5, 1..5)] {
        let mut world = network(hosts);
        lost.for_each(|n| world.cut_power(n));
        world.advance(3 * LEASE);
        for n in world.alive() {
            start_containers(&mut world, n, 3);
        }
        assert_eq!(duplicates(&world), 0);
    }
}

#[test]
fn replacements_of_a_lost_majority_get_addresses_from_the_survivor() {
    let mut world = network(3);
    world.cut_power(0);
    world.cut_power(1);
    add(&mut world, consensus(3));
    world.advance(3 * LEASE);
    add(&mut world, consensus(3));
    world.advance(SOON);
    for n in 2..5 {
        start_containers(&mut world, n, 3);
    }
    assert_eq!(duplicates(&world), 0);
}

#[test]
fn hosts_start_containers_after_a_power_cut_with_any_clock() {
    let year = 365 * 24 * 3600 * 1000;
    for day_off in [0, year, -year, -1_800_000_000_000] {
        for returning in [0..1, 3..5] {
            let mut world = network(5);
            (0..5).for_each(|n| world.cut_power(n));
            world.advance(3 * LEASE);
            for n in returning.clone() {
                world.hosts[n].day_off = day_off;
                world.start(n, true);
            }
            for n in returning {
                start_containers(&mut world, n, 3);
            }
            assert_eq!(duplicates(&world), 0);
        }
    }
}

#[test]
fn first_hosts_of_an_orderly_shutdown_start_containers_after_their_return() {
    let mut world = network(5);
    for n in 0..5 {
        world.stop(&[n]);
        world.hosts[n].containers.clear();
        world.advance(SOON);
    }
    world.advance(3 * LEASE);
    (0..3).for_each(|n| world.start(n, true));
    for n in 0..3 {
        start_containers(&mut world, n, 3);
    }
    (3..5).for_each(|n| world.start(n, true));
    assert_heals(&mut world);
}

#[test]
fn observers_never_vote_and_their_loss_changes_nothing() {
    let mut world = network(3);
    let voters = world.status(0).voters;
    for _ in 0..4 {
        let observer = add(&mut world, Init::Observer);
        world.advance(SOON);
        start_containers(&mut world, observer, 5);
    }
    world.advance(LEASE);
    assert_eq!(world.status(0).voters, voters);
    (3..7).for_each(|n| world.cut_power(n));
    world.advance(SOON);
    assert_eq!(world.hosts[0].ipam().missing_voters(), []);
    world.advance(2 * LEASE);
    assert_heals(&mut world);
}

#[test]
fn owner_and_heir_collide_only_when_the_range_is_full() {
    // 254 addresses, of which three are in use
    for (alone, others, doubled) in [(40, 200, false), (40, 240, true)] {
        let mut world = network(3);
        cut_off(&mut world, 2);
        world.advance(2 * LEASE);
        assert_eq!(world.hosts[0].ipam().contested().len(), 1);
        start_containers(&mut world, 2, alone);
        for _ in 0..others / 20 {
            start_containers(&mut world, 0, 10);
            start_containers(&mut world, 1, 10);
        }
        assert_eq!(duplicates(&world) > 0, doubled);
        world.join_all();
        world.advance(SOON);
        assert_eq!(world.status(2).conflicts.len(), duplicates(&world));
        assert_heals(&mut world);
    }
}

#[test]
fn fixed_address_in_contested_space_is_refused_on_both_sides_until_rmpeer() {
    let mut world = network(3);
    let last = start_containers(&mut world, 2, 1)[0];
    let chosen = Ipv4Addr::from_bits(last.to_bits() + 1);
    cut_off(&mut world, 2);
    world.advance(2 * LEASE);
    let reasons = [
        (0, Contest::AbsentOwner(name(2))),
        (2, Contest::AbsentVoters(vec![name(0), name(1)])),
    ];
    for (n, reason) in reasons {
        let ticket = world.claim(n, chosen);
        assert!(matches!(
            world.hosts[n].refused[&ticket],
            Refusal::OwnedByPeer { .. }
        ));
        assert_eq!(world.with(n, |ipam, now| ipam.contest(chosen, now)), Some(reason));
    }
    world.remove(0, name(2));
    world.advance(SOON);
    let ticket = world.claim(0, chosen);
    world.advance(SOON);
    assert_eq!(world.hosts[0].containers[&container(ticket.0)].0, chosen);
}

#[test]
fn other_lease_of_a_reachable_host_is_reported_by_both() {
    let mut world = network(2);
    assert_eq!(world.hosts[0].ipam().other_leases(), []);
    world.crash(1);
    world.hosts[1].config = Config {
        lease: None,
        ..world.hosts[1].config.clone()
    };
    world.start(1, false);
    world.advance(SOON);
    assert_eq!(world.hosts[0].ipam().other_leases(), [(name(1), None)]);
    assert_eq!(world.hosts[1].ipam().other_leases(), [(name(0), Some(LEASE))]);
}

#[test]
fn site_that_has_removed_all_others_agrees_with_them_after_its_return() {
    const WIDE: &str = "10.32.0.0/12";
    sim::for_each_seed(30, &[], |seed| {
        let mut world = World::new(seed);
        for n in 0..3 {
            world.add(config(n, WIDE, consensus(3), Some(24 * 3600)));
        }
        world.join_all();
        world.advance(SOON);
        for n in 0..3 {
            world.allocate(n, WIDE);
        }
        world.advance(SOON);
        let site = seed as usize % 3;
        cut_off(&mut world, site);
        world.advance(Duration::from_secs(3 + seed / 3 % 10));
        for other in (0..3).filter(|other| *other != site) {
            world.remove(site, name(other));
            world.advance(Duration::from_millis(50));
        }
        world.advance(SOON);
        assert_heals(&mut world);
    });
}
