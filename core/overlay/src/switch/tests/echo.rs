//! Echoes to the sending neighbor.

use super::*;

/// Returns the key of an echo from peer `source` and the address of host `from`
fn echo(from: u8, vni: Vni) -> UpcallKey {
    vxlan(from, vni, Mac::ZERO, ECHO)
}

#[test]
fn flow_returns_echo_to_sender() {
    let mut bench = Bench::new();
    let key = echo(1, vni(1, 0));
    let verdict = bench.miss(&key);
    assert_eq!(verdict.actions, tunneled(1, vni(1, 0)));
    assert_eq!(verdict.install, Some(key.flow_key()));
    assert!(bench.switch.stations().all(|(mac, _, _)| mac != Mac::ZERO));
    // A returned echo is not returned again.
    let returned = bench.miss(&echo(1, vni(0, 1)));
    assert_eq!(returned.dropped, Some(DropReason::OwnSource));
    assert_eq!(returned.install, None);
}

#[test]
fn drops_echoes_except_from_neighbors_at_proved_addresses() {
    let mut bench = Bench::new();
    for (key, reason) in [
        (echo(66, vni(1, 0)), DropReason::UnprovedAddress),
        (echo(1, vni(3, 0)), DropReason::UnprovedAddress),
        (echo(1, vni(1, 3)), DropReason::UnknownDestination),
        (key(C1, Mac::ZERO, ECHO), DropReason::BadSource),
        (tap(Vlans::One(one(2)), Mac::ZERO, ECHO), DropReason::BadSource),
    ] {
        let verdict = bench.miss(&key);
        assert_eq!(verdict.dropped, Some(reason), "{key:?}");
        assert!(verdict.actions.is_empty() && verdict.install.is_none());
    }
}

#[test]
fn echo_flow_depends_on_address_and_survives_restart() {
    let mut bench = Bench::new();
    let key = echo(1, vni(1, 0));
    bench.miss(&key);
    let now = bench.now;
    bench
        .switch
        .set_ingress(name(1), Admission::From(address(7)), now);
    assert_eq!(bench.actions_of(&key), None);

    let mut next = Bench::with(Config::default());
    let now = next.now;
    next.switch.flows_seen(
        [SeenFlow {
            ufid: Some(key.flow_key().ufid()),
            key: Some(key.flow_key()),
            actions: tunneled(1, vni(1, 0)),
            used_ago: Some(Duration::ZERO),
        }],
        now,
        now,
    );
    next.switch.settle(now);
    assert_eq!(next.actions_of(&key), Some(tunneled(1, vni(1, 0))));
}
