//! IPv6 in the stages: the verdicts of IPv4, and no way around them.

use std::net::Ipv6Addr;

use model::Ipv6Prefix;
use policy::discovery::{NEIGHBOR_ADVERTISEMENT, NEIGHBOR_SOLICITATION};
use policy::{ICMPV6, Twins};

use super::*;
use crate::Ipv6Guards;

const LINK_LOCAL: u128 = 0xfe80 << 112 | 7;
const ALL_NODES: u128 = 0xff02 << 112 | 1;
const OUTSIDE: u128 = 0x2001_0db8 << 96 | 1;
const GROUP: Mac = Mac::new([0x33, 0x33, 0, 0, 0, 1]);

fn prefix() -> Ipv6Prefix {
    "fd00:77::/96".parse().unwrap()
}

fn derived(n: u8) -> u128 {
    prefix().address(ip(n)).to_bits()
}

fn with_ipv6(mut guards: Guards) -> Guards {
    guards.ipv6 = Some(Ipv6Guards {
        twins: Arc::new(Twins::new(prefix(), [])),
        ports: guards.ports.clone(),
        checked_senders: None,
        more_senders: policy::TrieSet::default(),
        members: guards.members.clone(),
    });
    guards
}

/// Returns the frame of IPv6 that does what one of IPv4 or ARP does
fn translated(frame: &Frame) -> Option<Frame> {
    let mut frame = frame.clone();
    let payload = &mut frame.payload;
    let [source, destination] =
        payload
            .addresses
            .map(Ipv4Addr::from_bits)
            .map(|address| match address.is_multicast() {
                true => ALL_NODES,
                false => prefix().address(address).to_bits(),
            });
    payload.ipv6 = [source, destination, source];
    match payload.ethertype.replace(ETH_P_IPV6)? {
        ETH_P_IP if payload.protocol == 1 => payload.protocol = ICMPV6,
        ETH_P_IP => {}
        ETH_P_ARP if payload.arp_sender.is_none() => {
            payload.icmpv6_type = NEIGHBOR_SOLICITATION + payload.protocol % 2;
            payload.protocol = ICMPV6;
            payload.ct_state = OVS_CS_F_INVALID;
        }
        _ => return None,
    }
    Some(frame)
}

fn packet(from: u8, to: Mac, ipv6: [u128; 3], (protocol, icmpv6_type): (u8, u8)) -> Frame {
    let mut frame = Frame::new(station(from), to);
    frame.payload = Payload {
        ethertype: Some(ETH_P_IPV6),
        ipv6,
        protocol,
        icmpv6_type,
        ct_state: OVS_CS_F_NEW,
        ..Payload::default()
    };
    frame
}

/// Returns guards by which container 2 accepts only the stations 3 and 11
fn isolating() -> Guards {
    let allow = Allow {
        peers: Some(vec![set_of([ip(3), ip(11)].into())]),
        ports: None,
    };
    let ports = [
        (C1, guard(1, None, None)),
        (C2, guard(2, Some(vec![allow]), None)),
        (C3, guard(3, None, None)),
    ];
    with_ipv6(Guards {
        ports: ports.into(),
        ..Guards::default()
    })
}

impl Bench {
    fn dual_stack(returns_replies: bool, guards: Option<Guards>) -> Self {
        let mut bench = Self::settled(Config {
            has_ipv6: true,
            returns_replies,
            ..config()
        });
        bench.attach(C3, 3);
        bench.apply(Step::Guards(guards));
        bench.ovs.drain();
        bench
    }

    fn receivers(&mut self, input: usize, frame: &Frame) -> Vec<PortNo> {
        let mut frame = frame.clone();
        let (port, tunnel) = arrival(input, &mut frame);
        self.ovs.receive(port, tunnel, &frame, self.now).ports()
    }
}

#[test]
fn nothing_forged_leaves_its_port() {
    let mut bench = Bench::dual_stack(false, Some(isolating()));
    let [own, server, friend] = [1, 2, 3].map(derived);
    for (ipv6, kind) in [
        ([friend, server, 0], (17, 0)),
        ([LINK_LOCAL, server, 0], (17, 0)),
        ([OUTSIDE, server, 0], (17, 0)),
        ([friend, server, server], (ICMPV6, NEIGHBOR_SOLICITATION)),
        ([own, server, friend], (ICMPV6, NEIGHBOR_ADVERTISEMENT)),
        ([own, server, 0], (ICMPV6, NEIGHBOR_ADVERTISEMENT)),
        ([LINK_LOCAL, ALL_NODES, 0], (ICMPV6, 134)),
        ([LINK_LOCAL, server, 0], (ICMPV6, 137)),
        ([own, friend, 0], (59, 0)),
    ] {
        for to in [station(2), station(3), station(11), GROUP] {
            let frame = packet(1, to, ipv6, kind);
            assert_eq!(bench.receivers(0, &frame), [], "{frame:x?}");
        }
    }
    let on_link = |to| packet(1, station(to), [LINK_LOCAL, LINK_LOCAL + 1, 0], (17, 0));
    assert_eq!(bench.receivers(0, &on_link(2)), []);
    assert_eq!(bench.receivers(0, &on_link(3)), [C3]);

    assert_eq!(
        bench.receivers(0, &packet(1, station(2), [own, server, 0], (17, 0))),
        []
    );
    let denials = bench.ovs.switch.take_ipv6_denials();
    assert_eq!(
        [denials[0].from, denials[0].to],
        [own, server].map(Ipv6Addr::from_bits)
    );
}

#[test]
fn discovery_and_allowed_packets_need_no_weaved() {
    for (returns_replies, guards) in [(false, None), (true, None), (false, Some(isolating()))] {
        let mut bench = Bench::dual_stack(returns_replies, guards);
        bench.ovs.is_stopped = true;
        for (input, from) in [(2, 3), (4, 11)] {
            let [own, server] = [from, 2].map(derived);
            for frame in [
                packet(
                    from,
                    GROUP,
                    [own, ALL_NODES, server],
                    (ICMPV6, NEIGHBOR_SOLICITATION),
                ),
                packet(
                    from,
                    station(2),
                    [LINK_LOCAL, server, server],
                    (ICMPV6, NEIGHBOR_SOLICITATION),
                ),
                packet(
                    from,
                    station(2),
                    [own, LINK_LOCAL, own],
                    (ICMPV6, NEIGHBOR_ADVERTISEMENT),
                ),
                packet(from, station(2), [own, server, 0], (ICMPV6, 128)),
                packet(from, station(2), [own, server, 0], (17, 0)),
            ] {
                assert!(
                    bench.receivers(input, &frame).contains(&C2),
                    "{returns_replies} {frame:x?}"
                );
            }
        }
    }
}

#[test]
fn a_host_that_checks_no_sources_keeps_only_ipv4() {
    let mut bench = Bench::dual_stack(false, None);
    let mut ipv4 = Frame::new(station(11), station(2));
    ipv4.payload.addresses = [11, 2].map(|n| ip(n).to_bits());
    for (checked, expected) in [(11, &[C2][..]), (12, &[]), (11, &[C2])] {
        let mut guards = isolating();
        guards.ipv6.as_mut().unwrap().checked_senders = Some(Arc::new([station(checked)].into()));
        bench.apply(Step::Guards(Some(guards)));
        bench.ovs.check_flows(bench.now);
        assert_eq!(bench.receivers(4, &translated(&ipv4).unwrap()), expected);
        assert_eq!(bench.receivers(4, &ipv4), [C2]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(sim::size(4, 40)))]

    /// The odd packets have no expected result, but the simulated kernel refuses their flows if these overlap.
    #[test]
    fn both_versions_reach_the_same_ports(
        returns_replies: bool,
        first in option::weighted(0.9, guards()),
        steps in vec((step(), [0..6usize, 0..6, 0..6], select(&[17, 44, 58, 58, 58, 59]), 126..145u8), 40..100),
    ) {
        let mut bench = Bench::dual_stack(returns_replies, first.map(with_ipv6));
        for (step, addresses, protocol, icmpv6_type) in steps {
            let Step::Frame(input, frame) = step else {
                bench.apply(if let Step::Guards(guards) = step { Step::Guards(guards.map(with_ipv6)) } else { step });
                bench.ovs.check_flows(bench.now);
                continue;
            };
            let Some(mut ipv6) = translated(&frame) else { continue };
            bench.now += Duration::from_millis(100);
            let expected = bench.receivers(input, &frame);
            for _miss_then_flow in 0..2 {
                prop_assert_eq!(&bench.receivers(input, &ipv6), &expected, "{:x?} from {}", ipv6, input);
            }
            let [source, destination, _target] = ipv6.payload.ipv6;
            ipv6.payload.ipv6 = addresses.map(|at| [source, destination, 0, LINK_LOCAL, ALL_NODES, OUTSIDE][at]);
            ipv6.payload.protocol = protocol;
            ipv6.payload.icmpv6_type = icmpv6_type;
            ipv6.payload.ports = [0; 2];
            bench.receivers(input, &ipv6);
        }
        bench.ovs.check_flows(bench.now);
    }
}
