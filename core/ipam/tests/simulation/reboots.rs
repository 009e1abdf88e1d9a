//! A strict host that boots without the others, with a right or a wrong time of day.

use std::net::Ipv4Addr;
use std::time::Duration;

use ipam::{Dormant, Phase, Ticket};

use crate::world::{World, config, consensus, container, name};

const RANGE: &str = "10.0.0.0/26";
const LEASE: Duration = Duration::from_secs(3600);
const SOON: Duration = Duration::from_secs(10);

/// The error of a clock that begins at 1970
const AT_1970: i64 = -1_800_000_000_000;

/// Three hosts with a container each, of which the last has lost its power and its wires
fn network(day_off: i64) -> World {
    let mut world = World::new(3);
    world.is_strict = true;
    world.judge.lease = Some(LEASE);
    for n in 0..3 {
        world.add(config(n, RANGE, consensus(3), Some(LEASE.as_secs())));
    }
    world.hosts[2].day_off = day_off;
    world.join_all();
    world.advance(SOON);
    for n in 0..3 {
        assert!(allocates(&mut world, n));
    }
    world.advance(LEASE / 10);
    world.cut_power(2);
    world.part(2, 0);
    world.part(2, 1);
    world
}

/// The last host boots after this time, and its clock has this error from then on
fn boot(world: &mut World, after: Duration, day_off: i64) {
    world.advance(after);
    world.hosts[2].day_off = day_off;
    world.start(2, true);
}

fn allocates(world: &mut World, n: usize) -> bool {
    let ticket = world.allocate(n, RANGE);
    world.advance(SOON);
    world.cancel_all(n);
    world.answered(n, ticket)
}

fn is_fenced(world: &mut World) -> bool {
    !allocates(world, 2) && matches!(world.status(2).phase, Phase::Fenced { .. })
}

fn ms(time: Duration) -> i64 {
    time.as_millis() as i64
}

#[test]
fn allocates_for_the_rest_of_the_lease() {
    let mut world = network(0);
    boot(&mut world, LEASE / 2, 0);
    assert!(allocates(&mut world, 2));
    assert_eq!(world.status(2).phase, Phase::Ready);
    world.advance(LEASE / 10);
    assert!(allocates(&mut world, 2));
    world.advance(LEASE / 4);
    assert!(is_fenced(&mut world));
    assert_eq!(world.status(0).owners.len(), 3, "before the others remove it");
    world.join_all();
    assert!(allocates(&mut world, 2));
}

#[test]
fn clock_that_is_late_went_back_or_was_not_set_gives_no_lease() {
    let day = ms(24 * LEASE);
    for (before, off_for, after) in [
        (0, LEASE, 0),
        (0, SOON, day),
        (0, 2 * LEASE, -day),
        (day, 2 * LEASE, 0),
        (0, 2 * LEASE, AT_1970),
        // Without a battery, it begins at 1970 each time.
        (AT_1970, 2 * LEASE, AT_1970 - ms(2 * LEASE)),
    ] {
        let mut world = network(before);
        boot(&mut world, off_for, after);
        assert!(is_fenced(&mut world), "{before} {off_for:?} {after}");
        // The next boot finds a plausible clock, but the contacts stay lost.
        world.cut_power(2);
        boot(&mut world, SOON, after);
        assert!(is_fenced(&mut world), "again: {before} {off_for:?} {after}");
    }
}

#[test]
fn wrong_clock_removes_no_other_host() {
    let mut world = network(0);
    world.cut_power(0);
    world.cut_power(1);
    world.hosts[0].day_off = ms(100 * LEASE);
    world.hosts[1].day_off = ms(100 * LEASE);
    world.start(0, true);
    world.start(1, true);
    world.advance(LEASE * 9 / 10);
    assert!(allocates(&mut world, 0));
    assert_eq!(world.status(0).owners.len(), 3);
}

#[test]
fn reboots_and_restarts_do_not_renew_the_lease() {
    for is_reboot in [true, false] {
        let mut world = network(0);
        let cut_at = world.now;
        boot(&mut world, SOON, 0);
        let mut rounds = 0;
        // Each run ends before its first tick, right after it has stored a change.
        loop {
            world.advance(LEASE / 25);
            if !allocates(&mut world, 2) {
                break;
            }
            assert!(world.now - cut_at < LEASE * 9 / 10, "{is_reboot}");
            rounds += 1;
            world.cut_power(2);
            world.start(2, is_reboot);
        }
        assert!(rounds >= 7, "{rounds}");
    }
}

#[test]
fn reboots_use_up_the_lease_although_the_clock_stands_still() {
    let mut world = network(0);
    let day = world.hosts[2].kept_day;
    let mut boots = 0;
    loop {
        // It is right at each boot if it shows the time of the last write.
        let day_off = world.hosts[2].kept_day.max(day) as i64 + AT_1970 - ms(world.now);
        boot(&mut world, Duration::ZERO, day_off);
        if !allocates(&mut world, 2) {
            break;
        }
        boots += 1;
        assert!(boots < 16);
        world.cut_power(2);
    }
    assert!(boots >= 10, "{boots}");
}

/// A clock that stood still while the host was off, for so long that the others have removed it
fn boot_too_early() -> World {
    let mut world = network(0);
    boot(&mut world, 3 * LEASE, -ms(3 * LEASE));
    assert_eq!(world.status(0).owners.len(), 2);
    assert!(allocates(&mut world, 2), "nothing on the host shows the error");
    world
}

#[test]
fn correction_of_an_early_clock_ends_the_lease_also_after_a_restart() {
    let mut world = boot_too_early();
    world.crash(2);
    world.start(2, false);
    assert!(allocates(&mut world, 2));
    world.hosts[2].day_off = 0;
    let day = world.hosts[2].day(world.now);
    world.with(2, |ipam, now| ipam.set_time_of_day(day, now));
    assert!(is_fenced(&mut world));
    world.cut_power(2);
    boot(&mut world, SOON, 0);
    assert!(is_fenced(&mut world));
}

#[test]
fn early_clock_causes_duplicates_only_in_a_full_range_and_both_hosts_report_them() {
    for (more, is_duplicate) in [(17, false), (30, true)] {
        let mut world = boot_too_early();
        for _ in 0..more {
            world.allocate(0, RANGE);
            world.allocate(1, RANGE);
        }
        world.advance(6 * SOON);
        world.join_all();
        world.advance(6 * SOON);
        assert_eq!(!world.status(2).conflicts.is_empty(), is_duplicate);
        world.judge.healed(&world.hosts, world.now);
        assert_eq!(world.judge.violations, Vec::<String>::new());
    }
}

#[test]
fn estimated_lease_donates_nothing() {
    let mut world = network(0);
    boot(&mut world, SOON, 0);
    let new = world.add(config(3, RANGE, ipam::Init::Observer, Some(LEASE.as_secs())));
    world.join(2, new);
    world.advance(SOON);
    assert!(allocates(&mut world, 2));
    assert!(!allocates(&mut world, new));
}

/// The last host boots, and keeps the address of its container; returns both
fn boot_and_keep(world: &mut World, after: Duration) -> (model::ContainerId, Ipv4Addr) {
    let disk = world.hosts[2].disk.as_ref().unwrap();
    let (address, held) = disk.addresses.first_key_value().unwrap();
    let (id, address) = (held.container.clone(), *address);
    world.hosts[2].containers.insert(id.clone(), (address, world.now));
    boot(world, after, 0);
    world.hosts[2].containers.clear();
    world.with(2, |ipam, now| {
        let (until, is_fixed) = (now + LEASE, false);
        ipam.keep(&id, address, Dormant { until, is_fixed }, now);
    });
    (id, address)
}

#[test]
fn container_gets_its_address_at_once_also_after_the_lease() {
    for is_fixed in [false, true] {
        let mut world = network(0);
        let (id, address) = boot_and_keep(&mut world, 3 * LEASE);
        world.advance(LEASE / 2);
        assert!(is_fenced(&mut world));
        let (ticket, range) = (Ticket(u64::MAX), RANGE.parse().unwrap());
        world.hosts[2].waiting.insert(ticket, id.clone());
        world.with(2, |ipam, now| match is_fixed {
            true => ipam.claim(ticket, id.clone(), address.into(), now),
            false => ipam.allocate(ticket, id.clone(), range, now),
        });
        assert_eq!(world.hosts[2].containers[&id].0, address);
        world.advance(LEASE);
        assert_eq!(world.status(2).active, 1);
    }
}

#[test]
fn kept_address_yields_to_every_need_and_to_time() {
    let needs: [fn(&mut World, Ipv4Addr); 4] = [
        |world, address| _ = world.claim(0, address),
        |world, address| _ = world.claim(2, address),
        |world, _| world.advance(2 * LEASE),
        |world, _| (0..60).for_each(|_| _ = world.allocate(2, RANGE)),
    ];
    for need in needs {
        let mut world = network(0);
        let (id, address) = boot_and_keep(&mut world, SOON);
        let is_kept = |world: &World| {
            let held = world.hosts[2].disk.as_ref().unwrap().addresses.get(&address);
            held.is_some_and(|held| held.container == id)
        };
        world.join_all();
        world.advance(SOON);
        assert!(is_kept(&world));
        need(&mut world, address);
        world.advance(6 * SOON);
        assert!(!is_kept(&world));
        assert!(
            world
                .hosts
                .iter()
                .all(|host| host.waiting.is_empty() && host.refused.is_empty())
        );
    }
}

#[test]
fn kept_address_yields_to_container_that_got_it_meanwhile() {
    let mut world = network(0);
    let (_, address) = boot_and_keep(&mut world, 3 * LEASE);
    world.remove(0, name(2));
    world.advance(SOON);
    let ticket = world.claim(0, address);
    world.advance(SOON);
    assert_eq!(world.hosts[0].containers[&container(ticket.0)].0, address);
    world.join_all();
    world.advance(6 * SOON);
    assert!(world.hosts[2].disk.as_ref().unwrap().addresses.is_empty());
    assert_eq!(world.status(0).conflicts, []);
}
