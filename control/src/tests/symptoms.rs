//! Problems that follow from the behavior of peers, whatever its cause is.

use std::time::Duration;

use gossip::Departure;

use super::networks::three_hosts;
use crate::sim::World;

const SECOND: Duration = Duration::from_secs(1);

pub(super) fn codes(world: &World, host: usize) -> Vec<String> {
    let found = world.hosts[host].plane().status(world.now()).found;
    found.into_iter().map(|problem| problem.code).collect()
}

#[test]
fn the_fifth_crash_in_a_row_is_a_problem_and_no_number_of_restarts() {
    let mut world = World::pair(super::USUAL, super::USUAL);
    world.run(10 * SECOND);
    for round in 1..=11 {
        if round <= 6 {
            world.stop(1, Departure::Restart);
        } else {
            world.kill(1);
        }
        world.run(SECOND);
        world.boot(1);
        world.run(20 * SECOND);
        assert_eq!(
            codes(&world, 0),
            Vec::from_iter((round == 11).then_some("peer_reconnects")),
            "{round}"
        );
    }
    world.run(60 * SECOND);
    assert_eq!(codes(&world, 0), [""; 0]);
}

#[test]
fn a_copy_that_stays_different_is_a_problem_on_both_sides() {
    let mut world = three_hosts();
    // This host takes the others for unreachable, and so refuses their lists.
    let plane = world.hosts[0].plane.as_mut().unwrap();
    let peers = plane.topology.peers.keys().copied().collect();
    plane.auxiliary.holders.state.reachable(&Default::default());
    let own = [("192.0.2.1".parse().unwrap(), "c".parse().unwrap())];
    super::addresses::request(&mut world, 1, crate::IpamRequest::SetOwn(own.into()));
    assert_eq!(codes(&world, 1), [""; 0]);
    world.run(90 * SECOND);
    assert_eq!(codes(&world, 0), ["state_differs"; 2]);
    assert_eq!(codes(&world, 1), ["state_differs"]);
    world.hosts[0]
        .plane
        .as_mut()
        .unwrap()
        .auxiliary
        .holders
        .state
        .reachable(&peers);
    world.run(61 * SECOND);
    assert_eq!([codes(&world, 0), codes(&world, 1)].concat(), [""; 0]);
}
