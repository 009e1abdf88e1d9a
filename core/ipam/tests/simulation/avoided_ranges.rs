//! Automatic addresses come from the avoided ranges only when no host can spare another one.

use std::collections::BTreeSet;
use std::time::Duration;

use ipnetwork::Ipv4Network;

use crate::world::{World, config, consensus};

const RANGE: &str = "10.32.0.0/26";

#[test]
fn avoided_ranges_are_used_last_and_starve_no_host() {
    // Each half is the whole share of one host.
    for (avoided, others) in [
        (&["10.32.0.16/28"][..], 46),
        (&["10.32.0.0/27"], 31),
        (&["10.32.0.32/27"], 31),
        (&["10.32.0.0/27", "10.32.0.32/27"], 0),
        (&["10.0.0.0/8"], 0),
    ] {
        let avoided: BTreeSet<Ipv4Network> = avoided.iter().map(|text| text.parse().unwrap()).collect();
        let mut world = World::new(1);
        for n in 0..2 {
            world.add(config(n, RANGE, consensus(2), Some(3600)));
            world.with(n, |ipam, now| ipam.set_avoided_ranges(avoided.clone(), now));
        }
        world.join_all();
        world.advance(Duration::from_secs(20));
        for count in 1..=62 {
            let ticket = world.allocate(0, RANGE);
            world.advance(Duration::from_secs(3));
            assert!(world.answered(0, ticket), "container {count} beside {avoided:?}");
            let held = world.hosts[0].ipam().active();
            let outside = held.filter(|held| !avoided.iter().any(|range| range.contains(held.network.ip())));
            assert_eq!(outside.count(), count.min(others), "beside {avoided:?}");
        }
    }
}
