//! Peers for tests: this host, and its neighbors.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use control::{Fastdp, HeartbeatFilter, Path, TopologyRoutes};
use gossip::{Link, PeerRecord, Topology};
use model::{Mac, PathKind, PeerName, ShortId, Uid};
use replica::{IdentityKey, Signature};

use crate::config::DatapathConfig;

pub(crate) const OWN: Peer = Peer(1);
pub(crate) const NEIGHBOR: Peer = Peer(2);
/// UDP ports of this host and of the neighbor
pub(crate) const OWN_PORT: u16 = 6784;
pub(crate) const NEIGHBOR_PORT: u16 = 7000;

/// A peer, by the last bytes of its name and address
#[derive(Clone, Copy)]
pub(crate) struct Peer(pub(crate) u16);

impl Peer {
    pub(crate) fn name(self) -> PeerName {
        let [high, low] = self.0.to_be_bytes();
        PeerName::from(Mac::new([0, 0, 0, 0, high, low]))
    }

    pub(crate) fn short_id(self) -> ShortId {
        ShortId::truncated(self.0)
    }

    pub(crate) const fn address(self) -> IpAddr {
        IpAddr::V4(match self.0.to_be_bytes() {
            [0, low] => Ipv4Addr::new(192, 0, 2, low),
            [high, low] => Ipv4Addr::new(198, 18, high, low),
        })
    }

    fn record(self, neighbors: &[Self]) -> Arc<PeerRecord> {
        let link = |neighbor: &Self| {
            let link = Link {
                address: (neighbor.address(), 6783).into(),
                outbound: true,
                established: true,
                stopped: false,
            };
            (neighbor.name(), link)
        };
        Arc::new(PeerRecord {
            name: self.name(),
            key: IdentityKey([self.0.to_be_bytes()[1]; 32]),
            nickname: format!("host{}", self.0).parse().unwrap(),
            uid: Uid(1),
            epoch: 1,
            version: 1,
            short_id: self.short_id(),
            addresses: vec![],
            connections: neighbors.iter().map(link).collect(),
            disputes: vec![],
            signature: Signature::default(),
        })
    }
}

/// Returns the configuration of this host
pub(crate) fn config() -> DatapathConfig {
    DatapathConfig {
        name: "weave".parse().unwrap(),
        tap: "weave-sleeve".parse().unwrap(),
        tap_queues: 1,
        peer: OWN.name(),
        vxlan_port: OWN_PORT,
        clear_neighbors: true,
        csum: true,
        accelerator: true,
        short_leases: false,
        accelerates_cards: true,
        overlay_mtu: 1400,
        returns_replies: false,
        has_ipv6: false,
        steers: false,
        awaits_policies: false,
        control_socket: None,
    }
}

/// Returns the path to the neighbor through the kernel
pub(crate) const fn kernel_path(mtu: u16) -> Path {
    Path::Fastdp {
        udp_port: NEIGHBOR_PORT,
        local: OWN.address(),
        remote: NEIGHBOR.address(),
        mtu,
    }
}

/// Topology of this host and one neighbor
pub(crate) fn routes() -> TopologyRoutes {
    routes_with(&[])
}

/// Topology with further neighbors, which use no relay
pub(crate) fn routes_with(others: &[Peer]) -> TopologyRoutes {
    let neighbors = [&[NEIGHBOR], others].concat();
    let records = neighbors.iter().map(|neighbor| neighbor.record(&[OWN]));
    let records = records
        .chain([OWN.record(&neighbors)])
        .map(|record| (record.name, record));
    let topology = Topology::new(OWN.name(), records.collect(), None);
    let direct = others.iter().map(|other| other.name()).collect();
    TopologyRoutes::new(Arc::new(topology), Arc::new(direct))
}

/// Returns the fastdp state of the neighbor
pub(crate) fn fastdp(proved: Option<IpAddr>) -> Fastdp {
    Fastdp {
        heartbeat_filter: Arc::new(HeartbeatFilter::new(PathKind::Fastdp)),
        echo_filter: Arc::new(HeartbeatFilter::new(PathKind::Fastdp)),
        udp_port: NEIGHBOR_PORT,
        local: OWN.address(),
        remote: NEIGHBOR.address(),
        proved,
    }
}
