//! Dumps of the kernel's flows: expiry, repair, and the start on the flows of an earlier process.

use openvswitch_sys::uapi::ETH_P_IP;
use openvswitch_sys::{Check, Ufid};

use super::*;

fn foreign() -> DumpedFlow {
    DumpedFlow {
        ufid: Some(Ufid([7; 16])),
        pattern: None,
        key: None,
        actions: vec![],
        used_ago: None,
    }
}

#[test]
fn flows_on_demand_end_by_their_kind() {
    let mut bench = Bench::new();
    bench.now += Duration::from_secs(400);
    bench.ovs.audit(bench.now);
    let before = bench.ovs.kernel.flows.len();
    let tagged = UpcallKey {
        vlans: Vlans::One(Tag::dot1q(5)),
        ..key(C1, station(1), station(2))
    };
    let multicast = key(C1, station(1), Mac::new([1, 0, 0x5e, 0, 0, 1]));
    for key in [key(C1, station(1), station(99)), tagged, multicast] {
        bench.receive(&key);
    }
    for (seconds, left) in [(5, 3), (30, 2), (300, 1), (36_000, 1)] {
        bench.now += Duration::from_secs(seconds);
        bench.ovs.audit(bench.now);
        assert_eq!(bench.ovs.kernel.flows.len() - before, left, "after {seconds} s");
    }
}

#[test]
fn lost_and_changed_flows_are_repaired() {
    let mut bench = Bench::new();
    let whole = bench.ovs.kernel.table();
    bench.ovs.kernel.flows.clear();
    assert_eq!(
        bench.ovs.audit(bench.now - Duration::from_secs(1)),
        0,
        "the commands may be on their way"
    );
    bench.now += Duration::from_secs(2);
    bench.expect(&key(C1, station(1), station(2)), &[A::Output(C2)]);
    assert!(bench.ovs.switch.take_suspected_loss());
    bench
        .ovs
        .kernel
        .flows
        .values_mut()
        .for_each(|flow| flow.actions.clear());
    bench.now += Duration::from_secs(2);
    bench.ovs.audit(bench.now);
    assert_eq!(bench.ovs.kernel.table(), whole);
}

#[test]
fn foreign_flows_are_deleted_after_settling() {
    let mut bench = Bench::with(config());
    let now = bench.now;
    bench.ovs.switch.flow_seen(foreign(), now, now);
    assert_eq!(bench.ovs.drain(), 0);
    bench.ovs.switch.settle(now);
    assert_eq!(bench.ovs.drain(), 1);
    bench.ovs.switch.flow_seen(foreign(), now, now);
    assert_eq!(
        (bench.ovs.drain(), bench.ovs.switch.counters().flows_foreign),
        (1, 2)
    );
}

#[test]
fn a_restart_forwards_as_before_until_it_settles_without_the_peers() {
    let mut bench = Bench::new();
    bench.set_guards([(C2, guard(2, Some(vec![allow(80, [ip(11)])]), None))]);
    bench.restart();
    bench.ovs.is_stopped = true;
    assert_eq!(bench.send(11, &request(11, 2, 80)).ports(), [C2]);
    assert_eq!(bench.send(11, &request(11, 2, 81)).ports(), []);
    assert_eq!(bench.send(2, &reply(2, 11, 80)).ports(), [VXLAN]);
    assert_eq!(
        bench.send(1, &arp(1, Mac::BROADCAST)).ports(),
        [HOST, VXLAN, TAP, C2]
    );
    // The peers are not needed for a new container, nor for a new policy.
    bench.attach(PortNo(12), 3);
    assert_eq!(
        bench.send(11, &arp(11, Mac::BROADCAST)).ports(),
        [HOST, TAP, C1, C2, PortNo(12)]
    );
    bench.set_guards([(C2, guard(2, Some(vec![]), None))]);
    assert_eq!(bench.send(11, &request(11, 2, 80)).ports(), []);

    bench.ovs.switch.settle(bench.now);
    bench.ovs.check_flows(bench.now);
    assert!(!bench.has_flows_of(station(11)));
}

#[test]
fn adopted_flows_send_oversize_frames_to_this_process() {
    let mut bench = Bench::settled(Config {
        oversize_pid: Some(7),
        ..config()
    });
    bench
        .ovs
        .switch
        .set_path(name(1), Some(fastdp(1, 1300)), bench.now);
    bench.ovs.drain();
    bench.ovs.switch.config.oversize_pid = Some(8);
    bench.restart();
    let all = format!("{:?}", bench.ovs.kernel.table());
    assert!(all.contains("pid: 8") && !all.contains("pid: 7"), "{all}");
}

#[test]
fn a_port_that_changes_before_the_policies_are_known_leaves_no_flow_to_its_number() {
    let mut bench = Bench::new();
    bench.begin_restart();
    bench.ovs.switch.port_removed(C2, bench.now);
    bench.ovs.drain();
    assert!(
        !bench
            .ovs
            .kernel
            .flows
            .values()
            .any(|flow| flow.actions.contains(&A::Output(C2)))
    );
}

/// Returns the flows of release 0.3.0 for stations 1 and 11, with or without a policy
fn pair_flows(has_policy: bool) -> Vec<(FlowKey, Vec<A>)> {
    let directions = [
        (
            key(C1, station(1), station(11)),
            request(1, 11, 80),
            tunneled(1, vni(0, 1)),
        ),
        (
            vxlan(1, vni(1, 0), station(11), station(1)),
            reply(11, 1, 80),
            vec![A::Output(C1)],
        ),
    ];
    let mut flows = vec![(
        vxlan(1, vni(1, 0), Mac::ZERO, ECHO).flow_key(),
        tunneled(1, vni(1, 0)),
    )];
    for (key, frame, actions) in directions {
        let staged = |stage| FlowKey {
            stage,
            ..key.flow_key()
        };
        let checked = Check::Connection(openvswitch_sys::Tracked {
            addresses: frame.payload.addresses.map(Ipv4Addr::from_bits),
            protocol: 6,
            ports: Default::default(),
            state: frame.payload.ct_state,
            is_direct: frame.payload.ct_mark != 0,
            is_midstream: false,
        });
        flows.extend(match has_policy {
            false => vec![(key.flow_key(), actions)],
            true => vec![
                (
                    staged(KeyStage::First(ETH_P_IP)),
                    vec![A::Conntrack, A::Recirculate(Check::CONNECTION)],
                ),
                (staged(KeyStage::Checked(checked)), actions),
            ],
        });
    }
    flows
}

#[test]
fn an_upgrade_from_flows_of_pairs_loses_no_packet_at_any_command() {
    for has_policy in [false, true] {
        let mut bench = Bench::with(config());
        bench.ovs.kernel.flows.clear();
        for (key, actions) in pair_flows(has_policy) {
            bench.ovs.kernel.put_pair(key, actions, Some(bench.now));
        }
        bench.begin_restart();
        assert_eq!(bench.ovs.switch.flows().count(), pair_flows(has_policy).len());
        let guards = Guards {
            ports: [(C1, guard(1, Some(vec![]), None))].into(),
            ..Guards::default()
        };
        bench
            .ovs
            .switch
            .set_guards(has_policy.then_some(guards), bench.now);
        bench.ovs.switch.end_adoption(bench.now);
        bench.ovs.is_stopped = true;
        while let Some(SwitchOutput::Command(command)) = bench.ovs.switch.poll_output() {
            bench.ovs.kernel.carry_out(command);
            assert_eq!(bench.send(1, &request(1, 11, 80)).ports(), [VXLAN]);
            assert_eq!(bench.send(11, &reply(11, 1, 80)).ports(), [C1]);
            assert!(!has_policy || bench.send(11, &request(11, 1, 80)).out.is_empty());
        }
        assert!(bench.ovs.kernel.flows.values().all(|flow| flow.key.is_none()));
        bench.expect(&vxlan(1, vni(1, 0), Mac::ZERO, ECHO), &tunneled(1, vni(1, 0)));
    }
}
