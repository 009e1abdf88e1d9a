//! This host's ends of a measurement: an interface like that of a container, and its device on the underlay.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd as _, AsRawFd as _};

use anyhow::Context as _;
use control::Card;
use ipnetwork::IpNetwork;
use link::{Attach, Feature, LinkKind, Links, Netns, NetnsRef};
use model::IfName;

use crate::Parts;

/// Name of the interface's end on the host
pub const PERF_PORT: &str = "vethweperf";

/// Offloads that make streams faster
const OFFLOADS: [&str; 9] = [
    "rx-checksum",
    "rx-gro",
    "tx-checksum-ip-generic",
    "tx-checksum-ipv4",
    "tx-generic-segmentation",
    "tx-scatter-gather",
    "tx-tcp-segmentation",
    "tx-udp_tnl-csum-segmentation",
    "tx-udp_tnl-segmentation",
];

/// Returns a new namespace with an interface on the network; both end with the last handle, also after a crash
pub(super) async fn join(parts: &Parts, address: Ipv4Addr) -> anyhow::Result<Netns> {
    let (links, port): (_, IfName) = (&parts.links, PERF_PORT.parse()?);
    leave(links).await?;
    let netns = links.netns().run(Netns::create).await??;
    let attach = Attach {
        netns: NetnsRef::Path(format!("/proc/self/fd/{}", netns.as_fd().as_raw_fd()).into()),
        container_if: "ethwe".parse()?,
        host_if: port.clone(),
        mac: None,
        mtu: parts.overlay_mtu,
        addresses: vec![IpNetwork::new(address.into(), 30)?],
        multicast_route: false,
        routes: Vec::new(),
        master: parts.datapath.master(),
        hairpin: false,
        moved_in: false,
        container_mtu: None,
    };
    let attached = attach.clone().plan(links).await?.apply(links).await?;
    if let Some(size) = parts.host.packet_size() {
        let inside = Links::open_in(&netns).await?;
        for (links, name) in [(links, &port), (&inside, &attach.container_if)] {
            let index = links.index(name).await?.context("it is gone")?;
            links.set_packet_size(index, size).await?;
        }
    }
    parts.datapath.add_port(&port).await?;
    attached.announce().await?;
    Ok(netns)
}

/// Removes the interface, which the kernel would do only some time after the end of its namespace
pub(super) async fn leave(links: &Links) -> anyhow::Result<()> {
    links.delete(&PERF_PORT.parse()?).await?;
    Ok(())
}

/// Returns the device with the address from which this host sends to another one
pub(super) async fn card_towards(links: &Links, other: SocketAddr) -> Option<Card> {
    let socket = UdpSocket::bind((model::unspecified_like(other.ip()), 0)).ok()?;
    socket.connect(other).ok()?;
    let own: IpAddr = socket.local_addr().ok()?.ip();
    let devices = links.devices().await.ok()?;
    let device = devices
        .iter()
        .find(|device| device.addresses.iter().any(|address| address.ip() == own))?;
    let name = device.name.clone();
    let features = tokio::task::spawn_blocking(move || link::features(&name));
    let features = features.await.ok()?.unwrap_or_default();
    let is = |name: &str, state| features.get(name) == Some(&state);
    // A veth passes large packets whole, and has GRO off for that reason.
    let matters = |name: &str| name != "rx-gro" || device.kind != LinkKind::Veth;
    let turned_off = OFFLOADS
        .into_iter()
        .filter(|name| is(name, Feature::TurnedOff) && matters(name));
    Some(Card {
        device: device.name.clone(),
        mtu: device.mtu,
        turned_off: turned_off.map(str::to_owned).collect(),
        splits_no_tunnels: is("tx-tcp-segmentation", Feature::On)
            && is("tx-udp_tnl-segmentation", Feature::Absent),
    })
}
