use api::RepairKind;
use control::{Path, TopologyRoutes};
use service::repairs::Repairs;
use testkit::{on_a_host, sh};

use super::super::faults::Faults;
use super::super::neighbors::{Neighbors, OWN_END};
use super::*;
use crate::backend::Change;
use crate::testing::{NEIGHBOR, OWN_PORT, fastdp, kernel_path, routes};

const DEVICE: &str = "vxw000000000002";

struct Host {
    links: Links,
    bridge: IfName,
    neighbors: Neighbors,
    tunnels: Tunnels,
    is_thorough: bool,
}

impl Host {
    /// Starts with the devices of an earlier run
    async fn start(links: &Links) -> Self {
        let bridge: IfName = "weave".parse().unwrap();
        links.ensure_bridge(&bridge, 1438, None).await.unwrap();
        let (inputs, _queue) = mpsc::channel(1);
        let tunnels = Tunnels::adopt(
            [&bridge, &"weave-sleeve".parse().unwrap()],
            OWN_PORT,
            links.clone(),
            inputs,
            Arc::default(),
        )
        .await;
        let routes: TopologyRoutes = routes();
        Self {
            links: links.clone(),
            bridge,
            neighbors: Neighbors::new(OWN_END, routes),
            tunnels: tunnels.unwrap(),
            is_thorough: false,
        }
    }

    /// Connects the neighbor, whose address is proved, with or without a path by the kernel
    async fn connect(&mut self, has_path: bool) {
        let proved = fastdp(Some(NEIGHBOR.address()));
        self.neighbors.set_fastdp(NEIGHBOR.name(), Some(proved));
        let path = kernel_path(1450);
        self.neighbors
            .apply(Change::Path(NEIGHBOR.name(), has_path.then_some(path)));
        self.sync(None).await;
    }

    async fn sync(&mut self, repairs: Option<&Repairs>) {
        let plan = self.neighbors.plan();
        let accepted = plan.devices.values().map(Wanted::source).collect();
        let check = repairs.map(|repairs| Check {
            repairs,
            thorough: self.is_thorough,
        });
        let synced = self
            .tunnels
            .sync(&plan.devices, &accepted, plan.is_reconciled, check);
        let failed = synced.await.unwrap();
        assert!(failed.is_empty(), "{failed:?}");
    }

    /// Returns the use of the neighbor's device by the bridge; none without a device
    async fn port(&self) -> Option<Option<TunnelUse>> {
        let found = self.links.tunnels(PREFIX).await.unwrap();
        let device = found.get(&DEVICE.parse().unwrap())?;
        let bridge = self.links.index(&self.bridge).await.unwrap();
        assert!(device.up && (device.master.is_none() || device.master == bridge));
        Some(device.master.and(device.purpose))
    }
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn a_restart_keeps_the_path_until_another_is_chosen() {
    on_a_host(async |links| {
        let mut host = Host::start(&links).await;
        host.connect(true).await;
        assert_eq!(host.port().await, Some(Some(TunnelUse::Send)));
        drop(host);

        let mut host = Host::start(&links).await;
        host.sync(None).await;
        assert_eq!(host.port().await, Some(Some(TunnelUse::Send)));
        // The neighbor is back, and its path is not chosen yet.
        host.connect(false).await;
        assert_eq!(host.port().await, Some(Some(TunnelUse::Send)));
        host.neighbors
            .apply(Change::Path(NEIGHBOR.name(), Some(Path::Sleeve)));
        host.sync(None).await;
        assert_eq!(
            host.port().await,
            Some(Some(TunnelUse::Send)),
            "fastdp may follow"
        );
        host.neighbors.apply(Change::Reconcile);
        host.sync(None).await;
        assert_eq!(host.port().await, Some(Some(TunnelUse::Receive)));
        drop(host);

        let mut host = Host::start(&links).await;
        host.neighbors.apply(Change::Reconcile);
        host.sync(None).await;
        assert_eq!(host.port().await, None, "the neighbor has not come back");
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn a_new_connection_has_its_own_heartbeats() {
    on_a_host(async |links| {
        let mut host = Host::start(&links).await;
        host.connect(true).await;
        let again = fastdp(Some(NEIGHBOR.address()));
        let filter = Arc::clone(&again.heartbeat_filter);
        host.neighbors.set_fastdp(NEIGHBOR.name(), None);
        host.neighbors.set_fastdp(NEIGHBOR.name(), Some(again));
        let users = Arc::strong_count(&filter);
        host.sync(None).await;
        assert!(Arc::strong_count(&filter) > users, "nobody receives them");
        assert_eq!(host.port().await, Some(Some(TunnelUse::Send)));
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn without_the_packet_filter_there_is_no_device() {
    on_a_host(async |links| {
        let mut host = Host::start(&links).await;
        let proved = fastdp(Some(NEIGHBOR.address()));
        host.neighbors.set_fastdp(NEIGHBOR.name(), Some(proved));
        let (wanted, accepted) = (host.neighbors.wanted(), TunnelSources::new());
        let synced = host.tunnels.sync(&wanted, &accepted, true, None).await;
        synced.unwrap();
        assert_eq!(host.port().await, None);
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn a_port_in_use_is_named_and_tried_again() {
    on_a_host(async |links| {
        let mut host = Host::start(&links).await;
        let program = std::net::UdpSocket::bind(("0.0.0.0", OWN_PORT)).unwrap();
        host.neighbors.set_fastdp(NEIGHBOR.name(), Some(fastdp(None)));
        let wanted = host.neighbors.wanted();
        let accepted = wanted.values().map(Wanted::source).collect();
        let failed = host.tunnels.sync(&wanted, &accepted, true, None).await.unwrap();
        let (_, wanted) = wanted.first_key_value().unwrap();
        let mut faults = Faults::default();
        faults.add_failed(wanted, &failed[&NEIGHBOR.name()]);
        assert_eq!(faults.ports, [OWN_PORT].into());
        assert_eq!(host.port().await, None);
        drop(program);
        host.connect(true).await;
        assert_eq!(host.port().await, Some(Some(TunnelUse::Send)));
    });
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn changes_by_others_are_reverted_and_counted() {
    on_a_host(async |links| {
        let mut host = Host::start(&links).await;
        host.connect(true).await;
        let repairs = Repairs::default();
        for (count, harm) in [
            "ip link del vxw000000000002",
            "ip link set vxw000000000002 nomaster",
            "ip link set vxw000000000002 down",
            "bridge link set dev vxw000000000002 isolated off",
            "bridge link set dev vxw000000000002 flood off",
            "bridge fdb del 00:00:00:00:00:00 dev vxw000000000002 dst 192.0.2.2 vni 8193 port 7000 self",
        ]
        .into_iter()
        .enumerate()
        {
            sh(harm);
            // The kernel reports no change of the device for its destination.
            host.is_thorough = harm.contains("fdb");
            host.sync(Some(&repairs)).await;
            assert_eq!(host.port().await, Some(Some(TunnelUse::Send)), "{harm}");
            assert_eq!(repairs.counts()[&RepairKind::Port], count as u64 + 1, "{harm}");
        }
        host.sync(Some(&repairs)).await;
        assert_eq!(repairs.counts()[&RepairKind::Port], 6, "nothing was changed");
    });
}
