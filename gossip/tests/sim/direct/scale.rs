//! Many paths in a large network.

use gossip::{Event, MAX_DIRECT_PATHS};
use rand::seq::IndexedRandom;

use super::*;
use crate::scale::{host_count, start};

/// Number of hosts that each one talks to
const PARTNERS: usize = 20;

#[test]
#[ignore = "slow"]
fn many_hosts_with_many_partners_cause_no_gossip() {
    let count = host_count(60);
    let mut world = start(31, count);
    converge(&mut world, secs(30));
    world.run_for(secs(135));
    let before = world.records_sent();
    world.keeps_events = true;

    let mut pairs: Vec<(HostId, HostId)> = Vec::new();
    for id in 1..count {
        let strangers = world.strangers(id);
        let partners = strangers.sample(&mut world.rng, PARTNERS);
        pairs.extend(partners.map(|far| (id, *far)));
    }
    // All talk to the first one, as to a database.
    pairs.extend(
        world
            .strangers(0)
            .into_iter()
            .take(MAX_DIRECT_PATHS)
            .map(|far| (far, 0)),
    );
    for _second in 0..10 {
        pairs.iter().for_each(|(from, to)| world.want(*from, *to));
        world.run_for(secs(1));
    }
    let direct = pairs
        .iter()
        .filter(|(from, to)| world.is_direct(*from, *to) == [true; 2]);
    assert_eq!(direct.count(), pairs.len());
    world.run_for(secs(35));

    let events = world.hosts.iter().flat_map(|host| &host.events);
    let changes = events
        .filter(|event| matches!(event, Event::TopologyChanged(_)))
        .count();
    let records = world.records_sent() - before;
    let most = world.hosts[0].running().shortcuts().len();
    println!(
        "{count} hosts, {} pairs, {most} at one host: {records} records, {changes} changes",
        pairs.len()
    );
    assert_eq!((records, changes), (0, 0));
}
