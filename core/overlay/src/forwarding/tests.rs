use super::*;
use crate::sim::net::{Graph, name};

/// Host 0 with neighbors 1 (fastdp) and 2 (sleeve) and 5 (no path); 3 is behind 1, 4 behind 2
fn forwarding(mode: Mode) -> Forwarding<usize> {
    let graph = Graph::new(6, &[(0, 1), (0, 2), (0, 5), (1, 3), (2, 4)]);
    let neighbor = |n, path| (name(n), Neighbor { session: n, path });
    let neighbors = [
        neighbor(5, None),
        neighbor(2, Some(PathKind::Sleeve)),
        neighbor(1, Some(PathKind::Fastdp)),
    ];
    Forwarding::new(mode, Arc::new(graph.routes(0)), neighbors)
}

fn id(n: u16) -> ShortId {
    ShortId::truncated(n + 1)
}

fn vni(source: u16, destination: u16) -> Vni {
    Vni::new(id(source), id(destination))
}

fn station(n: u8) -> Mac {
    Mac::new([2, 0, 0, 0, 0, n])
}

/// Station 1 is local, station 1`n` at peer `n`, station 50 at an unknown peer
fn macs() -> MacTable {
    let table = MacTable::new(64, 1);
    table.learn(station(1), Station::Local, 1);
    for n in 1..6 {
        table.learn(station(10 + n as u8), Station::Peer(id(n)), 1);
    }
    table.learn(station(50), Station::Peer(id(50)), 1);
    table
}

type Sent = Vec<(usize, Vni)>;

#[test]
fn forwards_tagged_frames_to_session_of_next_hop() {
    let forwarding = forwarding(Mode::Tagged);
    let two = |destination, source| PeerTags::Two {
        destination: id(destination),
        source: id(source),
    };
    let table: [(PeerTags, Result<Sent, DropReason>); 6] = [
        (PeerTags::One(id(2)), Ok(vec![(2, vni(0, 2))])),
        (PeerTags::One(id(4)), Ok(vec![(2, vni(0, 4))])),
        // Too long for fastdp: the datapath chose the sleeve.
        (PeerTags::One(id(3)), Ok(vec![(1, vni(0, 3))])),
        (two(4, 3), Ok(vec![(2, vni(3, 4))])),
        (PeerTags::One(id(60)), Err(DropReason::UnknownDestination)),
        (PeerTags::One(id(0)), Err(DropReason::NoRoute)),
    ];
    for (tags, expected) in table {
        let mut sent = vec![];
        let outcome = forwarding.egress_tagged(tags, |vni, to| sent.push((*to, vni)));
        assert_eq!(outcome.map(|()| sent), expected, "{tags:?}");
    }
}

#[test]
fn forwards_frames_of_bridge_to_known_station_or_floods() {
    let forwarding = forwarding(Mode::Bridge);
    // The bridge has sent the frame to the neighbor with fastdp.
    let flood = || Ok(vec![(2, vni(0, 2)), (5, vni(0, 5))]);
    struct Case {
        name: &'static str,
        src: Mac,
        dst: Mac,
        expected: Result<Sent, DropReason>,
    }
    let cases = [
        Case {
            name: "known",
            src: station(7),
            dst: station(12),
            expected: Ok(vec![(2, vni(0, 2))]),
        },
        Case {
            name: "known, further away",
            src: station(7),
            dst: station(14),
            expected: Ok(vec![(2, vni(0, 4))]),
        },
        Case {
            name: "local",
            src: station(7),
            dst: station(1),
            expected: Err(DropReason::SamePort),
        },
        Case {
            name: "unknown",
            src: station(7),
            dst: station(99),
            expected: flood(),
        },
        Case {
            name: "at a peer that left",
            src: station(7),
            dst: station(50),
            expected: flood(),
        },
        Case {
            name: "broadcast",
            src: station(7),
            dst: Mac::BROADCAST,
            expected: flood(),
        },
        Case {
            name: "spanning tree",
            src: station(7),
            dst: Mac::new([1, 0x80, 0xc2, 0, 0, 0]),
            expected: Err(DropReason::LinkLocal),
        },
        Case {
            name: "from zero",
            src: Mac::ZERO,
            dst: station(12),
            expected: Err(DropReason::BadSource),
        },
        Case {
            name: "to zero",
            src: station(7),
            dst: Mac::ZERO,
            expected: Err(DropReason::BadDestination),
        },
    ];
    for Case {
        name,
        src,
        dst,
        expected,
    } in cases
    {
        let macs = macs();
        let mut sent = vec![];
        let outcome = forwarding.egress_bridge(&macs, src, dst, 1, |vni, to| sent.push((*to, vni)));
        let learned = macs.lookup(src);
        let refused = matches!(outcome, Err(reason) if reason != DropReason::SamePort);
        assert_eq!(learned, (!refused).then_some(Station::Local), "{name}");
        assert_eq!(outcome.map(|()| sent), expected, "{name}");
    }
}

#[test]
fn delivers_relays_and_floods_received_frames() {
    use Inject::{No, Plain, Tagged};
    let one = |n| Tagged(PeerTags::One(id(n)));
    let two = |destination, source| {
        Tagged(PeerTags::Two {
            destination: id(destination),
            source: id(source),
        })
    };
    let broadcast = Mac::BROADCAST;
    let unknown = station(99);
    type Expected = Result<(Inject, Sent), DropReason>;
    struct Case {
        name: &'static str,
        from: usize,
        vni: Vni,
        dst: Mac,
        /// With Open vSwitch
        tagged: Expected,
        /// With a Linux bridge
        bridge: Expected,
    }
    let cases = [
        Case {
            name: "for a station here",
            from: 2,
            vni: vni(2, 0),
            dst: station(1),
            tagged: Ok((one(2), vec![])),
            bridge: Ok((Plain, vec![])),
        },
        Case {
            name: "broadcast: the datapath serves neighbors with fastdp",
            from: 2,
            vni: vni(2, 0),
            dst: broadcast,
            tagged: Ok((one(2), vec![])),
            bridge: Ok((Plain, vec![(1, vni(2, 1)), (5, vni(2, 5))])),
        },
        Case {
            name: "broadcast from the other side",
            from: 1,
            vni: vni(3, 0),
            dst: broadcast,
            tagged: Ok((one(3), vec![(2, vni(3, 2))])),
            bridge: Ok((Plain, vec![(2, vni(3, 2)), (5, vni(3, 5))])),
        },
        Case {
            name: "unknown",
            from: 1,
            vni: vni(1, 0),
            dst: unknown,
            tagged: Ok((one(1), vec![(2, vni(1, 2))])),
            bridge: Ok((Plain, vec![(2, vni(1, 2)), (5, vni(1, 5))])),
        },
        Case {
            name: "station at another peer: flooded, not forwarded",
            from: 1,
            vni: vni(1, 0),
            dst: station(14),
            tagged: Ok((one(1), vec![(2, vni(1, 2))])),
            bridge: Ok((Plain, vec![(2, vni(1, 2)), (5, vni(1, 5))])),
        },
        Case {
            name: "no copy returns to the sender",
            from: 2,
            vni: vni(4, 0),
            dst: broadcast,
            tagged: Ok((one(4), vec![])),
            bridge: Ok((Plain, vec![(1, vni(4, 1)), (5, vni(4, 5))])),
        },
        Case {
            name: "for a neighbor that sends directly",
            from: 2,
            vni: vni(1, 0),
            dst: broadcast,
            tagged: Err(DropReason::WrongRelay),
            bridge: Err(DropReason::WrongRelay),
        },
        Case {
            name: "relayed by the sleeve",
            from: 1,
            vni: vni(3, 4),
            dst: unknown,
            tagged: Ok((No, vec![(2, vni(3, 4))])),
            bridge: Ok((No, vec![(2, vni(3, 4))])),
        },
        Case {
            name: "relayed to fastdp",
            from: 2,
            vni: vni(4, 3),
            dst: unknown,
            tagged: Ok((two(3, 4), vec![])),
            bridge: Ok((No, vec![(1, vni(4, 3))])),
        },
        Case {
            name: "relayed back",
            from: 2,
            vni: vni(3, 4),
            dst: unknown,
            tagged: Err(DropReason::Hairpin),
            bridge: Err(DropReason::Hairpin),
        },
        Case {
            name: "relayed to its source",
            from: 1,
            vni: vni(3, 3),
            dst: unknown,
            tagged: Err(DropReason::Hairpin),
            bridge: Err(DropReason::Hairpin),
        },
        Case {
            name: "from this host",
            from: 1,
            vni: vni(0, 0),
            dst: broadcast,
            tagged: Err(DropReason::OwnSource),
            bridge: Err(DropReason::OwnSource),
        },
        Case {
            name: "from an unknown peer",
            from: 1,
            vni: vni(60, 0),
            dst: broadcast,
            tagged: Err(DropReason::UnknownSource),
            bridge: Err(DropReason::UnknownSource),
        },
        Case {
            name: "to an unknown peer",
            from: 1,
            vni: vni(1, 60),
            dst: broadcast,
            tagged: Err(DropReason::UnknownDestination),
            bridge: Err(DropReason::UnknownDestination),
        },
    ];
    for case in cases {
        let Case {
            name: what,
            from,
            vni,
            dst,
            tagged,
            bridge,
        } = case;
        for (mode, expected) in [(Mode::Tagged, tagged), (Mode::Bridge, bridge)] {
            let macs = macs();
            let mut sent = vec![];
            let src = station(77);
            let forward = |vni, to: &usize| sent.push((*to, vni));
            let outcome = forwarding(mode).ingress(&macs, vni, name(from), src, dst, 1, forward);
            assert_eq!(outcome.map(|inject| (inject, sent)), expected, "{what}, {mode:?}");
            let learns = mode == Mode::Bridge && outcome == Ok(Plain);
            assert_eq!(
                macs.lookup(src),
                learns.then(|| Station::Peer(vni.source())),
                "{what}, {mode:?}"
            );
        }
    }
}

#[test]
fn refuses_received_frames_that_bridges_do_not_forward() {
    let forwarding = forwarding(Mode::Bridge);
    let macs = macs();
    let refused = |src, dst| forwarding.ingress(&macs, vni(2, 0), name(2), src, dst, 1, |_, _| {});
    assert_eq!(refused(Mac::ZERO, station(1)), Err(DropReason::BadSource));
    assert_eq!(refused(Mac::BROADCAST, station(1)), Err(DropReason::BadSource));
    assert_eq!(refused(station(7), Mac::ZERO), Err(DropReason::BadDestination));
    let spanning_tree = Mac::new([1, 0x80, 0xc2, 0, 0, 0]);
    assert_eq!(refused(station(7), spanning_tree), Err(DropReason::LinkLocal));
}

#[test]
fn can_be_shared_between_threads() {
    fn shared<T: Send + Sync + Clone>(_: &T) {}
    shared(&forwarding(Mode::Tagged));
}

#[test]
fn a_bridge_floods_to_the_sleeve_only_for_neighbors_without_fastdp() {
    let of = |paths: &[Option<PathKind>]| {
        let graph = Graph::new(3, &[(0, 1), (0, 2)]);
        let neighbor = |(session, path): (usize, &Option<PathKind>)| {
            let path = *path;
            (name(session), Neighbor { session, path })
        };
        let neighbors = (1..).zip(paths).map(neighbor);
        Forwarding::new(Mode::Bridge, Arc::new(graph.routes(0)), neighbors).needs_floods()
    };
    let [fastdp, sleeve] = [PathKind::Fastdp, PathKind::Sleeve].map(Some);
    assert!(!of(&[]));
    assert!(!of(&[fastdp, fastdp]));
    assert!(of(&[fastdp, sleeve]));
    assert!(of(&[None]), "a new neighbor has no path yet");
}

#[test]
fn floods_to_a_neighbor_until_its_port_does() {
    let flooded = Arc::new(FloodedTunnels::default());
    let forwarding = forwarding(Mode::Bridge).beside(Arc::clone(&flooded));
    let receivers = || {
        let mut sent = vec![];
        let unknown = station(99);
        let outcome = forwarding.egress_bridge(&macs(), station(1), unknown, 1, |_vni, to| sent.push(*to));
        outcome.map(|()| sent)
    };
    assert_eq!(
        receivers(),
        Ok(vec![1, 2, 5]),
        "fastdp is chosen for 1, and not in force"
    );
    flooded.set([id(1), id(2)]);
    assert_eq!(
        receivers(),
        Ok(vec![5]),
        "the sleeve is chosen for 2, and not in force"
    );
}
