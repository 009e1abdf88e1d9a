//! Choice of the path between two hosts.

use std::net::Ipv6Addr;

use overlay::FastdpHere;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use testkit::logged;

use super::{FASTDP, PASSWORD, SLEEVE, USUAL, ms};
use crate::neighbors::Path;
use crate::sim::{Setup, Wire, World};

const NO_OPENVSWITCH: Setup = Setup {
    fastdp: FastdpHere::NoOpenVSwitch,
    ..USUAL
};
const DISABLED: Setup = Setup {
    fastdp: FastdpHere::Disabled,
    ..USUAL
};
const JUMBO: Setup = Setup {
    underlay_mtu: 9000,
    ..USUAL
};

const fn ipv6(last: u16) -> Setup {
    let address = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, last);
    Setup {
        address: Some(std::net::IpAddr::V6(address)),
        ..USUAL
    }
}

#[test]
fn chooses_the_best_working_path() {
    let fastdp = "established fastdp 1450";
    let blocked = "established sleeve 1438 (fastdp: no heartbeat yet (UDP 6784 blocked?))";
    let blocked_v6 = "established sleeve 1418 (fastdp: no heartbeat yet (UDP 6784 blocked?))";
    let pending =
        "pending (sleeve: no heartbeat (UDP 6783 blocked?); fastdp: no heartbeat yet (UDP 6784 blocked?))";
    let unsupported = "established sleeve 1438 (no openvswitch in this kernel)";
    let disabled = "established sleeve 1438 (fastdp disabled (--fastdp=off))";
    let not_offered =
        "established sleeve 1438 (the peer offers no fastdp: not supported by its kernel, or --fastdp=off)";
    let encrypted = "established sleeve 1422 (encrypted)";
    let retrying = "retrying (password specified, but peer requested an unencrypted connection; give all hosts the same password)";
    let failed = "failed (no password specified, but peer requested an encrypted connection; give all hosts the same password)";
    for (setups, cuts, lines) in [
        ([USUAL, USUAL], &[][..], [fastdp; 2]),
        ([USUAL, USUAL], &[Wire::Sleeve], [fastdp; 2]),
        ([USUAL, USUAL], &[Wire::Vxlan], [blocked; 2]),
        ([USUAL, USUAL], &[Wire::Vxlan, Wire::Sleeve], [pending; 2]),
        ([NO_OPENVSWITCH, USUAL], &[], [unsupported, not_offered]),
        ([USUAL, DISABLED], &[], [not_offered, disabled]),
        ([PASSWORD, PASSWORD], &[], [encrypted; 2]),
        ([ipv6(1), ipv6(2)], &[], ["established fastdp 1430"; 2]),
        ([ipv6(1), ipv6(2)], &[Wire::Vxlan], [blocked_v6; 2]),
        ([JUMBO, JUMBO], &[], ["established fastdp 8950"; 2]),
        ([PASSWORD, NO_OPENVSWITCH], &[], [retrying, failed]),
    ] {
        let mut world = World::new(setups.clone());
        for wire in cuts {
            world.cut(0, 1, *wire);
        }
        world.connect(0, 1);
        world.run(ms(5000));
        assert_eq!([world.line(0), world.line(1)], lines, "{setups:?}, {cuts:?} cut");
    }
}

#[test]
fn first_path_works_within_a_second() {
    for (one, two, path) in [
        (USUAL, USUAL, FASTDP),
        (USUAL, NO_OPENVSWITCH, SLEEVE),
        (PASSWORD, PASSWORD, SLEEVE),
    ] {
        let mut world = World::pair(one, two);
        let took = world.wait("a path", ms(1000), |world| world.path(0, 1, path));
        assert!(took > ms(1), "{took:?}");
    }
}

#[test]
fn logs_two_lines_and_no_warning_for_a_new_neighbor() {
    let lines = logged(|| {
        let mut world = World::pair(USUAL, USUAL);
        world.run(ms(20));
        assert_eq!(
            world.line(1),
            "established sleeve 1438 (fastdp: no heartbeat yet (UDP 6784 blocked?))",
            "the status is always current"
        );
        world.run(ms(9980));
    });
    let logged: Vec<&str> = lines
        .iter()
        .map(|line| line.split(": ").last().unwrap_or_default())
        .filter(|text| text.contains("path"))
        .collect();
    assert_eq!(logged, ["path fastdp", "path fastdp"], "{lines:#?}");
    assert!(!lines.iter().any(|line| line.starts_with("WARN")), "{lines:#?}");
}

#[test]
fn logs_a_permanently_bad_path_once_after_the_grace_time() {
    let log_of = |cuts: &[Wire], time| {
        let mut world = World::new([USUAL, USUAL]);
        let name = world.hosts[1].name().to_string();
        let lines = logged(|| {
            for wire in cuts {
                world.cut(0, 1, *wire);
            }
            world.connect(0, 1);
            world.run(time);
        });
        let of_host1 = lines
            .into_iter()
            .filter(|line| line.contains(&format!("{name}(host2): ")));
        let lines: Vec<String> = of_host1
            .map(|line| line.replace(&format!("{name}(host2)"), "host2"))
            .collect();
        lines
    };
    let blocked = "INFO host2: path sleeve: fastdp: no heartbeat yet (UDP 6784 blocked?)";
    assert_eq!(log_of(&[Wire::Vxlan], ms(1000)), [""; 0]);
    assert_eq!(log_of(&[Wire::Vxlan], ms(60_000)), [blocked]);
    let nothing = "WARN host2: no path: sleeve: no heartbeat (UDP 6783 blocked?); fastdp: no heartbeat \
                   yet (UDP 6784 blocked?)";
    assert_eq!(log_of(&[Wire::Vxlan, Wire::Sleeve], ms(1000)), [""; 0]);
    assert_eq!(log_of(&[Wire::Vxlan, Wire::Sleeve], ms(60_000)), [nothing]);
}

#[test]
fn cut_moves_frames_to_the_other_path_and_back() {
    let mut world = World::pair(USUAL, USUAL);
    world.wait("fastdp", ms(1000), |world| world.path(0, 1, FASTDP));
    world.run(ms(2000));

    world.cut(0, 1, Wire::Vxlan);
    world.wait("the sleeve", ms(2000), |world| world.path(0, 1, SLEEVE));
    let line = world.line(0);
    assert!(
        line.starts_with("established sleeve 1438 (fastdp: no heartbeat for "),
        "{line}"
    );

    world.heal();
    world.wait("on probation", ms(2000), |world| {
        world.line(0) == "established sleeve 1438 (fastdp: fell 1x, must stay up for 2s)"
    });
    world.wait("fastdp again", ms(3000), |world| world.path(0, 1, FASTDP));

    world.cut(0, 1, Wire::Sleeve);
    world.run(ms(5000));
    assert_eq!(
        world.line(0),
        "established fastdp 1450",
        "the loss of the sleeve has no effect"
    );

    world.cut(0, 1, Wire::Vxlan);
    // The last path gets more time.
    world.wait("no path", ms(11_000), |world| world.path(0, 1, None));
    assert!(world.line(0).starts_with("pending ("), "{}", world.line(0));
    world.heal();
    world.wait("fastdp again", ms(10_000), |world| world.path(0, 1, FASTDP));
}

#[test]
fn hosts_leave_a_failed_path_together() {
    let mut together = 0;
    for phase in 0..120 {
        // The times of heartbeats depend on the start of a host.
        let mut world = World::new([USUAL, USUAL]);
        world.run(ms(30 + 70 * (phase % 7)));
        world.boot(1);
        world.connect(0, 1);
        world.run(ms(5000 + 40 * phase));
        world.cut(0, 1, Wire::Vxlan);
        let has_moved =
            |world: &World, from: usize, to: usize| world.hosts[from].path_to(&world.hosts[to]) == SLEEVE;
        let first = world.wait("the sleeve on one host", ms(2000), |world| {
            has_moved(world, 0, 1) || has_moved(world, 1, 0)
        });
        let second = world.wait("the sleeve on the other host", ms(2000) - first, |world| {
            world.path(0, 1, SLEEVE)
        });
        together += u32::from(second <= ms(1));
    }
    assert!(together >= 60, "only {together} of 120 times");
}

#[test]
fn path_mtu_is_that_of_the_narrowest_part() {
    let mtu = |world: &World, from: usize, to: usize| {
        let path = world.hosts[from].paths_to(&world.hosts[to]).last().unwrap().1;
        match path {
            Some(Path::Fastdp { mtu, .. }) => Some(mtu),
            Some(Path::Sleeve) | None => None,
        }
    };
    let small_containers = Setup {
        overlay_mtu: Some(1000),
        ..USUAL
    };
    let mut world = World::pair(USUAL, small_containers);
    world.run(ms(5000));
    assert_eq!(mtu(&world, 0, 1), Some(1000), "the MTU of the remote containers");
    assert_eq!(mtu(&world, 1, 0), Some(1438), "the MTU of the local containers");
    assert_eq!(world.line(0), "established fastdp 1450", "the path is wider");

    let mut world = World::pair(JUMBO, JUMBO);
    world.path_mtu = 1400;
    world.run(ms(5000));
    assert_eq!(world.line(0), "established fastdp 1350");
    assert_eq!(mtu(&world, 0, 1), Some(1350));

    world.path_mtu = 1300;
    world.wait("too little for fastdp", ms(20_000), |world| {
        let line = "established sleeve 1238 (fastdp: path MTU 1250 < 1280)";
        world.line(0) == line && world.line(1) == line
    });
}

#[test]
fn detects_a_changed_underlay_mtu_within_a_second() {
    let mut world = World::pair(USUAL, USUAL);
    world.run(ms(5000));
    for host in [0, 1] {
        world.set_underlay_mtu(host, 9000);
    }
    world.wait("wide", ms(1000), |world| {
        world.line(0) == "established fastdp 8950" && world.line(1) == "established fastdp 8950"
    });
    for host in [0, 1] {
        world.set_underlay_mtu(host, 1400);
    }
    world.wait("narrow", ms(1000), |world| {
        world.line(0) == "established fastdp 1350" && world.line(1) == "established fastdp 1350"
    });
}

#[test]
fn busy_hosts_keep_fastdp() {
    sim::for_each_seed(40, &[], |seed| {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut world = World::pair(USUAL, USUAL);
        world.run(ms(5000));
        assert!(world.path(0, 1, FASTDP));
        let start = world.elapsed();
        let longest_turn = if seed % 2 == 0 { 50 } else { 500 };
        let mut next_pause = [start; 2];
        while world.elapsed() < start + ms(30_000) {
            for (host, next) in next_pause.iter_mut().enumerate() {
                if *next <= world.elapsed() {
                    let pause = ms(rng.random_range(0..1000));
                    world.pause(host, pause);
                    *next = world.elapsed() + pause + ms(rng.random_range(0..longest_turn));
                }
            }
            world.run(ms(10));
        }
        for (host, other) in [(0, 1), (1, 0)] {
            let mut paths = world.hosts[host].paths_to(&world.hosts[other]);
            paths.retain(|(at, _)| *at > start);
            assert_eq!(paths, []);
        }
    });
}
