use std::collections::BTreeSet;

use model::MacBlock;
use openvswitch_sys::uapi::ETH_P_IPV6;
use proptest::prelude::*;

use super::*;
use crate::steering::{HostDirectory, OwnedSpan, PortDirectory, SOLICITED_NODES};

const PREFIX: u128 = 0xfd00 << 112;

fn steering_bench(returns_replies: bool) -> Bench {
    let mut bench = Bench::settled(Config {
        steers: true,
        has_ipv6: true,
        returns_replies,
        ..config()
    });
    bench.ovs.switch.begin_adoption();
    bench.ovs.switch.end_adoption(bench.now);
    bench
}

fn group(number: u8) -> Mac {
    Mac::new([1, 0, 0x5e, 1, 0, number])
}

/// C2 holds one address and has joined one group, and peer 1 owns some addresses
fn direct(bench: &mut Bench, held: u8, [first, last]: [u8; 2]) {
    let mut ports = PortDirectory {
        holders: [(ip(held), (C2, station(2)))].into(),
        prefix: Some("fd00::/96".parse().unwrap()),
        ..PortDirectory::default()
    };
    ports.listeners.add(HOST, Some(&BTreeSet::new()));
    ports.listeners.add(C2, Some(&[group(held)].into()));
    let mut hosts = HostDirectory {
        owners: vec![OwnedSpan {
            first: ip(first),
            last: ip(last),
            host: name(1),
        }],
        ..HostDirectory::default()
    };
    for peer in 1..=4 {
        hosts.listeners.add(name(peer), Some(&BTreeSet::new()));
    }
    bench.ovs.switch.set_port_directory(ports, bench.now);
    bench.ovs.switch.set_host_directory(Arc::new(hosts), bench.now);
    bench.ovs.check_flows(bench.now);
}

fn requests(from: u8, target: u8) -> [Frame; 2] {
    let mut request = arp(from, Mac::BROADCAST);
    request.payload.addresses[1] = ip(target).to_bits();
    let derived = |number| PREFIX | u128::from(ip(number).to_bits());
    let mut solicitation = Frame::new(station(from), Mac::new([0x33, 0x33, 0xff, 0, 0, target]));
    solicitation.payload = Payload {
        ethertype: Some(ETH_P_IPV6),
        ipv6: [
            derived(from),
            SOLICITED_NODES | u128::from(target),
            derived(target),
        ],
        protocol: 58,
        icmpv6_type: 135,
        ..Payload::default()
    };
    [request, solicitation]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn flows_follow_any_changes_of_the_directories(returns_replies: bool, changes: [(u8, [u8; 2], u8); 3]) {
        let mut bench = steering_bench(returns_replies);
        for (held, mut span, any) in changes {
            span.sort_unstable();
            direct(&mut bench, held, span);
            for target in [held, held ^ 1, span[0], span[0].wrapping_sub(1), span[1], span[1].wrapping_add(1), any] {
                let expected = match (target == held, (span[0]..=span[1]).contains(&target)) {
                    (true, _) => vec![C2],
                    (false, true) => vec![VXLAN],
                    (false, false) => vec![HOST, VXLAN, TAP, C2],
                };
                for request in requests(1, target) {
                    let run = bench.send(1, &request);
                    prop_assert_eq!((run.ports(), run.misses), (expected.clone(), 0));
                }
                let multicast = bench.send(1, &Frame::new(station(1), group(target)));
                prop_assert_eq!(multicast.ports(), Vec::from_iter((target == held).then_some(C2)));
            }
        }
    }
}

#[test]
fn owner_floods_a_request_for_an_address_that_it_lacks_to_any_number_of_ports() {
    let mut bench = steering_bench(false);
    // More groups of ports than the kernel can queue
    for group in 1..=12 {
        bench
            .ovs
            .switch
            .port_added(PortNo(32 * group), PortRole::Container, bench.now);
    }
    direct(&mut bench, 2, [10, 20]);
    bench.ovs.is_stopped = true;
    let dst = MacBlock::of(name(0)).steering_address();
    for (target, copies) in [(2, 1), (3, 17)] {
        for request in requests(11, target) {
            assert_eq!(bench.send(11, &Frame { dst, ..request }).ports().len(), copies);
        }
    }
}

#[test]
fn stations_of_a_block_share_their_flows_until_one_moves() {
    let mut bench = steering_bench(false);
    let [first, second] = [1, 2].map(|number| MacBlock::of(name(1)).address(number));
    let arrives = |src| vxlan(1, vni(1, 0), src, station(1));
    let leaves = |dst| key(C1, station(1), dst);
    assert!(bench.has_flows_for(&arrives(first)) && bench.has_flows_for(&leaves(second)));
    assert!(!bench.has_flows_of(first));

    bench.receive(&key(C2, first, station(1)));
    bench.receive(&arrives(second));
    bench.ovs.check_flows(bench.now);
    assert_eq!(bench.receive(&leaves(first)).ports(), [C2]);
    assert_eq!(bench.receive(&leaves(second)).ports(), [VXLAN]);

    bench.receive(&arrives(first));
    bench.ovs.check_flows(bench.now);
    assert!(!bench.has_flows_of(first) && !bench.has_flows_of(second));
    bench.restart();
    assert!(bench.has_flows_for(&arrives(first)) && bench.has_flows_for(&leaves(second)));
}

#[test]
fn stopped_switch_floods_multicast() {
    let mut bench = steering_bench(false);
    direct(&mut bench, 2, [10, 20]);
    let multicast = Frame::new(station(1), group(9));
    assert_eq!(bench.send(1, &multicast).ports(), []);
    bench.ovs.switch.flood_all_groups(bench.now);
    bench.ovs.drain();
    bench.ovs.is_stopped = true;
    assert_eq!(bench.send(1, &multicast).ports(), [HOST, VXLAN, TAP, C2]);
}

#[test]
fn killed_switch_serves_joined_and_link_local_groups_that_had_no_frame_yet() {
    for later_join in [None, Some(3)] {
        let mut bench = steering_bench(false);
        direct(&mut bench, 2, [10, 20]);
        bench.send(1, &Frame::new(station(1), group(9)));
        let joined = later_join.unwrap_or(2);
        direct(&mut bench, joined, [10, 20]);
        bench.ovs.is_stopped = true;
        let mut ports_of = |group| bench.send(1, &Frame::new(station(1), group)).ports();
        assert_eq!(ports_of(group(joined)), [C2]);
        assert_eq!(
            ports_of(Mac::new([1, 0, 0x5e, 0, 0, 251])),
            [HOST, VXLAN, TAP, C2]
        );
    }
}
