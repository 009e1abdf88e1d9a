//! Reservations and the election of routers, on whole control planes.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use api::{AdvertiseRequest, ErrorKind, RouteSpec};
use endpoints::floating::RouteTraffic;
use gossip::Departure;
use model::{ContainerId, Mac, PathKind};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::addresses::{request, restart};
use super::ms;
use crate::floating::Reservations;
use crate::sim::{Setup, Wire, World};
use crate::{Command, ControlPlane, IpamRequest, RequestId, Response, RouterReport, Uplink};

const HOSTS: usize = 4;
const MINUTE: Duration = Duration::from_secs(60);
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 200);

#[test]
fn connected_hosts_have_one_holder_and_one_router_after_any_history() {
    sim::for_each_seed(24, &[], |seed| {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut world = with_reservation();
        (0..3).for_each(|host| advertise(&mut world, host, rng.random_range(0..2)));
        for _step in 0..40 {
            take_any_step(&mut world, &mut rng);
            world.run(ms(1 << rng.random_range(0..15)));
        }
        world.heal();
        world.run(3 * MINUTE);
        renew_next_hops(&mut world);

        let holders = holders(&mut world);
        assert!(holders.len() <= 1, "{holders:?}");
        for host in &world.hosts {
            let seen = host
                .plane()
                .reservation("db")
                .and_then(|seen| seen.holder.map(|_holder| seen.host.name));
            assert_eq!(seen, holders.first().map(|holder| world.hosts[*holder].name()));
        }
        assert_eq!(routers(&mut world).len(), 1);
    });
}

#[test]
fn a_holder_stays_while_its_kernel_forwards_and_loses_after_its_absence() {
    let mut world = with_reservation();
    claim(&mut world, 0);
    world.run(ms(100));
    world.stop(0, Departure::Restart);
    world.run(MINUTE);
    let refusal = world.hosts[1]
        .plane()
        .check_claim(ADDRESS, &container(), world.now())
        .unwrap_err();
    assert_eq!(refusal.kind, ErrorKind::Conflict);

    isolate(&mut world, 0);
    world.boot(0);
    world.run(MINUTE);
    claim(&mut world, 1);
    // A restart policy must not outbid the replacement.
    for _restart in 0..3 {
        end(&mut world, 0);
        claim(&mut world, 0);
    }
    assert_eq!(holders(&mut world), [0, 1]);
    world.heal();
    world.run(3 * MINUTE);
    assert_eq!(holders(&mut world), [1]);
}

#[test]
fn a_returning_host_gets_its_paths_when_its_stale_holder_is_muted() {
    // Time that muting takes, and time after it within which the paths are back
    for (muting, rest) in [(ms(10), ms(600)), (ms(3000), ms(1500)), (MINUTE, ms(0))] {
        let mut world = with_reservation();
        claim(&mut world, 0);
        world.run(ms(100));
        isolate(&mut world, 0);
        world.run(MINUTE);
        claim(&mut world, 1);
        world.heal();
        world.wait("host 0 learns of the move", MINUTE, |world| {
            let seen = world.hosts[0].plane().reservation("db");
            seen.is_some_and(|seen| seen.host.name == world.hosts[1].name())
        });

        let without_paths = muting.min(ms(4000));
        world.run(without_paths);
        assert!((1..HOSTS).all(|other| world.path(0, other, None)), "{muting:?}");
        world.run(muting - without_paths);
        end(&mut world, 0);
        world.wait("the paths are back", rest, |world| {
            (1..HOSTS).all(|other| world.path(0, other, Some(PathKind::Fastdp)))
        });
    }
}

#[test]
fn a_host_that_has_just_started_takes_nothing_from_one_that_it_has_not_met() {
    let mut world = with_reservation();
    claim(&mut world, 0);
    world.run(ms(100));
    world.unplug(1);
    isolate(&mut world, 1);
    world.hosts[1].keeps_allocation = true;
    world.boot(1);
    world.run(MINUTE / 2);

    claim(&mut world, 1);

    assert_eq!(holders(&mut world), [0]);
}

#[test]
fn a_restarted_host_delays_a_claim_while_the_holder_may_be_dead() {
    let mut world = with_reservation();
    claim(&mut world, 0);
    world.run(ms(100));
    world.stop(1, Departure::Restart);
    world.unplug(0);
    world.run(MINUTE);
    world.boot(1);
    world.run(ms(1500));
    let check = |world: &World| {
        world.hosts[1]
            .plane()
            .check_claim(ADDRESS, &container(), world.now())
    };

    assert_eq!(
        check(&world).map_err(|error| error.kind),
        Err(ErrorKind::NotReady)
    );
    world.run(ms(5000));
    assert_eq!(check(&world), Ok(()));
}

#[test]
fn a_second_creation_of_a_name_does_not_displace_the_first_one() {
    for is_held in [true, false] {
        let mut world = with_reservation();
        isolate(&mut world, 3);
        world.run(MINUTE);
        let [first, second] = [1, 2].map(|last| Ipv4Addr::new(10, 32, 0, 200 + last));
        reserve(&mut world, 0, "web", first).unwrap();
        if is_held {
            act(&mut world, 0, |plane, now| {
                plane.claim_reserved(RequestId(7), container(), first.into(), now);
                plane.name_holding_pod(first, "shop/web".to_owned());
            });
        }
        world.run(MINUTE);
        // The simulated clocks stand still.
        act(&mut world, 3, |plane, now| {
            plane.set_time_of_day(plane.unix_ms + 60_000, now)
        });
        reserve(&mut world, 3, "web", second).unwrap();

        world.heal();
        world.run(3 * MINUTE);

        for host in &world.hosts {
            let seen = host.plane().reservation("web").unwrap();
            assert_eq!(seen.address.ip(), first);
            assert_eq!(seen.holder.as_deref(), is_held.then_some("shop/web"));
        }
    }
}

#[test]
fn a_host_that_starts_alone_waits_before_it_creates_a_reservation() {
    let mut world = with_reservation();
    world.unplug(1);
    isolate(&mut world, 1);
    world.hosts[1].keeps_allocation = true;
    world.boot(1);
    let knows = |world: &World| world.hosts[1].plane().check_reservations_known(world.now());

    world.run(MINUTE / 2);
    assert_eq!(knows(&world).unwrap_err().kind, ErrorKind::NotReady);
    world.run(MINUTE);
    assert_eq!(knows(&world), Ok(()));
}

#[test]
fn the_last_host_keeps_more_reservations_than_its_section_holds() {
    const EACH: u32 = 140;
    let mut world = with_reservation();
    for (host, first) in [(0, 1000), (1, 2000), (2, 3000)] {
        act(&mut world, host, |plane, now| {
            for number in first..first + EACH {
                let address = Ipv4Addr::from_bits(ADDRESS.to_bits() + number);
                plane
                    .reserve(&format!("{number:0317}"), address.into(), None, now)
                    .unwrap();
            }
        });
    }
    world.run(MINUTE);
    for host in 0..2 {
        world.unplug(host);
        world.run(MINUTE);
        let gone = world.hosts[host].name().to_string();
        request(&mut world, 2, IpamRequest::RemovePeer(gone));
    }
    world.run(MINUTE);

    world.unplug(3);
    world.kill(2);
    world.hosts[2].keeps_allocation = true;
    world.boot(2);

    assert_eq!(world.hosts[2].plane().reservations().len(), 1 + 3 * EACH as usize);
}

#[test]
fn a_claim_that_is_not_stored_names_its_address() {
    let mut world = with_reservation();
    let now = world.now();
    let plane = world.hosts[1].plane.as_mut().unwrap();

    plane.claim_reserved(RequestId(7), container(), ADDRESS.into(), now);
    plane.persist_failed(u64::MAX, "the disk is full", now);

    let gives_back = |command| {
        matches!(
            command,
            Command::Reply(_, Ok(Response::AddressNotPersisted { .. }))
        )
    };
    assert!(std::iter::from_fn(|| plane.poll_command(now)).any(gives_back));
}

#[test]
fn a_source_is_barred_only_while_the_machine_that_had_it_is_no_router() {
    let mut world = with_reservation();
    let [first, second] = [1, 2].map(Mac::from_bits);
    let report = |world: &mut World, host: usize, mac: Mac, rival: Option<Mac>| {
        act(world, host, |plane, now| {
            let id = plane.floating(now).routes[0].id.clone();
            let report = RouterReport {
                faults: [(id.clone(), None)].into(),
                barred: BTreeMap::from_iter(rival.map(|rival| (id, rival))),
                macs: [("eth1".parse().unwrap(), mac)].into(),
                ..RouterReport::default()
            };
            plane.report_router(report).unwrap();
        });
        world.run(ms(100));
        act(world, 0, ControlPlane::floating).routes[0].is_barred
    };
    let source = Some([192, 0, 2, 100].into());
    advertise_from(&mut world, 0, 0, source);

    assert!(report(&mut world, 0, first, Some(second)));
    assert!(report(&mut world, 0, first, None), "that machine reboots");
    advertise_from(&mut world, 1, 0, source);
    assert!(!report(&mut world, 1, second, None), "it is a router");
}

#[test]
fn routers_without_replies_hand_over_once_whatever_their_priorities() {
    let mut world = with_reservation();
    advertise(&mut world, 0, 1);
    advertise(&mut world, 1, 0);
    let mut traffic = RouteTraffic::default();
    // Returns the routers in their order, while only these ones get replies.
    let mut history = |world: &mut World, working: &[usize]| {
        let mut seen = Vec::new();
        for _reading in 0..20 {
            traffic.attempts += 1;
            traffic.first_attempts += 1;
            traffic.replies += u64::from(routers(world).iter().any(|router| working.contains(router)));
            for host in 0..2 {
                act(world, host, |plane, now| {
                    let route = plane.floating(now).routes[0].clone();
                    let readings = BTreeMap::from_iter(route.is_held.then_some((route.id, traffic)));
                    plane.judge_routes(&readings, now).unwrap();
                });
            }
            world.run(ms(1500));
            seen.extend(routers(world));
        }
        seen.dedup();
        seen
    };

    assert_eq!(history(&mut world, &[]), [0, 1], "the server is down");
    assert_eq!(
        history(&mut world, &[0, 1]),
        [0],
        "it is back, so the priority counts again"
    );
    assert_eq!(
        history(&mut world, &[1]),
        [0, 1],
        "the LAN of the first router fails"
    );
    assert_eq!(
        history(&mut world, &[]),
        [1, 0],
        "the server fails beside that router"
    );
    // That is the remedy in the message.
    advertise(&mut world, 0, 0);
    assert_eq!(history(&mut world, &[1]).last(), Some(&1), "the server is back");
}

#[test]
fn a_reservation_outlives_its_author_in_one_copy() {
    let mut world = with_reservation();
    world.unplug(0);
    world.run(MINUTE);

    let gone = world.hosts[0].name().to_string();
    request(&mut world, 1, IpamRequest::RemovePeer(gone));
    world.run(MINUTE);

    for host in &world.hosts[1..] {
        let authors = Vec::from_iter(
            host.plane()
                .auxiliary
                .table
                .state
                .entries::<Reservations>()
                .map(|(author, ..)| author),
        );
        assert!(
            authors.len() == 1 && authors[0] != world.hosts[0].name(),
            "{authors:?}"
        );
    }
}

#[test]
fn a_stopped_host_does_not_keep_a_dead_one_in_its_roles() {
    let mut world = with_reservation();
    claim(&mut world, 0);
    advertise(&mut world, 0, 0);
    advertise(&mut world, 1, 0);
    world.run(MINUTE);
    world.stop(3, Departure::Restart);
    world.run(ms(10_000));

    world.unplug(0);
    world.run(ms(10_000));

    assert_eq!(
        world.hosts[2]
            .plane()
            .check_claim(ADDRESS, &container(), world.now()),
        Ok(())
    );
    assert!(act(&mut world, 1, ControlPlane::floating).routes[0].is_held);
}

#[test]
fn a_returning_router_takes_over_only_with_a_higher_priority() {
    for (priority, last) in [(0, 1), (1, 0)] {
        let mut world = with_reservation();
        advertise(&mut world, 0, priority);
        advertise(&mut world, 1, 0);
        world.run(MINUTE);
        assert_eq!(routers(&mut world), [0]);

        isolate(&mut world, 0);
        world.run(ms(2900));
        assert!(routers(&mut world).contains(&1));

        world.run(MINUTE);
        world.heal();
        world.run(3 * MINUTE);
        assert_eq!(routers(&mut world), [last]);
    }
}

#[test]
fn a_router_hands_over_at_any_time_after_its_restart() {
    for (case, uptime) in [
        ("before the connection", ms(0)),
        ("before the standby is in the topology", ms(20)),
        ("with a path", ms(1000)),
    ] {
        let mut world = with_reservation();
        advertise(&mut world, 0, 0);
        advertise(&mut world, 1, 0);
        world.run(ms(10_000));
        world.hosts[0].keeps_allocation = true;
        world.stop(0, Departure::Restart);
        world.boot(0);
        world.run(uptime);
        assert_eq!(routers(&mut world), [0], "{case}");

        act(&mut world, 0, |plane, _now| plane.hand_over_routes(None));
        world.wait(case, ms(100), |world| !world.hosts[0].plane().is_handing_over());

        assert_eq!(routers(&mut world), [1], "{case}");
    }
}

#[test]
fn a_removed_router_returns_without_its_former_next_hop() {
    let mut world = with_reservation();
    advertise(&mut world, 2, 0);
    world.run(MINUTE);
    let former = act(&mut world, 2, ControlPlane::floating).routes[0]
        .listed
        .next_hop;
    isolate(&mut world, 2);
    world.run(MINUTE);
    let gone = world.hosts[2].name().to_string();
    request(&mut world, 1, IpamRequest::RemovePeer(gone));
    world.run(MINUTE);
    assert!(!world.hosts[1].plane().is_reserved(former));

    world.heal();
    world.run(3 * MINUTE);

    assert!(world.hosts.iter().all(|host| !host.plane().is_reserved(former)));
    assert!(act(&mut world, 2, ControlPlane::floating).lacks_next_hop);
    let spare = Ipv4Addr::new(10, 32, 9, 9);
    act(&mut world, 2, |plane, _now| plane.renew_next_hop(spare)).unwrap();
    world.run(MINUTE);
    assert_eq!(routers(&mut world), [2]);
    let seen = act(&mut world, 1, ControlPlane::floating);
    assert_eq!(seen.routes[0].listed.next_hop, spare);
}

/// Acts for the daemons: a host that has forgotten the absent routers may have released their next hop
fn renew_next_hops(world: &mut World) {
    for host in 0..HOSTS {
        if act(world, host, ControlPlane::floating).lacks_next_hop {
            let spare = Ipv4Addr::new(10, 32, 8, host.try_into().unwrap());
            act(world, host, |plane, _now| plane.renew_next_hop(spare)).unwrap();
        }
    }
    world.run(ms(10_000));
}

fn take_any_step(world: &mut World, rng: &mut StdRng) {
    let host = rng.random_range(0..HOSTS);
    match rng.random_range(0..12) {
        0 | 1 => isolate(world, host),
        2 => world.cut(host, (host + 1) % HOSTS, Wire::All),
        3 => world.heal(),
        4 => {
            world.kill(host);
            world.boot(host);
        }
        5 => end(world, host),
        6 => drop(act(world, host, |plane, now| {
            plane.release_reservation("db", now)
        })),
        7 => drop(reserve(world, host, "db", ADDRESS)),
        _other => claim(world, host),
    }
}

fn with_reservation() -> World {
    let mut world = World::new([Setup::USUAL; HOSTS]);
    for host in 0..HOSTS {
        restart(&mut world, host, Some("10.32.0.0/16"));
        (0..host).for_each(|earlier| world.connect(host, earlier));
    }
    world.run(MINUTE);
    for host in 0..HOSTS {
        request(
            &mut world,
            host,
            IpamRequest::Allocate {
                container: "other".parse().unwrap(),
                subnet: None,
            },
        );
    }
    reserve(&mut world, 0, "db", ADDRESS).unwrap();
    world.run(ms(1000));
    world
}

fn act<T>(world: &mut World, host: usize, action: impl FnOnce(&mut ControlPlane, Instant) -> T) -> T {
    let now = world.now();
    let outcome = action(world.hosts[host].plane.as_mut().unwrap(), now);
    world.execute_commands(host);
    outcome
}

fn reserve(world: &mut World, host: usize, name: &str, address: Ipv4Addr) -> Result<(), api::ApiError> {
    act(world, host, |plane, now| {
        plane.reserve(name, address.into(), None, now)
    })
}

fn container() -> ContainerId {
    "db".parse().unwrap()
}

fn claim(world: &mut World, host: usize) {
    act(world, host, |plane, now| {
        plane.claim_reserved(RequestId(7), container(), ADDRESS.into(), now)
    });
}

fn end(world: &mut World, host: usize) {
    act(world, host, |plane, _now| {
        plane.vacate_reserved(&container(), None)
    });
}

fn isolate(world: &mut World, host: usize) {
    (1..HOSTS).for_each(|distance| world.cut(host, (host + distance) % HOSTS, Wire::All));
}

fn advertise(world: &mut World, host: usize, priority: u16) {
    advertise_from(world, host, priority, None);
}

fn advertise_from(world: &mut World, host: usize, priority: u16, source: Option<IpAddr>) {
    let mut spec = RouteSpec::new("198.51.100.0/24".parse().unwrap());
    spec.priority = priority;
    spec.source = source;
    spec.selector = source.map_or(spec.selector, |_source| {
        [("app".to_owned(), "web".to_owned())].into()
    });
    let spare = Ipv4Addr::new(10, 32, 9, host.try_into().unwrap());
    act(world, host, |plane, now| {
        let uplink = Uplink {
            device: "eth1".parse().unwrap(),
            floats: source.is_some(),
            address: spare,
            spare,
        };
        plane.advertise(AdvertiseRequest::new(spec), uplink).unwrap();
        let faults = [(plane.floating(now).routes[0].id.clone(), None)].into();
        plane
            .report_router(RouterReport {
                faults,
                serials: Some(BTreeMap::new()),
                ..RouterReport::default()
            })
            .unwrap();
    });
    world.run(ms(100));
}

fn holders(world: &mut World) -> Vec<usize> {
    let holds = |host: &usize| {
        let floating = act(world, *host, ControlPlane::floating);
        floating
            .reserved
            .get(&ADDRESS)
            .is_some_and(|reserved| reserved.is_here && reserved.claimant.is_some())
    };
    (0..HOSTS).filter(holds).collect()
}

fn routers(world: &mut World) -> Vec<usize> {
    (0..HOSTS)
        .filter(|host| act(world, *host, ControlPlane::floating).routes[0].is_held)
        .collect()
}
