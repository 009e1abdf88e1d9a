//! Hosts with a container runtime keep addresses for their networks, and for new ones.

use std::time::Duration;

use ipam::{Config, Init};
use ipnetwork::Ipv4Network;

use crate::world::{World, config, consensus};

const RANGE: &str = "10.32.0.0/12";
const SOON: Duration = Duration::from_secs(20);

#[test]
fn host_starts_containers_on_old_and_new_networks_while_the_first_host_is_down() {
    let mut world = World::new(1);
    world.add(config(0, RANGE, consensus(1), Some(3600)));
    world.allocate(0, RANGE);
    world.advance(SOON);
    for n in 1..3 {
        world.add(Config {
            init: Init::Observer,
            ..config(n, RANGE, consensus(1), Some(3600))
        });
    }
    world.join_all();
    let idle = "10.40.4.0/22";
    for n in 0..3 {
        world.with(n, |ipam, now| {
            ipam.set_networks(Some([idle.parse().unwrap()].into()), now)
        });
    }
    world.advance(SOON);
    let settled = world.owners(0);
    world.advance(10 * SOON);
    assert_eq!(world.owners(0), settled, "the blocks stay where they are");

    world.cut_power(0);
    world.advance(SOON);
    let subnets = (0..1024_u32).map(|n| Ipv4Network::new((0x0a20_0000 + (n << 10)).into(), 22).unwrap());
    let usable: Vec<_> = subnets
        .filter(|subnet| world.hosts[2].ipam().reaches_owners_of(*subnet))
        .collect();
    assert!(
        usable.len() >= 256,
        "only {} subnets are on other hosts",
        usable.len()
    );
    for subnet in usable
        .iter()
        .step_by(16)
        .map(ToString::to_string)
        .chain([idle.to_owned()])
    {
        let ticket = world.allocate(2, &subnet);
        world.advance(SOON);
        assert!(world.answered(2, ticket), "{subnet}");
    }
}
