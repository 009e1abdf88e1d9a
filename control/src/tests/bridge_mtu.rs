//! Path MTU between hosts with a bridge, whose kernel handles packets that are too large.

use model::PathKind;
use overlay::FastdpHere;

use super::ms;
use crate::sim::{Setup, World};

const BRIDGE: Setup = Setup {
    fastdp: FastdpHere::Bridge,
    ..Setup::USUAL
};

fn narrow(routers_report: bool) -> World {
    let mut world = World::new([BRIDGE, BRIDGE]);
    world.path_mtu = 1400;
    world.routers_report = routers_report;
    world.connect(0, 1);
    world.run(ms(5000));
    world
}

#[test]
fn uses_a_narrow_path_only_if_its_routers_report_it() {
    let world = narrow(true);
    assert_eq!(world.line(0), "established fastdp 1350");
    let world = narrow(false);
    assert_eq!(
        world.line(0),
        "established sleeve 1338 (fastdp: path MTU 1350 < 1438)"
    );
}

#[test]
fn a_report_that_the_kernel_forgets_changes_nothing_until_the_routers_are_silent() {
    let mut world = narrow(true);
    let switches = |world: &World| world.hosts[0].paths_to(&world.hosts[1]).len();
    let before = switches(&world);
    for _ten_minutes in 0..3 {
        world.hosts[0].reported_mtu = None;
        world.run(ms(10_000));
        assert_eq!(world.line(0), "established fastdp 1350");
    }
    assert_eq!(switches(&world), before);

    world.routers_report = false;
    world.hosts[0].reported_mtu = None;
    let took = world.wait("the sleeve", ms(4000), |world| {
        world.hosts[0].path_to(&world.hosts[1]) == Some(PathKind::Sleeve)
    });
    assert!(took > ms(1000), "{took:?}");
}

#[test]
fn a_path_that_becomes_narrow_is_left_only_if_its_routers_are_silent() {
    for (routers_report, path) in [(true, PathKind::Fastdp), (false, PathKind::Sleeve)] {
        let mut world = World::pair(BRIDGE, BRIDGE);
        world.run(ms(5000));
        assert_eq!(world.line(0), "established fastdp 1450");
        (world.path_mtu, world.routers_report) = (1400, routers_report);
        let before = world.hosts[0].paths_to(&world.hosts[1]).len();
        world.run(ms(5000));
        assert_eq!(world.hosts[0].path_to(&world.hosts[1]), Some(path));
        let paths = world.hosts[0].paths_to(&world.hosts[1]);
        let kinds = paths[before..]
            .iter()
            .filter_map(|(_, path)| path.map(|path| path.kind()));
        assert!(kinds.clone().all(|kind| kind == path), "{kinds:?}");
    }
}

#[test]
fn a_path_stays_in_the_kernel_when_its_devices_become_narrow_and_wide_again() {
    let mut world = World::pair(BRIDGE, BRIDGE);
    world.run(ms(5000));
    for (device_mtu, line) in [
        (1400, "established fastdp 1350"),
        (1500, "established fastdp 1450"),
    ] {
        world.set_underlay_mtu(0, device_mtu);
        world.set_underlay_mtu(1, device_mtu);
        world.run(ms(5000));
        assert_eq!([world.line(0), world.line(1)], [line, line]);
    }
}

#[test]
fn containers_with_different_mtus_use_the_sleeve() {
    let jumbo = Setup {
        underlay_mtu: 9000,
        ..BRIDGE
    };
    let jumbo_datapath = Setup {
        fastdp: FastdpHere::Datapath,
        ..jumbo.clone()
    };
    let small =
        "containers have an MTU of 8938 here and 1438 there, which a bridge cannot handle: use one --mtu";
    let sleeve = format!("established sleeve 1438 ({small})");
    for (here, there, path, line) in [
        (&jumbo, &BRIDGE, PathKind::Sleeve, sleeve.as_str()),
        (&jumbo, &Setup::USUAL, PathKind::Sleeve, &sleeve),
        // The datapath answers packets that are too large.
        (
            &jumbo_datapath,
            &BRIDGE,
            PathKind::Fastdp,
            "established fastdp 1450",
        ),
    ] {
        let mut world = World::new([here.clone(), there.clone()]);
        world.path_mtu = 1500;
        world.connect(0, 1);
        world.run(ms(5000));
        assert_eq!(world.line(0), line);
        assert!(world.path(0, 1, Some(path)), "{}", world.line(1));
    }
}
