//! Queries between hosts without a connection.

use super::{USUAL, ms};
use crate::request::RequestId;
use crate::sim::{Wire, World};

/// Returns three hosts, where the first and the last are connected through the second
fn chain() -> World {
    let mut world = World::new([USUAL, USUAL, USUAL]);
    world.cut(0, 2, Wire::All);
    world.connect(0, 1);
    world.connect(1, 2);
    world.run(ms(5000));
    world
}

#[test]
fn a_query_and_its_answer_pass_other_hosts() {
    let mut world = chain();
    world.ask(0, 2, RequestId(1));
    world.run(ms(100));
    assert_eq!(world.hosts[0].completed, [RequestId(1)]);
}

#[test]
fn a_lost_query_has_an_error() {
    let mut world = chain();
    world.cut(1, 2, Wire::Tcp);
    world.ask(0, 2, RequestId(1));
    world.run(ms(5900));
    assert!(world.hosts[0].refused.is_empty());
    world.run(ms(200));
    let name = world.hosts[2].name();
    assert_eq!(
        world.hosts[0].refused,
        [format!("{name}(host3) did not answer within 6 s")]
    );
}

#[test]
fn a_query_without_a_route_has_an_error_at_once() {
    let mut world = chain();
    world.cut(1, 2, Wire::All);
    world.run(ms(20_000));
    world.ask(0, 2, RequestId(1));
    let name = world.hosts[2].name();
    assert_eq!(world.hosts[0].refused, [format!("no route to {name}(host3)")]);
}
