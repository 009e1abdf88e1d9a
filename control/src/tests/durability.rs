//! Address allocation that waits for the disk, on whole control planes.

use std::net::Ipv4Addr;
use std::time::Duration;

use ipam::Init;

use super::{FASTDP, USUAL, ms};
use crate::config::IpamConfig;
use crate::persisted::Persist;
use crate::request::{IpamRequest, RequestId};
use crate::sim::World;

#[test]
fn only_addresses_wait_for_the_disk() {
    let mut world = World::pair(USUAL, USUAL);
    world.run(Duration::from_secs(4));
    let range = "10.32.0.0/24".parse().unwrap();
    let init = Init::Seed([world.hosts[0].name()].into());
    world.hosts[0].ipam = Some(IpamConfig {
        range,
        default_subnet: range,
        init,
        lease: None,
        is_strict: false,
    });
    world.kill(0);
    world.boot(0);
    world.run(Duration::from_secs(4));
    let container = "c1".parse().unwrap();
    let request = IpamRequest::Allocate {
        container,
        subnet: None,
    };
    let now = world.now();
    let plane = world.hosts[0].plane.as_mut().unwrap();
    plane.handle_request(RequestId(7), request.into(), now);
    let address = Ipv4Addr::new(10, 32, 0, 1);
    world.name(0, "web", "c2".parse().unwrap(), address);
    let heartbeats = world.heartbeats(0);
    world.run(Duration::from_secs(30));

    assert!(world.hosts[0].completed.is_empty(), "nothing is durable yet");
    let zone = world.hosts[1].zone.as_ref().unwrap();
    assert_eq!(zone.addresses("web.weave.local").collect::<Vec<_>>(), [address]);
    assert!(world.heartbeats(0) > heartbeats + 20, "heartbeats continue");
    assert!(world.path(0, 1, FASTDP), "{}", world.line(0));

    let numbers = world.hosts[0].persisted.iter().filter_map(|change| {
        let Persist::Ipam(number, _) = change else {
            return None;
        };
        Some(*number)
    });
    let last = numbers.max().expect("a change was persisted");
    let now = world.now();
    let plane = world.hosts[0].plane.as_mut().unwrap();
    plane.persisted(last, now);
    world.run(ms(10));
    assert_eq!(world.hosts[0].completed, [RequestId(7)]);
}
