//! Changes of paths, topology, stations and ports.

use super::*;

#[test]
fn path_change_updates_only_the_flows_of_its_stations_and_the_tree() {
    let mut bench = Bench::new();
    bench
        .ovs
        .switch
        .set_path(name(1), Some(fastdp(7, 1450)), bench.now);
    // Stations 11 and 13, the own tree, and that of peer 2 and of peer 4
    assert_eq!(bench.ovs.drain(), 5);
    bench.expect(&key(C1, station(1), station(11)), &tunneled(7, vni(0, 1)));
    bench.ovs.switch.set_path(name(1), None, bench.now);
    bench.expect(&key(C1, station(1), station(13)), &[]);
}

#[test]
fn stations_follow_new_short_id_of_peer_and_leave_with_it() {
    let mut bench = Bench::new();
    let mut graph = graph();
    graph.ids.insert(1, id(50));
    bench.ovs.switch.set_routes(Arc::new(graph.routes(0)), bench.now);
    bench.expect(&key(C1, station(1), station(11)), &tunneled(1, vni(0, 50)));
    assert_eq!(bench.ovs.shared.lookup(station(11)), Some(Station::Peer(id(50))));
    graph.part(0, 1);
    bench.ovs.switch.set_routes(Arc::new(graph.routes(0)), bench.now);
    bench.ovs.check_flows(bench.now);
    assert_eq!(bench.ovs.shared.lookup(station(11)), None);
    assert!(!bench.has_flows_of(station(11)));
}

#[test]
fn an_endpoint_follows_its_frames_and_returns_when_they_end() {
    let mut bench = Bench::new();
    bench.receive(&key(C1, station(2), Mac::BROADCAST));
    bench.expect(&key(HOST, station(4), station(2)), &[A::Output(C1)]);
    bench.ovs.switch.port_removed(C1, bench.now);
    bench.expect(&key(HOST, station(4), station(2)), &[A::Output(C2)]);
    assert!(!bench.has_flows_of(station(1)));
}

#[test]
fn an_endpoint_with_a_new_address_loses_the_flows_of_its_old_one() {
    let mut bench = Bench::new();
    bench.ovs.switch.set_endpoint(C1, station(7), bench.now);
    bench.ovs.check_flows(bench.now);
    assert!(bench.has_flows_of(station(7)) && !bench.has_flows_of(station(1)));
}

#[test]
fn no_frame_returns_to_a_bridge_in_a_container() {
    let mut bench = Bench::new();
    for machine in [7, 8] {
        bench.receive(&key(C1, station(machine), Mac::BROADCAST));
    }
    for sender in [1, 8] {
        bench.expect(&key(C1, station(sender), station(7)), &[]);
    }
    bench.expect(&key(C2, station(2), station(7)), &[A::Output(C1)]);
}

#[test]
fn the_cost_of_a_new_port_grows_neither_with_remote_stations_nor_with_all_ports() {
    let mut bench = Bench::new();
    bench.ovs.kernel.is_trusting = true;
    for n in 0..1000u16 {
        let [high, low] = n.to_be_bytes();
        bench.receive(&vxlan(
            1,
            vni(1, 0),
            Mac::new([2, 7, 0, 0, high, low]),
            Mac::BROADCAST,
        ));
    }
    for n in 20..200 {
        bench.attach(PortNo(n.into()), n);
    }
    bench
        .ovs
        .switch
        .port_added(PortNo(200), PortRole::Container, bench.now);
    let commands = bench.ovs.drain();
    assert!(commands < 20, "{commands} commands");
    let run = bench.receive(&vxlan(1, vni(1, 0), station(11), Mac::BROADCAST));
    // The host, 183 containers, and the neighbor with the sleeve
    assert_eq!((run.out.len(), run.misses), (185, 0));
}
