//! Start, merge and operation of a network.

use std::net::Ipv4Addr;
use std::time::Duration;

use ipam::{Init, Phase, Refusal, Ticket};

use crate::world::{World, config, consensus, name};

const RANGE: &str = "10.0.0.0/24";
const LEASE: u64 = 300;

const fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

fn world(inits: &[Init]) -> World {
    let mut world = World::new(7);
    for (n, init) in inits.iter().enumerate() {
        world.add(config(n, RANGE, init.clone(), None));
    }
    world
}

fn seed(names: &[usize]) -> Init {
    Init::Seed(names.iter().copied().map(name).collect())
}

/// The address that was granted, once it was
fn address(world: &mut World, n: usize, ticket: Ticket, within: Duration) -> Ipv4Addr {
    world.advance(within);
    assert!(world.answered(n, ticket), "{:?}", world.status(n));
    assert_eq!(world.hosts[n].refused.get(&ticket), None);
    let has = world.hosts[n].containers.get(&crate::world::container(ticket.0));
    has.unwrap().0
}

fn hold_together(world: &World) {
    assert_eq!(world.judge.violations, Vec::<String>::new());
}

#[test]
fn first_address_takes_few_round_trips() {
    let mut world = world(&[consensus(3), consensus(3), consensus(3)]);
    world.join_all();
    world.advance(seconds(10));
    let ticket = world.allocate(1, RANGE);
    // At most 60 ms for a way: asking, promising, accepting, and what is on its way.
    address(&mut world, 1, ticket, Duration::from_millis(500));
    hold_together(&world);
}

#[test]
fn observer_has_no_vote() {
    let mut world = world(&[consensus(2), Init::Observer, consensus(2)]);
    world.join(0, 1);
    world.advance(seconds(10));
    let ticket = world.allocate(0, RANGE);
    world.advance(seconds(60));
    assert!(!world.answered(0, ticket));
    let phase = Phase::AwaitingConsensus { quorum: 2, known: 1 };
    assert_eq!(world.status(0).phase, phase);
    world.join(1, 2);
    address(&mut world, 0, ticket, seconds(10));
    hold_together(&world);
}

#[test]
fn observer_can_request_first_decision() {
    let mut world = world(&[consensus(2), Init::Observer, consensus(2)]);
    world.join_all();
    world.advance(seconds(60));
    assert_eq!(world.status(0).phase, Phase::Idle);
    let ticket = world.allocate(1, RANGE);
    address(&mut world, 1, ticket, seconds(10));
    hold_together(&world);
}

#[test]
fn half_of_peers_does_not_decide_first_configuration() {
    let mut world = world(&[consensus(4), consensus(4), consensus(4), consensus(4)]);
    world.join(0, 1);
    world.join(2, 3);
    world.advance(seconds(10));
    let tickets = [world.allocate(0, RANGE), world.allocate(2, RANGE)];
    world.advance(seconds(300));
    assert!(!world.answered(0, tickets[0]) && !world.answered(2, tickets[1]));
    world.join(1, 2);
    let one = address(&mut world, 0, tickets[0], seconds(10));
    let other = address(&mut world, 2, tickets[1], seconds(1));
    assert_ne!(one, other);
    hold_together(&world);
}

#[test]
fn peers_of_same_seed_start_apart_without_conflict() {
    let init = seed(&[0, 1]);
    let mut world = world(&[init.clone(), init]);
    let tickets = [world.allocate(0, RANGE), world.allocate(1, RANGE)];
    let one = address(&mut world, 0, tickets[0], seconds(5));
    let other = address(&mut world, 1, tickets[1], seconds(0));
    assert_ne!(one, other);
    world.join(0, 1);
    world.advance(seconds(60));
    assert_eq!(world.status(0).conflicts, []);
    assert_eq!(world.status(0).entries, world.status(1).entries);
    hold_together(&world);
}

#[test]
fn networks_of_different_seeds_keep_used_addresses_when_they_meet() {
    let mut world = world(&[seed(&[0]), seed(&[1]), seed(&[2])]);
    let tickets: Vec<Ticket> = (0..3).map(|n| world.allocate(n, RANGE)).collect();
    world.advance(seconds(5));
    world.join_all();
    world.advance(seconds(120));
    for (n, ticket) in tickets.into_iter().enumerate() {
        // All three took the first address, and all three say so.
        assert_eq!(
            address(&mut world, n, ticket, seconds(0)),
            Ipv4Addr::new(10, 0, 0, 1)
        );
        assert_eq!(world.status(n).conflicts.len(), 2, "{n}");
    }
    let ticket = world.allocate(2, RANGE);
    let more = address(&mut world, 2, ticket, seconds(60));
    assert_ne!(more, Ipv4Addr::new(10, 0, 0, 1));
    let now = world.now;
    world.judge.healed(&world.hosts, now);
    hold_together(&world);
}

#[test]
fn networks_that_started_apart_merge() {
    let mut world = world(&[consensus(1), consensus(1), consensus(1), consensus(1)]);
    world.join(0, 1);
    world.join(2, 3);
    world.advance(seconds(10));
    let tickets: Vec<(usize, Ticket)> = (0..4)
        .flat_map(|n| [n; 5])
        .map(|n| (n, world.allocate(n, RANGE)))
        .collect();
    world.advance(seconds(60));
    for (n, ticket) in &tickets {
        assert!(world.answered(*n, *ticket));
    }
    let had: Vec<_> = world.hosts.iter().map(|host| host.containers.clone()).collect();
    world.join(1, 2);
    world.advance(seconds(120));
    let has: Vec<_> = world.hosts.iter().map(|host| host.containers.clone()).collect();
    assert_eq!(had, has);
    let lineages: Vec<_> = (0..4).map(|n| world.status(n).lineage).collect();
    assert!(lineages.iter().all(|lineage| *lineage == lineages[0]));
    for n in 0..4 {
        let ticket = world.allocate(n, RANGE);
        let new = address(&mut world, n, ticket, seconds(30));
        let twice = had
            .iter()
            .flat_map(|host| host.values())
            .any(|(has, _)| *has == new);
        assert!(!twice, "{n} was given {new}, which was in use");
    }
    let now = world.now;
    world.judge.healed(&world.hosts, now);
    hold_together(&world);
}

#[test]
fn restart_with_another_range_starts_anew() {
    let mut world = world(&[consensus(1)]);
    let ticket = world.allocate(0, RANGE);
    address(&mut world, 0, ticket, seconds(5));
    let container = crate::world::container(ticket.0);
    world.end(0, &container);
    world.crash(0);
    world.hosts[0].config.range = "10.9.0.0/24".parse().unwrap();
    world.start(0, false);
    let ticket = world.allocate(0, "10.9.0.0/24");
    let new = address(&mut world, 0, ticket, seconds(10));
    assert_eq!(new, Ipv4Addr::new(10, 9, 0, 1));
    hold_together(&world);
}

#[test]
fn operator_removes_dead_owner_of_most_addresses() {
    let mut world = world(&[seed(&[0]), seed(&[0]), seed(&[0])]);
    world.join_all();
    world.advance(seconds(10));
    world.crash(0);
    world.advance(seconds(10));
    // As many as both have no room for.
    let tickets: Vec<(usize, Ticket)> = (0..100)
        .flat_map(|_| [1, 2])
        .map(|n| (n, world.allocate(n, RANGE)))
        .collect();
    world.advance(seconds(60));
    assert!(tickets.iter().any(|(n, ticket)| !world.answered(*n, *ticket)));
    world.remove(1, name(0));
    world.advance(seconds(5));
    for (n, ticket) in tickets {
        assert!(world.answered(n, ticket), "{:?}", world.status(n).phase);
    }
    hold_together(&world);
}

#[test]
fn removal_spreads_although_others_noticed_death_later() {
    for number in 0..sim::size(3, 100) {
        let mut world = World::new(number);
        world.judge.lease = Some(seconds(LEASE));
        for _ in 0..3 {
            world.add(config(world.hosts.len(), RANGE, seed(&[0]), Some(LEASE)));
        }
        world.join_all();
        world.advance(seconds(10));
        let ticket = world.allocate(0, RANGE);
        address(&mut world, 0, ticket, seconds(1));
        world.crash(0);
        // The operator removes the owner in the moment in which host 1 has noticed.
        let mut ticket = world.remove(1, name(0));
        while world.hosts[1].refused.contains_key(&ticket) {
            world.advance(Duration::from_millis(1));
            ticket = world.remove(1, name(0));
        }
        let tickets = [1, 2].map(|n| (n, world.allocate(n, RANGE)));
        world.advance(seconds(10));
        for (n, ticket) in tickets {
            assert!(
                world.answered(n, ticket),
                "network {number}: {:?}",
                world.status(n)
            );
        }
        hold_together(&world);
    }
}

#[test]
fn reachable_peer_cannot_be_removed() {
    let mut world = world(&[consensus(2), consensus(2)]);
    world.join_all();
    world.advance(seconds(10));
    let ticket = world.allocate(0, RANGE);
    address(&mut world, 0, ticket, seconds(10));
    let before = world.status(0).entries;
    for dead in [0, 1] {
        let ticket = world.remove(0, name(dead));
        world.advance(seconds(1));
        let why = world.hosts[0].refused.get(&ticket);
        assert!(matches!(why, Some(Refusal::Itself(_) | Refusal::Reachable(_))));
    }
    assert_eq!(world.status(0).entries, before);
}

#[test]
fn peers_leave_and_return_by_turns() {
    let mut world = world(&[consensus(2), consensus(2)]);
    world.join_all();
    world.advance(seconds(10));
    for round in 0..10 {
        let n = round % 2;
        let ticket = world.allocate(n, RANGE);
        address(&mut world, n, ticket, seconds(10));
        world.leave(n);
        world.start(n, false);
        world.advance(seconds(10));
        let ticket = world.allocate(n, RANGE);
        address(&mut world, n, ticket, seconds(10));
    }
    let now = world.now;
    world.judge.healed(&world.hosts, now);
    hold_together(&world);
}

#[test]
fn host_restarted_in_first_minutes_allocates_alone() {
    let mut world = World::new(7);
    for n in 0..2 {
        world.add(config(n, RANGE, consensus(2), Some(24 * 3600)));
    }
    world.join_all();
    for n in 0..2 {
        let ticket = world.allocate(n, RANGE);
        address(&mut world, n, ticket, seconds(60));
    }
    for n in 0..2 {
        world.crash(n);
    }
    world.advance(seconds(2));
    // Of an even number, the half without the lowest name is no quorum by itself.
    world.start(1, false);
    let ticket = world.allocate(1, RANGE);
    address(&mut world, 1, ticket, seconds(10));
    hold_together(&world);
}

#[test]
fn used_address_stays_reserved_after_state_is_lost() {
    let mut world = world(&[consensus(2), consensus(2)]);
    world.join_all();
    world.advance(seconds(10));
    let ticket = world.allocate(1, RANGE);
    let has = address(&mut world, 1, ticket, seconds(10));
    world.crash(1);
    world.hosts[1].disk = None;
    world.hosts[1].kept_at = None;
    world.start(1, false);
    world.advance(seconds(10));
    for n in [0, 1] {
        let ticket = world.claim(n, has);
        world.advance(seconds(10));
        assert!(
            world.hosts[n].refused.contains_key(&ticket),
            "{n} got {has}, which is in use"
        );
    }
    hold_together(&world);
}
