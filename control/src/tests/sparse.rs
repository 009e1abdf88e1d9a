//! The cost of changes in a sparse mesh, and meshes that lack CPU time.

use std::net::Ipv4Addr;
use std::time::Duration;

use super::{PASSWORD, USUAL, ms};
use crate::sim::{Setup, World};

const SECOND: Duration = Duration::from_secs(1);
const HOSTS: usize = 20;
const SPARSE: Setup = Setup {
    mesh: gossip::MeshMode::Sparse,
    ..USUAL
};

fn mesh<const N: usize>(setup: &Setup, sends_frames: bool) -> World {
    let mut world = World::new::<N>(std::array::from_fn(|_host| setup.clone()));
    for host in &mut world.hosts {
        host.sends_frames = sends_frames;
    }
    for host in 1..N {
        world.connect(host, 0);
    }
    world.run(60 * SECOND);
    world
}

fn add_name(world: &mut World, host: usize, number: u32) {
    let container = format!("{number:064x}").parse().unwrap();
    world.name(
        host,
        &format!("c{number}"),
        container,
        Ipv4Addr::from_bits(0x0a20_0001 + number),
    );
}

fn all_have(world: &World, names: usize) -> bool {
    world
        .hosts
        .iter()
        .flat_map(|host| &host.plane)
        .all(|plane| plane.names.state.count() == names)
}

fn steps(world: &World) -> u64 {
    world.hosts.iter().map(|host| host.steps).sum()
}

#[test]
fn a_name_costs_a_host_less_than_two_copies_and_passes_a_stalled_parent() {
    /// One change with its framing
    const COPY_BYTES: usize = 270;
    const NAMES: usize = 100;
    let mut world = mesh::<HOSTS>(&SPARSE, false);
    let written = |world: &World| world.hosts.iter().map(|host| host.written_bytes).sum::<usize>();
    let before = written(&world);
    // This lasts longer than the interval of comparisons.
    for number in 0..NAMES {
        add_name(&mut world, number % 7, number as u32);
        world.run(ms(400));
    }
    world.run(3 * SECOND);
    assert!(all_have(&world, NAMES));
    let cost = (written(&world) - before) / NAMES / (HOSTS - 1);
    assert!(cost < 2 * COPY_BYTES, "{cost} bytes");

    let origin = world.hosts[0].name();
    let parent = (1..HOSTS).max_by_key(|host| world.hosts[*host].plane().topology.broadcast(origin).len());
    world.stall(parent.unwrap());
    add_name(&mut world, 0, NAMES as u32);
    world.run(SECOND);
    assert!(!all_have(&world, NAMES + 1));
    world.wait("hashes repair the tree", 3 * SECOND, |world| {
        all_have(world, NAMES + 1)
    });
}

#[test]
#[ignore = "slow"]
fn a_sparse_mesh_without_cpu_time_keeps_its_paths_and_recovers() {
    starve(mesh::<HOSTS>(&SPARSE, true));
}

#[test]
fn a_full_mesh_on_the_sleeve_without_cpu_time_keeps_its_paths_and_recovers() {
    starve(mesh::<12>(&PASSWORD, false));
}

/// Gives the hosts a third of the CPU time that they use at rest, and then a little more than all of it
fn starve(mut world: World) {
    let hosts = world.hosts.len();
    let steps_per_second = |world: &mut World| {
        let before = steps(world);
        world.run(10 * SECOND);
        (steps(world) - before) / 10 / hosts as u64
    };
    let versions = |world: &World| {
        world
            .hosts
            .iter()
            .map(|host| host.plane().topology.peers[&host.name()].version)
            .sum::<u64>()
    };
    let at_rest = steps_per_second(&mut world);
    let versions_at_rest = versions(&world);
    world.limit_cpu(at_rest / 3);
    for number in 0..8 {
        add_name(&mut world, number, number as u32);
        world.run(10 * SECOND);
    }
    world.wait("all names arrive", 30 * SECOND, |world| all_have(world, 8));
    world.limit_cpu(at_rest * 3 / 2);
    world.run(30 * SECOND);
    let afterward = steps_per_second(&mut world);
    assert!(
        afterward <= at_rest * 11 / 10,
        "{afterward} steps a second, and {at_rest} before"
    );
    assert_eq!(versions(&world), versions_at_rest, "the topology has changed");
}
