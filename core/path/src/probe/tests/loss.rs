use super::*;

const USES: [PathUse; 2] = [PathUse::Busy, PathUse::Idle];

fn used(path_use: PathUse, seed: u64) -> World {
    let mut world = established(&Link::lan(), seed);
    world.set_use(path_use);
    world
}

fn is_high(world: &World) -> bool {
    world.probes[0].loss().is_some_and(|loss| loss.is_high)
}

#[test]
fn measures_the_loss_of_the_link() {
    for path_use in USES {
        let (mut sent, mut lost) = (0, 0);
        for seed in 0..20 {
            let mut world = used(path_use, seed);
            world.links[0].loss = 0.2;
            let took = world.run_for(SECOND * 100, is_high);
            assert!(
                took.is_some(),
                "{path_use:?}, seed {seed}: {:?}",
                world.probes[0].loss()
            );
            world.run(SECOND * 100);
            let loss = world.probes[0].loss().unwrap();
            (sent, lost) = (sent + loss.sent, lost + loss.lost);
            world.links[0].loss = 0.0;
            let took = world.run_for(SECOND * 35, |world| !is_high(world));
            assert!(took.is_some(), "seed {seed}");
        }
        let percent = 100 * lost / sent;
        assert!((17..=22).contains(&percent), "{path_use:?}: {lost} of {sent}");
    }
}

#[test]
fn five_lost_pings_of_hundred_are_a_high_loss() {
    for (lost, is_high) in [(4, false), (5, true)] {
        let mut meter = LossMeter::default();
        // The sequence wraps around.
        for number in 0..100_u32 {
            let sequence = number.wrapping_sub(97);
            meter.sent(sequence, 0);
            if !(99 - lost..99).contains(&number) {
                meter.answered(sequence, 0);
            }
            assert_eq!(meter.loss().is_some(), number >= 9);
        }
        let sent = 100;
        assert_eq!(meter.loss(), Some(Loss { sent, lost, is_high }));
    }
}

#[test]
fn stalled_hosts_and_late_replies_are_no_loss() {
    for path_use in USES {
        let mut world = used(path_use, 1);
        world.links[1].jitter = SECOND;
        for stall in 0..40_u32 {
            world.asleep[stall as usize % 2] = Some(world.now + SECOND * stall / 8);
            world.run(SECOND * 8);
            assert!(!is_high(&world), "{path_use:?}: {:?}", world.probes[0].loss());
        }
        world.links[1] = Link::lan();
        world.run(SECOND * 5);
        assert_eq!(world.probes[0].loss().unwrap().lost, 0, "{path_use:?}");
    }
}

#[test]
fn outage_and_smaller_mtu_are_no_loss() {
    type Fault = fn(&mut Link);
    let faults: [Fault; 2] = [|link| link.cut = true, |link| link.mtu = 1300];
    for (path_use, fault) in USES
        .into_iter()
        .flat_map(|used| faults.map(|fault| (used, fault)))
    {
        let mut world = used(path_use, 1);
        world.run(SECOND * 20);
        fault(&mut world.links[0]);
        world.run(SECOND * 70);
        world.links[0] = Link::lan();
        world.run(SECOND * 10);
        assert_eq!(world.probes[0].loss().unwrap().lost, 0, "{path_use:?}");
    }
}

#[test]
fn series_has_a_result_for_each_ping_and_a_limited_rate() {
    let mut world = used(PathUse::Standby, 1);
    for is_cut in [false, true, false] {
        world.links[0].cut = is_cut;
        world.probes[0].ping_in_series(7, world.now);
        world.process_outputs();
        world.run(SECOND / 10);
    }
    let answered: Vec<bool> = world.probes[0]
        .round_trips(7)
        .iter()
        .map(Option::is_some)
        .collect();
    assert_eq!(answered, [true, false, true]);
    for _ping in 0..100 {
        world.probes[0].ping_in_series(8, world.now);
    }
    assert_eq!(world.probes[0].round_trips(8).len(), 27);
}
