use std::process::Command;

use nix::net::if_::if_nametoindex;
use proptest::prelude::*;

use super::*;

fn sh(script: &str) {
    assert!(
        Command::new("sh")
            .args(["-ec", script])
            .status()
            .unwrap()
            .success(),
        "{script}"
    );
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn tells_changes_from_events_that_change_nothing() {
    testkit::isolated(|| async {
        // The devices stay down, since the kernel reports a carrier at a time of its own choice.
        sh("ip link add switch type bridge
            ip link add veth1 master switch type veth peer name veth2; ip link set veth2 master switch
            ip neighbor add 10.0.0.1 lladdr 02:00:00:00:00:01 dev switch
            bridge fdb add 02:00:00:00:00:01 dev veth1 master static");
        let port = if_nametoindex("veth1").unwrap();
        let mut events = VerdictEvents::open(None).unwrap();
        let watched = WatchedDevices {
            switch: if_nametoindex("switch").unwrap(),
            others: [port].into(),
        };
        events.watch(watched).unwrap();
        let mut after = |script| {
            sh(script);
            events.read(|_datagram, changes| changes.end_all()).unwrap()
        };
        for (script, ends_flows) in [
            (
                "ip link add veth3 type veth peer name veth4; tc qdisc add dev veth3 clsact",
                false,
            ),
            (
                "ip neighbor add 10.0.0.2 lladdr 02:00:00:00:00:02 dev switch",
                false,
            ),
            (
                "ip neighbor change 10.0.0.1 lladdr 02:00:00:00:00:01 dev switch nud stale",
                false,
            ),
            (
                "ip neighbor change 10.0.0.1 lladdr 02:00:00:00:00:09 dev switch",
                true,
            ),
            ("ip neighbor delete 10.0.0.2 dev switch", true),
            ("bridge fdb add 02:00:00:00:00:02 dev veth1 master static", false),
            (
                "bridge fdb replace 02:00:00:00:00:01 dev veth2 master static",
                true,
            ),
            ("bridge fdb delete 02:00:00:00:00:02 dev veth1 master", true),
            ("ip route add blackhole fe80::1", false),
            ("ip route add blackhole 10.0.0.1 table 7", true),
            ("ip link set veth1 mtu 1400", true),
            ("ip rule add lookup 7", true),
            ("nft add table ip filter", true),
        ] {
            let changes = after(script);
            assert_eq!(changes.flows, ends_flows, "{script}");
            assert!(changes.devices.is_empty(), "{script}");
        }
        assert_eq!(after("tc qdisc add dev veth1 clsact").devices, [port].into());
        assert!(after("ip xfrm policy add dst 10.0.0.1 dir out").ipsec);
        let flood = "seq -f 'neighbor add fd00::%g lladdr 02:00:00:00:00:03 dev veth3 nud permanent' 200 | ip -batch -";
        assert!(
            after(flood).devices.contains(&port),
            "events that are left count as any change"
        );
    });
}

proptest! {
    #[test]
    fn arbitrary_messages_never_panic(kind in 16..90_u16, payload in prop::collection::vec(0..12_u8, 0..60)) {
        let length = (netlink::HEADER + payload.len()) as u32;
        let datagram = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &[0; 10], &payload].concat();
        let mut changes = Changes::default();
        routing::note_devices(&datagram, &WatchedDevices::default(), Some(&mut Stations::default()), &mut changes);
        routing::note_routes(&datagram, &mut changes);
        prop_assert!(changes.flows, "an unknown message about routes ends the leases");
    }
}
