//! Flows installed before their first frame.

use super::*;

/// Returns true if the flow for this key was installed
fn has(bench: &Bench, key: &UpcallKey) -> bool {
    bench.actions_of(key).is_some()
}

#[test]
fn announced_pair_needs_no_upcall() {
    let bench = Bench::new();
    let (here, there) = (station(1), station(11));
    let ready = [
        (key(C1, here, there), tunneled(1, vni(0, 1))),
        (vxlan(1, vni(1, 0), there, here), vec![A::Output(C1)]),
        (
            key(C1, here, station(12)),
            vec![A::PushVlan(one(2)), A::Output(TAP)],
        ),
        (
            tap(Vlans::One(one(2)), station(12), here),
            vec![A::PopVlan, A::Output(C1)],
        ),
        (key(C1, here, station(2)), vec![A::Output(C2)]),
        (key(C2, station(2), here), vec![A::Output(C1)]),
    ];
    for (key, actions) in ready {
        assert_eq!(bench.actions_of(&key), Some(actions), "{key:?}");
    }
    // The first frame to 3 asks for a direct path; the key of its frames by the relay is not predictable.
    assert!(!has(&bench, &key(C1, here, station(13))));
    assert!(!has(&bench, &vxlan(1, vni(3, 0), station(13), here)));
    assert!(bench.switch.counters().flows_preinstalled > 0);
}

#[test]
fn flows_of_new_station_are_installed_before_its_own() {
    let mut bench = Bench::new();
    bench.outputs();
    let newcomer = vxlan(1, vni(1, 0), station(77), Mac::BROADCAST);
    assert!(bench.miss(&newcomer).install.is_some());
    let put = bench.commands().into_iter().map(|command| match command {
        Command::PutFlow(key, _) => key,
        Command::DeleteFlow(_) => panic!("no flow to delete"),
    });
    let put: BTreeSet<_> = put.collect();
    let both_ways = [(C1, station(1)), (C2, station(2))].map(|(port, here)| {
        [
            key(port, here, station(77)).flow_key(),
            vxlan(1, vni(1, 0), station(77), here).flow_key(),
        ]
    });
    assert_eq!(put, both_ways.into_iter().flatten().collect());
    // No repetition
    bench.miss(&newcomer);
    assert_eq!(bench.commands(), []);
}

#[test]
fn preinstalled_flows_follow_moved_station() {
    let mut bench = Bench::new();
    let to_it = key(C1, station(1), station(11));
    assert_eq!(bench.actions_of(&to_it), Some(tunneled(1, vni(0, 1))));
    bench.miss(&key(C2, station(11), Mac::BROADCAST));
    assert_eq!(bench.actions_of(&to_it), Some(vec![A::Output(C2)]));
    assert!(!has(&bench, &vxlan(1, vni(1, 0), station(11), station(1))));
    assert!(has(&bench, &key(C2, station(11), station(1))));
}

#[test]
fn reply_of_new_station_needs_no_upcall() {
    let mut bench = Bench::new();
    // Too many stations for flows in advance
    for n in 100..110 {
        bench.miss(&key(C1, station(n), Mac::BROADCAST));
    }
    let reply = vxlan(1, vni(1, 0), station(11), station(200));
    assert!(!has(&bench, &reply));
    bench.miss(&key(C1, station(200), station(11)));
    assert_eq!(bench.actions_of(&reply), Some(vec![A::Output(C1)]));
}

#[test]
fn forged_addresses_do_not_use_up_flows_of_receiver() {
    let mut bench = Bench::with(Config {
        max_flows: 400,
        ..Config::default()
    });
    bench.switch.settle(bench.now);
    bench.introduce();
    for n in 0..300_u16 {
        let [a, b] = n.to_be_bytes();
        bench.miss(&key(C1, Mac::new([6, 6, 6, 6, a, b]), station(2)));
    }
    let verdict = bench.miss(&key(C2, station(2), station(13)));
    assert!(verdict.install.is_some());
    assert!(bench.switch.flows.count_of(Place::Port(C2)) < 50);
}

#[test]
fn forged_addresses_do_not_fill_table() {
    let mut bench = Bench::new();
    let before = bench.switch.flow_count();
    for n in 100..200 {
        bench.miss(&key(C1, station(n), Mac::BROADCAST));
    }
    // Each has its own flow; the first few also have flows to the known stations.
    let grown = bench.switch.flow_count() - before;
    assert!((100..150).contains(&grown), "{grown} flows");
    // Ports with one address each still get theirs.
    bench.miss(&key(C2, station(2), Mac::BROADCAST));
    assert!(has(&bench, &key(C2, station(2), station(11))));
}

#[test]
fn preinstalled_flows_are_limited() {
    let mut bench = Bench::with(Config {
        preinstall_limit: 20,
        ..Config::default()
    });
    bench.switch.settle(bench.now);
    for n in 0..100 {
        bench.miss(&vxlan(1, vni(1, 0), station(100 + n), Mac::BROADCAST));
    }
    let reactive = bench.switch.flow_count();
    bench.miss(&key(C1, station(1), Mac::BROADCAST));
    assert_eq!(bench.switch.flow_count(), reactive + 1);

    let mut bench = Bench::with(Config::default());
    bench.switch.settle(bench.now);
    for n in 0..100 {
        bench.miss(&vxlan(1, vni(1, 0), station(100 + n), Mac::BROADCAST));
    }
    bench.outputs();
    bench.miss(&key(C1, station(1), Mac::BROADCAST));
    assert_eq!(bench.commands().len(), 128, "limit per frame");
}

#[test]
fn preinstalls_no_flows_from_several_vxlan_ports() {
    let mut bench = Bench::with(Config::default());
    bench.switch.port_added(PortNo(3), PortRole::Vxlan, bench.now);
    bench.introduce();
    assert!(has(&bench, &key(C1, station(1), station(11))));
    assert!(!has(&bench, &vxlan(1, vni(1, 0), station(11), station(1))));
}

#[test]
fn misses_for_unknown_destinations_are_limited() {
    let mut bench = Bench::new();
    let now = bench.now;
    let passed = (0..10_000u32).filter(|n| {
        let [_, a, b, c] = n.to_be_bytes();
        let nowhere = Mac::new([6, 6, 6, a, b, c]);
        let verdict = bench.switch.miss(&key(C1, station(1), nowhere), now);
        verdict.dropped.is_none()
    });
    let passed = passed.count();
    let most = usize::try_from(Config::default().unknown_mac_burst).unwrap();
    assert!(passed <= most, "{passed} passed");
    assert!(passed > most / 2);
}

#[test]
fn new_stations_do_not_use_all_time() {
    let mut bench = Bench::with(Config {
        preinstalls_per_second: 10,
        preinstall_burst: 50,
        ..Config::default()
    });
    let now = bench.now;
    bench.switch.miss(&key(C1, station(1), Mac::BROADCAST), now);
    let mut newcomers = (0..200).map(|n| Mac::new([6, 6, 6, 6, 6, n]));
    let mut put_by_100 = |now: Instant| {
        let before = bench.switch.counters().flows_preinstalled;
        for newcomer in newcomers.by_ref().take(100) {
            let greeting = vxlan(1, vni(1, 0), newcomer, Mac::BROADCAST);
            bench.switch.miss(&greeting, now);
        }
        bench.switch.counters().flows_preinstalled - before
    };
    assert_eq!(put_by_100(now), 50);
    assert_eq!(put_by_100(now + Duration::from_secs(1)), 10);
}
