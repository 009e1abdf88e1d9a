//! Authentication of heartbeats and of the addresses of neighbors.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use testkit::logged;

use super::{FASTDP, PASSWORD, USUAL, ms};
use crate::neighbors::HeartbeatDrop;
use crate::neighbors::Path;
use crate::sim::{PORT, Setup, Wire, World};

const ATTACKER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 66));
const MOVED: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 77));

/// Returns two neighbors with stable paths
fn settled(setup: Setup) -> World {
    let mut world = World::pair(setup.clone(), setup);
    // Ends between two heartbeats.
    world.run(ms(3100));
    world
}

/// Returns the addresses to which a host sends, on fastdp and on the sleeve
fn remotes(world: &World, host: usize) -> (Option<IpAddr>, SocketAddr) {
    let other = &world.hosts[1 - host];
    let path = world.hosts[host]
        .paths_to(other)
        .last()
        .and_then(|(_, path)| *path);
    let fastdp = match path {
        Some(Path::Fastdp { remote, .. }) => Some(remote),
        Some(Path::Sleeve) | None => None,
    };
    let mut sessions = world.hosts[host].plane().neighbors.sessions();
    let (_, neighbor) = sessions.next().unwrap();
    (fastdp, neighbor.session.ends().remote)
}

/// Returns the address from which a host accepts frames on fastdp
fn proved(world: &World, host: usize) -> Option<IpAddr> {
    let fastdp = world.hosts[host].fastdp.values().next()?;
    fastdp.proved
}

/// Returns all that a heartbeat can change on a host
fn state(world: &World, host: usize) -> ((Option<IpAddr>, SocketAddr), Option<IpAddr>, String) {
    (remotes(world, host), proved(world, host), world.line(host))
}

#[test]
fn replayed_heartbeats_change_nothing_and_get_no_reply() {
    for (setup, from) in [
        (USUAL, Some(ATTACKER)),
        (USUAL, None),
        (PASSWORD, Some(ATTACKER)),
        (PASSWORD, None),
    ] {
        let mut world = settled(setup);
        world.capture();
        world.run(ms(4000));
        let before = [0, 1].map(|host| state(&world, host));
        let sent = [0, 1].map(|host| world.heartbeats(host));
        world.hosts.iter_mut().for_each(|host| host.dropped.clear());
        let count = world.replay(from);
        assert!(count > 8, "{count}");
        world.run(ms(2));
        let after = [0, 1].map(|host| state(&world, host));
        assert_eq!(before, after);
        assert_eq!(
            sent,
            [0, 1].map(|host| world.heartbeats(host)),
            "no reply, no challenge"
        );
        let replayed: usize = world.hosts.iter().map(|host| host.dropped.len()).sum();
        assert_eq!(replayed, count);
        let mut reasons = world.hosts.iter().flat_map(|host| &host.dropped);
        assert!(reasons.all(|reason| *reason == HeartbeatDrop::Replayed));
    }
}

#[test]
fn forged_heartbeats_change_nothing_and_use_no_rate_limit() {
    let mut world = settled(USUAL);
    let before = state(&world, 0);
    let heartbeats = world.heartbeats(0);
    let mut body = [0x5a; 40];
    body[..2].copy_from_slice(&[0x02, 0x01]);
    for _ in 0..5000 {
        world.forge(0, 1, ATTACKER, &body);
    }
    world.run(ms(2));
    assert_eq!(state(&world, 0), before);
    assert_eq!(world.heartbeats(0), heartbeats);
    assert_eq!(world.hosts[0].dropped.len(), 10_000);
    world.run(ms(10_000));
    assert!(world.path(0, 1, FASTDP), "{}", world.line(0));
}

#[test]
fn follows_a_neighbor_to_a_new_address_and_logs_it_once() {
    for setup in [USUAL, PASSWORD] {
        let fastdp = !setup.password;
        let mut world = settled(setup);
        let lines = logged(|| {
            world.hosts[1].translated = Some(MOVED);
            // The path that is not in use is checked every ten seconds.
            world.run(ms(11_000));
        });
        let (by_fastdp, by_sleeve) = remotes(&world, 0);
        assert_eq!(by_sleeve, SocketAddr::new(MOVED, PORT));
        if fastdp {
            assert_eq!(by_fastdp, Some(MOVED));
            assert_eq!(proved(&world, 0), Some(MOVED));
        }
        let logged = lines
            .iter()
            .filter(|line| line.contains(&format!("is at {MOVED}")));
        assert_eq!(logged.count(), if fastdp { 2 } else { 1 }, "{lines:#?}");
    }
}

#[test]
fn ignores_an_address_that_does_not_reply_to_the_challenge() {
    let mut world = settled(USUAL);
    let before = (remotes(&world, 0), proved(&world, 0));
    // Genuine heartbeats that never arrived, sent by an attacker.
    for wire in [Wire::Vxlan, Wire::Sleeve] {
        world.cut(0, 1, wire);
    }
    world.capture();
    world.run(ms(600));
    let heartbeats = world.heartbeats(0);
    world.replay(Some(ATTACKER));
    world.run(ms(2));
    assert!(
        world.heartbeats(0) > heartbeats,
        "they get replies and challenges"
    );
    world.heal();
    world.run(ms(5000));
    assert_eq!((remotes(&world, 0), proved(&world, 0)), before);
}

#[test]
fn accepts_fastdp_frames_only_from_neighbors_that_may_use_it() {
    let proved = |world: &World, host: usize| {
        let addresses: Vec<_> = world.hosts[host]
            .fastdp
            .values()
            .map(|fastdp| fastdp.proved)
            .collect();
        addresses
    };
    let world = settled(USUAL);
    for host in [0, 1] {
        let other = world.hosts[1 - host].address;
        assert_eq!(proved(&world, host), [Some(other)]);
    }
    let world = settled(PASSWORD);
    for host in [0, 1] {
        assert!(
            proved(&world, host).is_empty(),
            "no neighbor uses fastdp, so there is no VXLAN port"
        );
    }
    let mut world = World::pair(USUAL, USUAL);
    world.cut(0, 1, Wire::Vxlan);
    world.run(ms(3000));
    assert_eq!(
        proved(&world, 0),
        [None],
        "the neighbor may still prove its address"
    );
}

#[test]
fn reports_failed_vxlan_port_as_the_reason_for_the_sleeve() {
    let mut world = settled(USUAL);
    world.fail_vxlan_ports(0, [PORT + 1].into());
    world.cut(0, 1, Wire::Vxlan);
    world.run(ms(3000));
    assert_eq!(
        world.line(0),
        "established sleeve 1438 (fastdp: cannot make the VXLAN port (UDP 6784 in use by another program or device))"
    );
    world.heal();
    world.fail_vxlan_ports(0, [].into());
    world.run(ms(10_000));
    assert_eq!(world.line(0), "established fastdp 1450");
}

#[test]
fn heartbeats_replace_keepalives_while_a_data_path_works() {
    let mut world = settled(USUAL);
    let mut writes_in = |seconds: u64| {
        let before = [0, 1].map(|host| world.writes(host));
        world.run(ms(seconds * 1000));
        [0, 1].map(|host| world.writes(host) - before[host])
    };
    let idle = writes_in(60);
    assert!(idle.iter().all(|writes| (2..=6).contains(writes)), "{idle:?}");

    world.cut(0, 1, Wire::Vxlan);
    world.cut(0, 1, Wire::Sleeve);
    let before = world.writes(0);
    world.run(ms(10_000));
    assert!(world.writes(0) - before >= 15, "keepalives return");
    assert!(world.path(0, 1, None));
    let connections = world.hosts[0].plane().status(world.now()).router.connections;
    assert_eq!(connections.pending, 1);
}

#[test]
fn a_connection_that_carries_no_data_ends_although_heartbeats_arrive() {
    let mut world = settled(USUAL);
    world.cut(0, 1, Wire::Tcp);
    // The simulation has no kernel that gives up on unacknowledged data earlier.
    world.run(ms(165_000));
    let connections = world.hosts[0].plane().status(world.now()).router.connections;
    assert_eq!(connections.established, 0);
}
