//! The start of a path, its end, and restarts.

use gossip::{Departure, Event, Mesh};
use model::Target;

use super::*;
use crate::world::address;

#[test]
fn frames_get_a_path_of_which_no_other_host_hears() {
    let mut world = sparse(1, |_| {});
    let far = world.strangers(1)[0];
    let before = world.records_sent();
    assert_eq!(world.obstacle(1, far), None);
    world.want(1, far);
    assert_eq!(world.obstacle(1, far), Some(Obstacle::Connecting));
    world.run_for(millis(500));
    assert_eq!(world.is_direct(1, far), [true; 2]);
    world.run_for(secs(60));
    assert_eq!(world.records_sent(), before);
    assert!(world.strangers(1).contains(&far));
}

#[test]
fn both_ends_may_ask_at_once() {
    let mut world = sparse(2, |_| {});
    for (late, far) in (0..).zip(world.strangers(1)) {
        world.want(1, far);
        world.run_for(millis(late));
        world.want(far, 1);
        world.run_for(millis(700));
        assert_eq!(world.is_direct(1, far), [true; 2], "{late} ms apart");
    }
}

#[test]
fn a_path_ends_after_five_idle_minutes() {
    let mut world = sparse(3, |_| {});
    let [busy, idle] = [world.strangers(1)[0], world.strangers(1)[1]];
    world.want(1, busy);
    world.want(1, idle);
    let used = [world.hosts[1].name, world.hosts[busy].name];
    for round in 0..32 {
        world.run_for(secs(10));
        assert_eq!(world.is_direct(1, idle), [round < 30; 2], "round {round}");
        for id in [1, busy] {
            let total = |peer| if used.contains(&peer) { round } else { 0 };
            world.with(id, |mesh, now| mesh.measure_direct_paths(total, now));
        }
    }
    assert_eq!(world.is_direct(1, busy), [true; 2]);
    assert!(!world.hosts[1].running().is_on_demand(world.hosts[idle].name));
    assert_eq!(world.obstacle(1, idle), None);
    world.talk(idle, 1, 1);
    assert_eq!(world.is_direct(1, idle), [true; 2]);
}

#[test]
fn a_path_stays_in_use_during_a_restart_of_either_end() {
    let mut world = sparse(4, |_| {});
    let far = world.strangers(1)[0];
    world.talk(1, far, 1);
    for (id, other, how) in [(1, far, Some(Departure::Restart)), (far, 1, None)] {
        world.stop(id, how);
        world.start_after(id, secs(1));
        for step in 0..200 {
            world.run_for(millis(50));
            assert!(world.sends_directly(other, id), "step {step}");
            assert!(world.hosts[id].mesh.is_none() || world.sends_directly(id, other));
        }
    }
}

#[test]
fn a_path_without_heartbeats_gives_way_to_relays() {
    let mut world = sparse(5, |_| {});
    let far = world.strangers(1)[0];
    world.talk(1, far, 1);
    world.cut(1, far);
    world.run_for(secs(2));
    assert_eq!(world.is_direct(1, far), [false; 2]);
    world.talk(1, far, 20);
    assert_eq!(world.obstacle(1, far), Some(Obstacle::NoPath));
    world.heal(1, far);
    world.talk(1, far, 20);
    assert_eq!(world.is_direct(1, far), [true; 2]);
}

#[test]
fn a_host_that_leaves_takes_its_paths_along() {
    let mut world = sparse(6, |_| {});
    let far = world.strangers(1)[0];
    world.talk(1, far, 1);
    world.stop(far, Some(Departure::Leave));
    world.run_for(millis(100));
    assert!(!world.hosts[1].running().is_on_demand(world.hosts[far].name));
}

#[test]
fn routes_leave_a_relay_at_its_goodbye() {
    let mut world = sparse(7, |_| {});
    let relay = world.hosts[5].name;
    let relays_for = |world: &World| {
        let routes = |mesh: &Mesh| {
            let topology = mesh.topology();
            let others = topology.peers.keys().filter(|peer| **peer != relay);
            others
                .filter(|peer| topology.unicast(**peer) == Some(relay))
                .count()
        };
        world.running().map(routes).sum::<usize>()
    };
    assert!(relays_for(&world) > 0);
    world.stop(5, Some(Departure::Restart));
    world.run_for(millis(200));
    assert_eq!(relays_for(&world), 0);
}

#[test]
fn connect_makes_a_connection_with_a_relayed_host() {
    let mut world = sparse(8, |_| {});
    for far in world.strangers(1) {
        let target = [Target::from(address(far))];
        world.with(1, |mesh, now| {
            mesh.set_targets(target.to_vec(), false, now);
            mesh.insist(&target, now);
        });
        world.run_for(secs(3));
        let is_neighbor = !world.strangers(1).contains(&far);
        assert!(is_neighbor || world.is_direct(1, far) == [true; 2], "host {far}");
    }
}

#[test]
#[ignore = "slow"]
fn a_restart_in_a_full_mesh_closes_no_connection() {
    let mut world = crate::scenarios::full_mesh(9, 31);
    world.stop(3, Some(Departure::Restart));
    world.start_after(3, secs(1));
    world.run_for(secs(40));
    for (id, host) in world.hosts.iter().enumerate() {
        let is_down =
            |event: &&Event| matches!(event, Event::NeighborDown { .. } | Event::DirectPathChanged(_));
        assert_eq!(host.events.iter().find(is_down), None, "at host {id}");
    }
}

#[test]
#[ignore = "slow"]
fn pairs_with_frames_stay_direct_when_the_mesh_turns_sparse() {
    let mut world = World::new(10, 40);
    (1..40).for_each(|id| world.hosts[id].targets = vec![0]);
    (0..30).for_each(|id| world.start(id));
    world.run_for(secs(20));
    let (own, partners) = (world.hosts[1].name, 2..30);
    for step in 0..1600 {
        if step % 10 == 0 && step < 100 {
            world.start(30 + step / 10);
        }
        for id in (1..30).filter(|_| step % 100 == 0) {
            let total = |peer| if id == 1 || peer == own { step as u64 } else { 0 };
            world.with(id, |mesh, now| mesh.measure_direct_paths(total, now));
        }
        world.run_for(millis(100));
        for peer in partners.clone().map(|id| world.hosts[id].name) {
            let mesh = world.hosts[1].running();
            let is_direct = mesh.topology().unicast(peer) == Some(peer) || mesh.shortcuts().contains(&peer);
            assert!(is_direct, "{peer} at step {step}");
        }
    }
    let on_demand = |id: HostId| world.hosts[id].running().direct_paths_to_hold().len();
    assert!(on_demand(1) >= 10, "{}", on_demand(1));
    assert!(
        partners.into_iter().all(|id| on_demand(id) <= 1),
        "unused connections stay"
    );
}
