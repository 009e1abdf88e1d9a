//! Changes of paths, topology, ports and stations.

use super::*;

#[test]
fn path_change_updates_its_flows_only() {
    let mut bench = Bench::new();
    let remote = key(C1, station(1), station(13));
    let sleeve = key(C1, station(1), station(12));
    let local = key(C1, station(1), station(2));
    for key in [&remote, &sleeve, &local] {
        bench.miss(key);
    }
    bench.outputs();
    let now = bench.now;

    bench.switch.set_path(name(1), Some(fastdp(1, 1450)), now);
    assert_eq!(bench.commands(), [], "same path again");

    bench.switch.set_path(name(1), Some(Path::Sleeve), now);
    let commands = bench.commands();
    assert!(commands.contains(&Command::PutFlow(
        remote.flow_key(),
        vec![A::PushVlan(one(3)), A::Output(TAP)]
    )));
    for command in &commands {
        let Command::PutFlow(key, _) = command else {
            panic!("nothing to delete: {command:?}");
        };
        let behind_it = [station(11), station(13)].contains(&key.dst);
        assert!(behind_it || key.dst.is_group(), "{key}");
    }

    bench.switch.set_path(name(1), None, now);
    assert!(
        bench
            .commands()
            .contains(&Command::PutFlow(remote.flow_key(), vec![])),
        "path is dead at once"
    );
    assert_eq!(bench.miss(&remote).dropped, Some(DropReason::NoPath));
    let flood = bench.miss(&key(C1, station(1), station(99)));
    assert!(!flood.actions.contains(&A::Output(VXLAN)), "{flood:?}");

    bench.switch.set_path(name(1), Some(fastdp(1, 1450)), now);
    assert_eq!(bench.actions_of(&remote), Some(tunneled(1, vni(0, 3))));
}

#[test]
fn topology_change_updates_affected_flows() {
    let mut bench = Bench::new();
    let behind = key(C1, station(1), station(13));
    let near = key(C1, station(1), station(11));
    bench.miss(&behind);
    bench.miss(&near);
    bench.outputs();
    let now = bench.now;

    let mut routes = graph();
    routes.part(1, 3);
    routes.join(2, 3);
    bench.switch.set_routes(Arc::new(routes.routes(0)), now);
    let commands = bench.commands();
    assert!(commands.contains(&Command::PutFlow(
        behind.flow_key(),
        vec![A::PushVlan(one(3)), A::Output(TAP)]
    )));
    assert!(
        !commands
            .iter()
            .any(|command| matches!(command, Command::PutFlow(key, _) if *key == near.flow_key()))
    );

    // Peer 3 leaves: its stations become unknown, and their flows are deleted.
    routes.part(2, 3);
    bench.switch.set_routes(Arc::new(routes.routes(0)), now);
    assert!(
        bench
            .commands()
            .contains(&Command::DeleteFlow(behind.flow_key().ufid()))
    );
    assert_eq!(bench.shared.lookup(station(13)), None);
}

#[test]
fn stations_follow_new_short_id_of_peer() {
    let mut bench = Bench::new();
    let remote = key(C1, station(1), station(11));
    bench.miss(&remote);
    let mut table = graph();
    table.ids.insert(1, ShortId::truncated(0x777));
    bench.switch.set_routes(Arc::new(table.routes(0)), bench.now);
    let renamed = Vni::new(id(0), ShortId::truncated(0x777));
    assert_eq!(bench.actions_of(&remote), Some(tunneled(1, renamed)));
    let station = bench.shared.lookup(station(11));
    assert_eq!(station, Some(Station::Peer(ShortId::truncated(0x777))));
}

#[test]
fn new_own_short_id_updates_sent_frames() {
    let mut bench = Bench::new();
    let remote = key(C1, station(1), station(11));
    bench.miss(&remote);
    let mut table = graph();
    table.ids.insert(0, ShortId::truncated(0x700));
    bench.switch.set_routes(Arc::new(table.routes(0)), bench.now);
    let renamed = Vni::new(ShortId::truncated(0x700), id(1));
    assert_eq!(bench.actions_of(&remote), Some(tunneled(1, renamed)));
}

#[test]
fn flows_follow_moved_station() {
    let mut bench = Bench::new();
    let from_it = key(C1, station(1), station(11));
    let to_it = key(C2, station(2), station(1));
    bench.miss(&from_it);
    bench.miss(&to_it);
    bench.outputs();

    // The station sends from the host of peer 1.
    let there = vxlan(1, vni(1, 0), station(1), Mac::BROADCAST);
    bench.miss(&there);
    let outputs = bench.outputs();
    assert!(outputs.contains(&SwitchOutput::Event(Event::MacMoved {
        mac: station(1),
        from: Place::Port(C1),
        to: Place::Peer(id(1)),
    })));
    assert!(outputs.contains(&SwitchOutput::Command(Command::DeleteFlow(
        from_it.flow_key().ufid()
    ))));
    assert_eq!(bench.actions_of(&to_it), Some(tunneled(1, vni(0, 1))));

    // It returns: its first frame from C1 causes a miss, since its flow was deleted.
    assert_eq!(bench.actions_of(&from_it), None);
    assert_eq!(bench.miss(&from_it).install, Some(from_it.flow_key()));
    assert_eq!(bench.actions_of(&to_it), Some(vec![A::Output(C1)]));
    assert_eq!(
        bench.actions_of(&there),
        None,
        "the next frame from there causes a miss"
    );

    // Moves between ports, and between peers
    bench.miss(&key(C2, station(1), Mac::BROADCAST));
    assert_eq!(
        bench.actions_of(&to_it),
        Some(vec![]),
        "it is on the port of the sender"
    );
    bench.miss(&tap(Vlans::One(one(4)), station(1), Mac::BROADCAST));
    assert_eq!(
        bench.actions_of(&to_it),
        Some(vec![A::PushVlan(one(4)), A::Output(TAP)])
    );
    assert_eq!(bench.switch.counters().macs_moved, 4);
}

#[test]
fn port_changes_update_floods_and_stations() {
    let mut bench = Bench::new();
    let flood = key(C1, station(1), Mac::BROADCAST);
    let to_c2 = key(C1, station(1), station(2));
    bench.miss(&to_c2);
    bench.outputs();
    let now = bench.now;

    let c3 = PortNo(12);
    bench.switch.port_added(c3, PortRole::Container, now);
    assert!(bench.actions_of(&flood).unwrap().contains(&A::Output(c3)));
    let puts = bench.commands();
    assert!(
        puts.iter()
            .all(|command| matches!(command, Command::PutFlow(key, _) if key.dst.is_group()))
    );
    bench.switch.port_added(c3, PortRole::Container, now);
    assert_eq!(bench.commands(), [], "no change");

    bench.switch.port_removed(C2, now);
    assert!(!bench.actions_of(&flood).unwrap().contains(&A::Output(C2)));
    assert_eq!(bench.actions_of(&to_c2), None);
    assert!(bench.switch.flows().all(|(key, _)| key.in_port != C2));
    assert_eq!(bench.shared.lookup(station(2)), None);

    bench.switch.port_removed(VXLAN, now);
    assert!(!bench.actions_of(&flood).unwrap().contains(&A::Output(VXLAN)));
    bench.switch.port_removed(TAP, now);
    assert!(!bench.actions_of(&flood).unwrap().contains(&A::Output(TAP)));
    bench.switch.port_added(VXLAN, PortRole::Vxlan, now);
    assert!(bench.actions_of(&flood).unwrap().contains(&A::Output(VXLAN)));
}
