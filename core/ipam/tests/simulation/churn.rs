//! An autoscaler that adds and deletes nodes, while one of three fixed hosts is down.

use std::time::Duration;

use ipam::{Config, Init};

use crate::world::{World, config, consensus, name};

const RANGE: &str = "10.244.0.0/16";
const LEASE: Option<u64> = Some(24 * 3600);
const FIXED: usize = 3;
/// The number of nodes that run at the same time
const BATCH: usize = 4;
const SOON: Duration = Duration::from_secs(10);

#[test]
fn some_nodes_come_and_go() {
    come_and_go(sim::size(12, 100));
}

#[test]
#[ignore = "long simulation"]
fn ten_thousand_nodes_come_and_go() {
    come_and_go(10_000);
}

/// Returns a node that may vote, but founds no network with the other new ones
fn node(number: usize) -> Config {
    config(number, RANGE, consensus(4 * BATCH), LEASE)
}

fn assert_starts_container(world: &mut World, hosts: &[usize], nodes: usize) {
    let tickets: Vec<_> = hosts.iter().map(|n| (*n, world.allocate(*n, RANGE))).collect();
    world.advance(SOON);
    for (n, ticket) in tickets {
        let status = world.status(n);
        assert!(
            world.answered(n, ticket),
            "after {nodes} nodes: {:?}",
            (status.pending, status.budgets)
        );
    }
}

fn come_and_go(nodes: usize) {
    let mut world = World::new(1);
    for n in 0..FIXED + BATCH {
        let init = if n < FIXED {
            consensus(FIXED)
        } else {
            Init::Observer
        };
        world.add(Config { init, ..node(n) });
    }
    let places: Vec<usize> = (FIXED..FIXED + BATCH).collect();
    places.iter().for_each(|place| world.cut_power(*place));
    world.join_all();
    world.advance(SOON);
    assert_starts_container(&mut world, &[0, 1, 2], 0);
    world.cut_power(2);
    let lineage = world.status(0).lineage;
    for first in (0..nodes).step_by(BATCH) {
        let number = |place: usize| BATCH + first + place;
        for place in &places {
            world.replace(*place, node(number(*place)));
        }
        assert_starts_container(&mut world, &places, first);
        for place in &places {
            world.cut_power(*place);
        }
        world.advance(SOON);
        for place in &places {
            world.remove(0, name(number(*place)));
        }
        world.advance(SOON);
        world.events.clear();
    }
    for _ in 0..150 {
        assert_starts_container(&mut world, &[0, 1], nodes);
    }
    let status = world.status(0);
    assert_eq!(status.lineage, lineage);
    assert_eq!(status.inheriting, [], "the addresses of all nodes have returned");
    assert_eq!(world.judge.violations, Vec::<String>::new());
}
