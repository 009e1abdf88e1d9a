//! Paths without traffic, and paths that are not in use.

use super::*;

/// Returns two probes of a path with this use
fn used(path_use: PathUse, seed: u64) -> World {
    let mut world = established(&Link::lan(), seed);
    world.set_use(path_use);
    world.run(SECOND * 15);
    assert_eq!(world.downs(), 0);
    world.changes.clear();
    world
}

#[test]
fn idle_path_sends_a_small_ping_per_second() {
    let mut world = used(PathUse::Idle, 1);
    let before = world.packets;
    world.run(SECOND * 600);
    assert_eq!(world.packets - before, 2 * 2 * 600);
}

/// Returns two probes of a path to a neighbor that gets no frames
fn calm(path_use: PathUse) -> World {
    let mut world = used(path_use, 1);
    for probe in &mut world.probes {
        probe.set_idle_interval(Some(SECOND * 5), world.now);
    }
    world.run(SECOND * 30);
    world
}

#[test]
fn calm_paths_send_few_pings() {
    for (path_use, rounds) in [(PathUse::Idle, 120), (PathUse::Standby, 30)] {
        let mut world = calm(path_use);
        let before = world.packets;
        world.run(SECOND * 600);
        assert_eq!(world.packets - before, 2 * 2 * rounds, "{path_use:?}");
    }
}

#[test]
fn calm_path_bears_late_replies_and_fails_in_time() {
    let mut world = calm(PathUse::Idle);
    world.links.iter_mut().for_each(|link| link.delay = SECOND);
    world.run(SECOND * 6);
    world.links = [0, 1].map(|_| Link::lan());
    world.run(SECOND * 200);
    assert_eq!(world.downs(), 0);
    world.cut();
    let took = world.run_for(SECOND * 9, |world| world.both(|status| !status.up));
    assert!(took.is_some());
}

#[test]
fn calm_path_is_checked_as_soon_as_it_has_frames() {
    let mut world = calm(PathUse::Idle);
    world.cut();
    for probe in &mut world.probes {
        probe.set_idle_interval(None, world.now);
    }
    world.set_use(PathUse::Busy);
    let took = world.run_for(SECOND * 2, |world| world.both(|status| !status.up));
    assert!(took.is_some());
}

#[test]
fn standby_path_is_checked_every_ten_seconds() {
    let mut world = used(PathUse::Standby, 1);
    let before = world.packets;
    world.run(SECOND * 600);
    assert_eq!(world.packets - before, 2 * 2 * 60);
    // It is checked as soon as it is used.
    world.cut();
    world.run(SECOND);
    world.set_use(PathUse::Idle);
    let took = world.run_for(SECOND * 2, |world| world.both(|status| !status.up));
    assert!(took.is_some());
}

#[test]
fn dead_path_is_checked_less_often_and_found_again() {
    let mut world = used(PathUse::Standby, 1);
    world.cut();
    world.run(SECOND * 60);
    assert!(world.both(|status| !status.up));
    let before = world.packets;
    world.run(SECOND * 100);
    assert_eq!(world.packets - before, 2 * 40);
    world.links.iter_mut().for_each(|link| link.cut = false);
    let took = world.run_for(SECOND * 5, |world| world.both(up_with(1500)));
    assert!(took.is_some(), "{:?}", world.probes[0].status());
}

#[test]
fn loss_of_large_packets_is_detected_once_frames_are_sent() {
    for (seed, mtu) in (576..1500).step_by(13).enumerate() {
        let mut world = used(PathUse::Idle, seed as u64);
        world.links = [0, 1].map(|_| Link { mtu, ..Link::lan() });
        world.run(Duration::from_millis(seed as u64 * 37 % 5000));
        world.set_use(PathUse::Busy);
        let fits = |world: &World| world.both(|s| s.up && s.mtu.is_some_and(|m| m <= mtu));
        let took = world.run_for(Duration::from_millis(1500), fits);
        assert!(took.is_some(), "{mtu}: {:?}", world.probes[0].status());
        let took = world.run_for(SECOND, |world| world.both(up_with(mtu)));
        assert!(took.is_some(), "{mtu}: {:?}", world.probes[0].status());
        world.changes.clear();
        world.run(SECOND * 30);
        assert_eq!(world.changes, [], "{mtu}: the result stays");
    }
}

#[test]
fn loss_takes_no_idle_path_down() {
    let mut world = used(PathUse::Idle, 7);
    for link in &mut world.links {
        link.loss = 0.05;
        link.jitter = Duration::from_millis(20);
    }
    world.run(SECOND * 3600 * 12);
    assert_eq!(world.downs(), 0);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn detects_outages_of_idle_paths_in_two_seconds(seed: u64, at in 0..2000u64, direction in 0..3usize) {
        let mut world = used(PathUse::Idle, seed);
        world.run(Duration::from_millis(at));
        let cut = world.now;
        for (i, link) in world.links.iter_mut().enumerate() {
            link.cut = direction == i || direction == 2;
        }
        world.run(SECOND * 4);
        for index in 0..2 {
            let down = world.changes.iter().find(|(_, probe, status)| *probe == index && !status.up);
            let (when, _, _) = down.expect("both sides go down");
            prop_assert!(*when - cut <= Duration::from_millis(2050), "{}: {:?}", index, *when - cut);
        }
    }
}
