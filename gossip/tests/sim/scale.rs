//! Networks of many hosts: what they cost, and that they always find together again.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip::{ConnectionState, DEGREE, MAX_DEGREE, Mesh, MeshMode};
use model::PeerName;
use rand::RngExt;

use crate::scenarios::secs;
use crate::world::{World, address};

#[test]
fn many_hosts_that_know_one_find_all_others() {
    let count = host_count(sim::size(36, 200));
    let mut world = start(1, count);
    let took = converge(&mut world, secs(30));
    println!("all of {count} hosts listed {took:?} after the last start");
    check_degrees(&mut world);

    let before = sent(&world);
    world.run_for(secs(30));
    let idle = 2 * (sent(&world) - before) / count as u64;
    println!("sent by an idle host: {idle} bytes a minute");
    assert!(idle <= 30_000, "{idle}");

    // One more, and one fewer
    let before = sent(&world);
    world.stop(7, None);
    let took = converge(&mut world, secs(10));
    println!("a killed host was removed everywhere after {took:?}");
    world.start(7);
    let took = converge(&mut world, secs(10));
    println!("it was listed everywhere {took:?} after its start");
    assert!(took <= secs(1), "{took:?}");
    let change = (sent(&world) - before) / count as u64;
    println!("sent by each host for both: {change} bytes");
    assert!(change <= 60_000, "{change}");
}

#[test]
#[ignore = "long simulation"]
fn a_third_of_all_hosts_may_fail_at_once() {
    let mut world = start(2, 200);
    converge(&mut world, secs(30));
    for id in (0..200).step_by(3) {
        world.stop(id, None);
    }
    let took = converge(&mut world, secs(30));
    println!("all others agreed after {took:?}");
    check_degrees(&mut world);
}

#[test]
#[ignore = "slow"]
fn a_spare_connection_is_used_at_once_and_listed_late() {
    let count = 60;
    let mut world = start(7, count);
    converge(&mut world, secs(30));
    check_degrees(&mut world);
    let name = |world: &World, id: usize| world.hosts[id].running().name();
    let is_listed = |world: &World, one, other| {
        let record = &world.hosts[0].topology().peers[&name(world, one)];
        record.connections.contains(name(world, other))
    };
    let degree = |world: &World, id: usize| neighbors(world, world.hosts[id].running());
    let with_room: Vec<usize> = (1..count).filter(|id| degree(&world, *id) < MAX_DEGREE).collect();
    let one = with_room[0];
    let other = *with_room[1..]
        .iter()
        .find(|id| !is_listed(&world, one, **id))
        .unwrap();

    let before = degree(&world, one);
    world.with(one, |mesh, now| {
        mesh.set_targets(vec![address(other).into()], false, now)
    });
    world.run_for(secs(2));
    assert_eq!(degree(&world, one), before + 1);
    assert!(!is_listed(&world, one, other));
    world.run_for(secs(2));
    assert!(is_listed(&world, one, other) && is_listed(&world, other, one));
}

#[test]
#[ignore = "long simulation"]
fn halves_find_each_other() {
    let count = 100;
    for (seed, cut_for) in [(3, 20), (4, 300)] {
        let mut world = start(seed, count);
        converge(&mut world, secs(30));
        let across = || (0..count / 2).flat_map(|one| (count / 2..count).map(move |other| (one, other)));
        across().for_each(|(one, other)| world.cut(one, other));
        world.run_for(secs(cut_for));
        let known: BTreeSet<usize> = world.running().map(|mesh| mesh.topology().peers.len()).collect();
        assert_eq!(known, BTreeSet::from([count / 2]));
        across().for_each(|(one, other)| world.heal(one, other));
        let took = converge(&mut world, secs(60));
        println!("healed {took:?} after a cut of {cut_for} s");
    }
}

/// The storm that ended Weave networks of a hundred hosts: late control tasks miss keepalives, connections flap, each
/// change makes all tasks later
#[test]
#[ignore = "long simulation"]
fn a_network_of_late_hosts_converges() {
    for (mode, count) in [(MeshMode::Sparse, 100), (MeshMode::Full, 40)] {
        let mut world = World::new(5, count);
        world.keeps_events = false;
        for id in 0..count {
            world.hosts[id].mode = mode;
            world.hosts[id].targets = vec![0];
            world.start(id);
        }
        for _ in 0..300 {
            let host = world.rng.random_range(0..count);
            let late = Duration::from_millis(world.rng.random_range(200..4000));
            world.suspend(host, late);
            world.run_for(Duration::from_millis(100));
        }
        let took = converge(&mut world, secs(60));
        println!("a {mode:?} mesh converged {took:?} after the last late host");
    }
}

#[test]
#[ignore = "long simulation"]
fn a_connection_limit_leaves_nobody_alone() {
    for (mode, limit) in [(MeshMode::Full, 30), (MeshMode::Full, 4), (MeshMode::Auto, 5)] {
        let count = 100;
        let mut world = World::new(6, count);
        world.keeps_events = false;
        for id in 0..count {
            let host = &mut world.hosts[id];
            (host.mode, host.conn_limit, host.targets) = (mode, Some(limit), vec![0]);
            let delay = Duration::from_millis(world.rng.random_range(0..1000));
            world.start_after(id, delay);
        }
        world.run_for(secs(1));
        let took = converge(&mut world, secs(120));
        println!("a {mode:?} mesh with at most {limit} neighbors converged after {took:?}");
        assert!(world.running().all(|mesh| neighbors(&world, mesh) <= limit));
    }
}

/// Returns the number of hosts in the largest network, which `WEAVE_HOSTS` selects
pub(super) fn host_count(usual: usize) -> usize {
    let chosen = std::env::var("WEAVE_HOSTS");
    chosen.map_or(usual, |count| count.parse().expect("WEAVE_HOSTS is a number"))
}

/// Starts hosts within a second, each told of the first one only
pub(super) fn start(seed: u64, count: usize) -> World {
    let mut world = World::new(seed, count);
    world.keeps_events = false;
    world.start(0);
    for id in 1..count {
        world.hosts[id].targets = vec![0];
        let delay = secs(1).mul_f64(world.rng.random());
        world.start_after(id, delay);
    }
    world.run_for(secs(1));
    world
}

/// Runs until all running hosts know exactly each other; returns the time that it took
pub(super) fn converge(world: &mut World, limit: Duration) -> Duration {
    let begin = world.now;
    loop {
        world.run_for(Duration::from_millis(50));
        let running: BTreeSet<PeerName> = world.running().map(Mesh::name).collect();
        let knows_all = |mesh: &&Mesh| mesh.topology().peers.keys().eq(&running);
        let count = world.running().filter(knows_all).count();
        if count == running.len() {
            return world.now - begin;
        }
        let took = world.now - begin;
        assert!(
            took < limit,
            "{count} of {} hosts know all after {took:?}",
            running.len()
        );
    }
}

/// Waits until all hosts have enough neighbors, and none has too many
fn check_degrees(world: &mut World) {
    let (begin, mut good_since) = (world.now, world.now);
    // Spare connections are listed late.
    while world.now - good_since < secs(15) {
        world.run_for(secs(1));
        let degrees: BTreeSet<usize> = world.running().map(|mesh| neighbors(world, mesh)).collect();
        if !degrees
            .iter()
            .all(|degree| (DEGREE..=MAX_DEGREE).contains(degree))
        {
            good_since = world.now;
            assert!(good_since - begin < secs(180), "{degrees:?}");
        }
    }
    println!(
        "all had the right number of neighbors after {:?}",
        good_since - begin
    );
}

fn neighbors(world: &World, mesh: &Mesh) -> usize {
    let connections = mesh.connections(world.now);
    let is_up =
        |state: &ConnectionState| matches!(state, ConnectionState::Established | ConnectionState::Pending);
    connections
        .iter()
        .filter(|connection| is_up(&connection.state))
        .filter(|connection| !connection.peer.is_some_and(|peer| mesh.is_on_demand(peer)))
        .count()
}

/// Returns the number of bytes that all hosts have sent
fn sent(world: &World) -> u64 {
    world.hosts.iter().map(|host| host.sent).sum()
}
