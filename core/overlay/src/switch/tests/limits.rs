//! Limits of the switch.

use super::*;

#[test]
fn burst_of_random_addresses_does_not_starve_others() {
    let mut bench = Bench::with(Config {
        max_macs: 1000,
        max_flows: 1200,
        ..Config::default()
    });
    let now = bench.now;
    bench.switch.settle(now);
    bench.introduce();
    let mut passed = 0;
    for n in 0..10_000u32 {
        let [_, a, b, c] = n.to_be_bytes();
        let made_up = Mac::new([6, 6, 6, a, b, c]);
        let verdict = bench.switch.miss(&key(C1, made_up, station(2)), now);
        passed += u32::from(verdict.dropped.is_none());
    }
    let config = Config::default();
    assert!(passed <= config.unknown_mac_burst, "{passed} passed");
    let counters = *bench.switch.counters();
    assert!(counters.drops.of(DropReason::RateLimited) >= 9500);
    assert!(counters.flows_refused > 0);
    assert!(bench.switch.station_count() <= 1000);
    assert!(bench.switch.flow_count() <= 600, "limited share of a port");
    // Other traffic continues.
    assert_eq!(
        bench.switch.miss(&key(C2, station(2), station(11)), now).actions,
        tunneled(1, vni(0, 1))
    );
    let peer = bench
        .switch
        .miss(&vxlan(1, vni(1, 0), station(11), station(2)), now);
    assert_eq!(
        (peer.actions, peer.install.is_some()),
        (vec![A::Output(C2)], true)
    );
}

#[test]
fn peers_have_separate_miss_limits() {
    let mut bench = Bench::with(Config {
        miss_burst: 10,
        ..Config::default()
    });
    let now = bench.now;
    bench.switch.settle(now);
    for n in 0..100 {
        bench
            .switch
            .miss(&vxlan(1, vni(1, 0), station(n), station(200)), now);
        bench
            .switch
            .miss(&vxlan(1, vni(40, 0), station(n), station(200)), now);
    }
    let noisy = bench
        .switch
        .miss(&vxlan(1, vni(1, 0), station(1), station(200)), now);
    assert_eq!(noisy.dropped, Some(DropReason::RateLimited));
    let quiet = bench
        .switch
        .miss(&vxlan(1, vni(3, 0), station(13), station(200)), now);
    assert_eq!(quiet.dropped, None);
}

#[test]
fn copies_for_hundreds_of_neighbors_use_several_lists() {
    let peers = 400u16;
    let names: Vec<PeerName> = (0..=peers)
        .map(|n| PeerName::from(Mac::new([2, 0xaa, 0, 0, (n >> 8) as u8, n as u8])))
        .collect();
    let own = names[0];
    let table = Table {
        own,
        own_id: ShortId::truncated(0),
        ids: names
            .iter()
            .enumerate()
            .map(|(n, name)| (*name, ShortId::truncated(n as u16)))
            .collect(),
        unicast: names[1..].iter().map(|name| (*name, *name)).collect(),
        broadcast: [(own, names[1..].to_vec())].into(),
    };
    let now = Instant::now();
    let mut switch = Switch::new(
        Config::default(),
        Arc::new(table),
        Arc::new(MacTable::new(8, 1)),
        now,
    );
    switch.port_added(VXLAN, PortRole::Vxlan, now);
    switch.port_added(C1, PortRole::Container, now);
    for name in &names[1..] {
        switch.set_path(*name, Some(fastdp(1, 1450)), now);
    }
    let verdict = switch.miss(&key(C1, station(1), Mac::BROADCAST), now);
    assert_eq!(verdict.install, None);
    let lists: Vec<_> = std::iter::once(&verdict.actions)
        .chain(&verdict.further)
        .collect();
    assert!(lists.len() > 1);
    let copies = lists
        .iter()
        .flat_map(|list| list.iter())
        .filter(|action| **action == A::Output(VXLAN))
        .count();
    assert_eq!(copies, usize::from(peers));
}

#[test]
fn silent_stations_expire_with_their_flows() {
    let mut bench = Bench::new();
    let to_it = key(C2, station(2), station(11));
    bench.miss(&to_it);
    bench.outputs();
    let later = bench.now + Duration::from_secs(601);
    let (due, _) = bench.switch.poll_timeout().unwrap();
    assert!(due < later);
    bench.switch.miss(&key(C2, station(2), Mac::BROADCAST), later);
    bench.switch.handle_timeout(later);
    assert_eq!(bench.actions_of(&to_it), None);
    let left: Vec<_> = bench.switch.stations().map(|(mac, ..)| mac).collect();
    assert_eq!(left, [station(2)]);
    assert_eq!(bench.shared.lookup(station(11)), None);
}

#[test]
fn flapping_station_has_limited_cost() {
    let mut bench = Bench::new();
    let flows: u16 = 16_000;
    for n in 0..flows {
        // With nested VLAN tags, both stations are known and each pair of tags is a separate flow.
        let vlans = Vlans::Two(Tag::dot1ad(n >> 8), Tag::dot1q(n & 0xff));
        let tagged = UpcallKey {
            vlans,
            ..key(C1, station(1), station(2))
        };
        let verdict = bench.switch.miss(&tagged, bench.now);
        assert!(verdict.install.is_some());
    }
    bench.outputs();

    let mut most = 0;
    let mut all = 0;
    for _move in 0..32 {
        for port in [C1, C2] {
            let verdict = bench
                .switch
                .miss(&key(port, station(2), Mac::BROADCAST), bench.now);
            assert_eq!(verdict.dropped, None, "a station moves at once");
            let commands = bench.commands().len();
            most = most.max(commands);
            all += commands;
        }
    }
    let moved_flows = usize::try_from(Config::default().moved_flow_burst).unwrap();
    assert!(most <= usize::from(flows) + 100, "{most} commands for one frame");
    assert!(all <= usize::from(flows) + moved_flows + 1000, "{all} commands");
    // The last location counts.
    let to_it = bench.miss(&key(C1, station(1), station(2)));
    assert_eq!(to_it.actions, [A::Output(C2)]);
}

/// Returns the key of the first frame from a peer behind neighbor 1 to the `n`-th group
fn to_group(peer: u16, n: u32) -> UpcallKey {
    let [_, a, b, c] = n.to_be_bytes();
    let group = Mac::new([1, 0, 0x5e, a, b, c]);
    vxlan(1, vni(peer, 0), station(10 + peer as u8), group)
}

#[test]
fn frames_to_new_groups_do_not_use_up_flows_of_others() {
    let mut bench = Bench::new();
    // Slightly above the limit, for longer than the idle time of flows
    for n in 0..70_000 {
        bench.now += Duration::from_millis(4);
        bench.switch.miss(&to_group(1, n), bench.now);
    }
    let config = Config::default();
    assert!(bench.switch.flow_count() <= config.max_flows / 4 + 100);
    let other = vxlan(1, vni(3, 0), station(13), station(1));
    assert!(bench.miss(&other).install.is_some());
    assert!(bench.miss(&to_group(3, 1)).install.is_some());

    // At full speed most are dropped early, except those with a flow.
    let before = bench.switch.counters().flows_refused;
    let now = bench.now + Duration::from_secs(60);
    let passed = (100_000..107_000).filter(|n| bench.switch.miss(&to_group(3, *n), now).dropped.is_none());
    let burst = usize::try_from(config.unknown_mac_burst).unwrap();
    assert_eq!(passed.count(), burst);
    assert_eq!(bench.switch.counters().flows_refused, before);
    assert_eq!(bench.switch.miss(&to_group(3, 1), now).dropped, None);
}

#[test]
fn full_table_has_room_for_small_owners() {
    let mut bench = Bench::with(Config {
        max_flows: 80,
        preinstall_limit: 0,
        ..Config::default()
    });
    bench.switch.settle(bench.now);
    bench.introduce();
    for n in 0..30 {
        for from in [C1, C2] {
            let own = if from == C1 { station(1) } else { station(2) };
            bench.miss(&key(from, own, to_group(1, n).dst));
        }
        for peer in [1, 3] {
            bench.miss(&to_group(peer, n));
        }
    }
    assert_eq!(bench.switch.flow_count(), 80);
    bench.outputs();

    let newcomer = key(HOST, station(50), Mac::BROADCAST);
    assert_eq!(bench.miss(&newcomer).install, Some(newcomer.flow_key()));
    assert_eq!(bench.switch.flow_count(), 80);
    let commands = bench.commands();
    assert!(matches!(commands[..], [Command::DeleteFlow(_)]), "{commands:?}");
}
