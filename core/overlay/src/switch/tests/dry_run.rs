use path::vlan::PeerTags;

use super::*;

#[test]
fn predicts_the_verdict_for_each_input_and_changes_nothing() {
    let relayed = PeerTags::Two {
        destination: id(3),
        source: id(4),
    };
    let src = station(77);
    for dst in [1, 2, 11, 12, 13, 14, 99].map(station) {
        for (input, upcall) in [
            (DryRunInput::Port(C1), key(C1, src, dst)),
            (
                DryRunInput::Tunnel(name(1), vni(3, 0)),
                vxlan(1, vni(3, 0), src, dst),
            ),
            (
                DryRunInput::Tunnel(name(1), vni(1, 4)),
                vxlan(1, vni(1, 4), src, dst),
            ),
            (
                DryRunInput::Tunnel(name(1), vni(5, 0)),
                vxlan(1, vni(5, 0), src, dst),
            ),
            (
                DryRunInput::Tap(Some(PeerTags::One(id(2)))),
                tap(Vlans::One(one(2)), src, dst),
            ),
            (
                DryRunInput::Tap(Some(relayed)),
                tap(Vlans::Two(outer(3), one(4)), src, dst),
            ),
        ] {
            let mut bench = Bench::new();
            let run = bench.ovs.switch.dry_run(input, src, dst).unwrap();
            assert_eq!(bench.ovs.shared.lookup(src), None);
            assert_eq!(
                bench.expect(&upcall, &run.decision.actions).dropped,
                run.decision.reason
            );
        }
    }
}

#[test]
fn names_the_recipient_of_each_copy() {
    let bench = Bench::new();
    let copies = |to| {
        let run = bench
            .ovs
            .switch
            .dry_run(DryRunInput::Port(C1), station(1), station(to))
            .unwrap();
        (run.is_flooded, run.ports, run.tunnels, run.tap)
    };
    assert_eq!(copies(2), (false, vec![C2], vec![], vec![]));
    assert_eq!(copies(13), (false, vec![], vec![(name(1), vni(0, 3))], vec![]));
    assert_eq!(copies(14), (false, vec![], vec![], vec![PeerTags::One(id(4))]));
    assert_eq!(
        copies(99),
        (
            true,
            vec![HOST, C2],
            vec![(name(1), vni(0, 1))],
            vec![PeerTags::One(id(2))]
        )
    );
}

#[test]
fn refuses_vxlan_of_a_neighbor_without_a_proved_address() {
    let input = DryRunInput::Tunnel(name(2), vni(2, 0));
    let run = Bench::new().ovs.switch.dry_run(input, station(12), station(1));
    assert_eq!(run, Err(DropReason::UnprovedAddress));
}

#[test]
fn names_the_flows_of_each_stage_outside_of_the_rules() {
    let mut bench = Bench::new();
    bench.set_guards([(C1, guard(1, Some(vec![]), None))]);
    let run = bench
        .ovs
        .switch
        .dry_run(DryRunInput::Port(C1), station(1), station(11));
    let stages = run.unwrap().flows.into_iter().map(|(ufid, actions)| {
        let flow = &bench.ovs.kernel.flows[&ufid];
        assert_eq!(flow.actions, actions);
        Stage::of(&flow.pattern).unwrap().to_string()
    });
    assert!(stages.eq([
        "source",
        "destination:from-isolated",
        "destination:from-open",
        "finish",
        "destination"
    ]));
}
