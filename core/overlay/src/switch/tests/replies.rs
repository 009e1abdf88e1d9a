//! Replies that return through the host.

use openvswitch_sys::Stage;
use openvswitch_sys::uapi::{ETH_P_ARP, ETH_P_IP};

use super::*;

const OWN: Mac = Mac::new([2, 0, 0, 0, 0, 99]);

fn unsettled() -> Bench {
    let mut bench = Bench::with(Config {
        mtu: 1450,
        returns_replies: true,
        ..Config::default()
    });
    bench.switch.set_host_mac(OWN, bench.now);
    bench
}

fn node() -> Bench {
    let mut bench = unsettled();
    bench.switch.settle(bench.now);
    bench.introduce();
    bench
}

fn installed(bench: &Bench, key: &FlowKey) -> Option<Vec<A>> {
    bench
        .switch
        .flows()
        .find_map(|(it, actions)| (it == key).then(|| actions.to_vec()))
}

fn staged(key: &UpcallKey, ethertype: u16) -> FlowKey {
    FlowKey {
        stage: Stage::First(ethertype),
        ..key.flow_key()
    }
}

#[test]
fn only_ipv4_for_a_container_asks_conntrack_unless_the_host_sends_it() {
    let mut bench = node();
    let asks = [A::Conntrack, A::Recirculate(C1.0)];
    let local = key(C2, station(2), station(1));
    for (key, actions) in [
        (local, asks.to_vec()),
        (vxlan(1, vni(1, 0), station(11), station(1)), asks.to_vec()),
        (
            tap(Vlans::One(one(2)), station(12), station(1)),
            [&[A::PopVlan], &asks[..]].concat(),
        ),
        (
            UpcallKey {
                ethertype: Some(ETH_P_ARP),
                ..local
            },
            vec![A::Output(C1)],
        ),
        (
            UpcallKey {
                vlans: Vlans::One(Tag::dot1q(7)),
                ..local
            },
            vec![A::Output(C1)],
        ),
        (key(HOST, OWN, station(1)), vec![A::Output(C1)]),
        (key(C1, station(1), OWN), vec![A::Output(HOST)]),
        (key(C1, station(1), station(11)), tunneled(1, vni(0, 1))),
    ] {
        let verdict = bench.miss(&key);
        assert_eq!(verdict.actions, actions, "{key:?}");
        assert!(verdict.install.is_some(), "{key:?}");
    }
    assert_eq!(
        bench
            .miss(&UpcallKey {
                ethertype: None,
                ..local
            })
            .install,
        None
    );
}

#[test]
fn first_frames_of_a_pair_need_no_miss() {
    let bench = node();
    for ethertype in [ETH_P_ARP, ETH_P_IP] {
        let key = staged(&vxlan(1, vni(1, 0), station(11), station(1)), ethertype);
        assert!(installed(&bench, &key).is_some());
    }
}

#[test]
fn delivery_flows_follow_the_host_and_last_as_long_as_their_port() {
    let mut bench = node();
    let [other, reply] = [false, true].map(|is_reply| FlowKey::delivery(C1, is_reply));
    bench.switch.set_host_mac(station(98), bench.now);
    // Another program has deleted all flows.
    bench.now += Duration::from_secs(1000);
    bench.switch.flows_seen([], bench.now, bench.now);
    assert_eq!(installed(&bench, &other).unwrap(), [A::Output(C1)]);
    assert_eq!(
        installed(&bench, &reply).unwrap(),
        [A::SetDestination(station(98)), A::Output(HOST)]
    );

    let recirculated = UpcallKey {
        delivery: Some((C1, true)),
        ..key(TAP, station(12), station(1))
    };
    assert_eq!(bench.miss(&recirculated).install, Some(reply));
    bench.switch.port_removed(C1, bench.now);
    assert_eq!(
        (installed(&bench, &other), installed(&bench, &reply)),
        (None, None)
    );
}

#[test]
fn flows_of_a_run_with_the_other_setting_end_on_settling() {
    let plain = key(C2, station(2), station(1));
    let keys = [
        plain.flow_key(),
        staged(&plain, ETH_P_IP),
        FlowKey::delivery(C1, false),
    ];
    for (mut bench, kept) in [
        (unsettled(), &keys[1..]),
        (Bench::with(Config::default()), &keys[..1]),
    ] {
        let seen = keys.map(|key| SeenFlow {
            ufid: Some(key.ufid()),
            key: Some(key),
            actions: vec![A::Output(C1)],
            used_ago: Some(Duration::ZERO),
        });
        bench.switch.flows_seen(seen, bench.now, bench.now);
        bench.introduce();
        bench.switch.settle(bench.now);
        for key in &keys {
            assert_eq!(installed(&bench, key).is_some(), kept.contains(key), "{key}");
        }
    }
}
