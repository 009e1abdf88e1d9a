//! The behavior that every back end must have, on a real kernel and judged by `ip` and `ping`.

mod host;
mod hub;

use std::io::Read as _;

use api::RepairKind;
use control::Path;
use model::Vni;
use options::Fastdp;
use overlay::DryRunInput;
use testkit::{on_a_host, sh};

use self::host::{C1_TO_C2, C1_TO_FAR, FAR, Host, NO_TUNNEL, holds, mac, until};
use self::hub::hub;
use crate::testing::{NEIGHBOR, OWN, config, fastdp};
use crate::{Change, Frame};

/// Defines a module with all tests for the back end that this option selects
macro_rules! contract {
    ($name:ident, $choice:expr, $needs:meta) => {
        contract!($name, $choice, $needs, [ports, tunnel, repair, restart, sleeve_port, hub]);
    };
    ($name:ident, $choice:expr, $needs:meta, [$($test:ident),+]) => {
        mod $name {
            use super::*;
            $(
                #[test]
                #[$needs]
                fn $test() {
                    on_a_host(async |links| super::$test(Host::new($choice, links).await).await);
                }
            )+
        }
    };
}

contract!(
    open_vswitch,
    Fastdp::Datapath,
    ignore = "needs Open vSwitch: runs in a guest"
);
contract!(
    bridge,
    Fastdp::Bridge,
    cfg_attr(not(has_root), ignore = "needs root")
);
contract!(
    sleeve_only,
    Fastdp::Off,
    cfg_attr(not(has_root), ignore = "needs root")
);

/// Frames pass between ports, which come and go with their devices
async fn ports(host: Host) {
    let (first, second) = ("vethwepl1".parse().unwrap(), "vethwepl2".parse().unwrap());
    host.datapath.add_port(&first).await.expect("is a port already");
    until(C1_TO_C2).await;
    let stations = host.datapath.macs().await.unwrap();
    let is_listed = stations.iter().any(|it| it.mac == mac(2) && it.peer.is_none());
    // Without tunnels, only the sleeve's table is listed.
    assert_eq!(is_listed, host.datapath.capabilities().tunnels);
    let decision = host.datapath.dry_run(frame_to(2)).await.unwrap();
    assert_eq!(decision.port.as_deref(), Some("vethwepl2"));

    let own = host.datapath.mac().await.unwrap();
    assert!(sh("ip link show weave").contains(&own.to_string()));
    sh("ip address add 10.32.0.8/24 dev weave");
    until("ping -c1 -W1 10.32.0.1").await;

    sh("ip link del vethwepl2");
    let error = host.datapath.add_port(&second).await.unwrap_err();
    assert!(error.message.starts_with("cannot put vethwepl2 on the network: "));
    host.attach(2).await;
    until(C1_TO_C2).await;
}

/// A neighbor has a tunnel while it may use fastdp, and its frames pass once it has proved its address
async fn tunnel(host: Host) {
    let can = host.datapath.capabilities();
    host.datapath.apply(Change::Reconcile);
    // Broadcasts of the container are known before the neighbor is.
    until(C1_TO_C2).await;
    assert!(holds(NO_TUNNEL).await);
    if !can.tunnels {
        host.connect();
        assert!(!holds(C1_TO_FAR).await);
        return assert!(holds(NO_TUNNEL).await);
    }

    host.datapath
        .apply(Change::Fastdp(NEIGHBOR.name(), Some(fastdp(None))));
    until("ip link show up type vxlan | grep -q vx").await;
    assert!(!holds("ip netns exec far ping -c1 -W1 10.32.0.1").await);
    assert_eq!(
        sh("ip -n c1 neighbor show 10.32.0.9"),
        "",
        "the address is not proved"
    );

    let kernel_mtu = host.send_heartbeat();
    assert_eq!(kernel_mtu, Some(1500), "each back end reads the MTU of the route");
    until(r#"ip -n far -s -j link show tunnel | grep -E '"rx":\{"bytes":[0-9]{4}'"#).await;
    let is_counted = holds(r#"ip -s -j link show type vxlan | grep -E '"tx":\{"bytes":[0-9]{4}'"#);
    assert_eq!(is_counted.await, can.counts_heartbeats);

    host.connect();
    until(C1_TO_FAR).await;
    let stations = host.datapath.macs().await.unwrap();
    let far = stations.iter().find(|station| station.mac == mac(FAR));
    assert_eq!(far.unwrap().peer, Some(NEIGHBOR.short_id()));
    let decision = host.datapath.dry_run(frame_to(FAR)).await.unwrap();
    let vni = Vni::new(OWN.short_id(), NEIGHBOR.short_id());
    assert_eq!(decision.tunnels, [(NEIGHBOR.name(), vni)]);
    until(C1_TO_FAR).await;
    let traffic = host.datapath.traffic().await.unwrap();
    assert!(traffic.contains_key(&NEIGHBOR.name()), "{traffic:?}");

    host.datapath
        .apply(Change::Path(NEIGHBOR.name(), Some(Path::Sleeve)));
    until(&format!("! {C1_TO_FAR}")).await;
    host.datapath.apply(Change::Fastdp(NEIGHBOR.name(), None));
    until(NO_TUNNEL).await;
}

/// Changes by other programs are reverted and counted
async fn repair(host: Host) {
    const TUNNELS: &str = "ip -br link show type vxlan | cut -d' ' -f1 | xargs -I{}";
    let tunnel_down = format!("{TUNNELS} ip link set {{}} down");
    let mut harms = vec![
        ("ip link set weave down", RepairKind::Switch),
        ("ip link set weave mtu 1300", RepairKind::Switch),
        (
            "ip link set weave down; ip link set weave name other",
            RepairKind::Switch,
        ),
        ("ip link del weave || ovs-dpctl del-dp weave", RepairKind::Switch),
        ("ip link set weave-sleeve down", RepairKind::Port),
        ("ip link del weave-sleeve", RepairKind::Tap),
        (
            "ip link set vethwepl1 nomaster || ovs-dpctl del-if weave vethwepl1",
            RepairKind::Port,
        ),
    ];
    if host.datapath.capabilities().tunnels {
        harms.push((&tunnel_down, RepairKind::Port));
    }
    host.connect();
    host.forwards().await;
    for (harm, kind) in harms {
        sh(harm);
        host.datapath.status().await.expect(harm);
        assert!(host.repair().await.contains_key(&kind), "{harm}");
        until("ip link show up dev weave | grep -q 'mtu 1400'").await;
        until("ip link show up master weave | grep -q weave-sleeve").await;
        host.forwards().await;
        assert_eq!(host.repair().await, [].into(), "{harm}");
    }
}

/// The kernel forwards without its owner; the next one adopts everything, and keeps what it is not told to change
async fn restart(host: Host) {
    const DEVICES: &str = "ip -o link show master weave | cut -d: -f1,2";
    host.connect();
    host.datapath.apply(Change::Reconcile);
    host.forwards().await;
    let (devices, tunnels) = (sh(DEVICES), host.datapath.capabilities().tunnels);
    let still_forwards = async || {
        assert!(holds(C1_TO_C2).await);
        assert_eq!(holds(C1_TO_FAR).await, tunnels);
        assert_eq!(sh(DEVICES), devices);
    };
    let (choice, links) = host.stop();
    still_forwards().await;
    let host = Host::open(choice, links).await;
    still_forwards().await;

    // The neighbor has not come back.
    host.datapath.apply(Change::Reconcile);
    until(NO_TUNNEL).await;
    sh("ip -n c1 neighbor flush all");
    until(C1_TO_C2).await;

    let (_choice, links) = host.stop();
    let failed = crate::remove(&config().name, &config().tap, &links).await;
    assert!(failed.is_empty(), "{failed:?}");
    assert!(!holds("ip link | grep -E 'weave|vethwe|vx'").await);
}

/// Frames for a neighbor on the sleeve arrive at the TAP, with tags if the back end says so
async fn sleeve_port(host: Host) {
    host.datapath
        .apply(Change::Path(NEIGHBOR.name(), Some(Path::Sleeve)));
    host.datapath.apply(Change::SleeveFloods(true));
    host.datapath.apply(Change::Reconcile);
    let addresses = [[0xff; 6], mac(1).octets()].concat();
    let mut buffer = [0; 2048];
    let ethertype = loop {
        let Ok(length) = (&host.port.tap.queues[0]).read(&mut buffer) else {
            assert!(!holds(C1_TO_FAR).await, "no sleeve runs");
            continue;
        };
        let mut headers = buffer[..length].windows(14);
        if let Some(header) = headers.find(|header| header.starts_with(&addresses)) {
            break u16::from_be_bytes([header[12], header[13]]);
        }
    };
    let is_tagged = ethertype != libc::ETH_P_ARP as u16;
    assert_eq!(
        is_tagged,
        host.datapath.capabilities().tags_sleeve,
        "{ethertype:#x}"
    );
}

/// Describes a frame of the first container to this station
fn frame_to(station: u8) -> Frame {
    Frame {
        input: DryRunInput::Port("vethwepl1".parse().unwrap()),
        src: mac(1),
        dst: mac(station),
    }
}
