//! VXLAN devices as ports of a bridge, one for each remote host.
//!
//! ```text
//!                  ┌─ container
//!    bridge ───────┼─ container
//!                  ├─ tunnel to host2 ─┐ isolated from each other: a frame from one host
//!                  └─ tunnel to host3 ─┘ reaches only containers
//! ```
//! The kernel accepts a packet by its network identifier, from any address: the caller filters the addresses.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the enums of the kernel's messages are open: other variants are ignored"
)]

mod reflection;
mod stations;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use model::{IfName, Mac, Vni};
use rtnetlink::packet_core::{NLM_F_APPEND, NLM_F_CREATE};
use rtnetlink::packet_route::link::{
    InfoBridgePort, InfoData, InfoPortData, InfoVxlan, LinkAttribute, LinkInfo, LinkMessage, VxlanDf,
};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::{LinkBridgePort, LinkUnspec, LinkVxlan};

pub(crate) use self::reflection::send_by;
pub use self::stations::BridgeStation;
use crate::devices::links::Links;
use crate::devices::sysctl;
use crate::error::NetlinkError;
use crate::rtnl::state::{self, LinkKind};

/// TTL of the outer header
const TTL: u8 = 64;
/// MTU of the devices: larger than any path, so that the kernel answers packets that are too large for a path
const MTU: u32 = 65_000;

/// VXLAN device to a remote host
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tunnel {
    /// Network identifier of received packets
    pub receive: Vni,
    /// Network identifier of sent packets
    pub send: Vni,
    /// UDP port of this host
    pub port: u16,
    /// Address of this host; none for any
    pub local: Option<IpAddr>,
    /// Address and UDP port of the remote host
    pub remote: SocketAddr,
    /// Sends the outer UDP header with a checksum; always the case with IPv6
    pub csum: bool,
}

/// Frames that a bridge passes to a tunnel
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TunnelUse {
    /// None: the tunnel only receives
    Receive,
    /// Broadcasts, and frames to the remote host's containers
    Send,
    /// Only frames to the remote host's containers
    Unicast,
}

/// Actual state of a tunnel
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TunnelState {
    /// Index of the device
    pub index: u32,
    /// Administratively up
    pub up: bool,
    /// Index of the bridge of which it is a port
    pub master: Option<u32>,
    /// Network identifier of received packets
    pub receive: Option<Vni>,
    /// UDP port of this host
    pub port: Option<u16>,
    /// Network identifier of sent packets, and the address of the remote host; none if other programs changed it
    pub send: Option<(Vni, IpAddr)>,
    /// Use by the bridge; none if the settings of the port match no use
    pub purpose: Option<TunnelUse>,
    /// Received frames
    pub received: Counter,
    /// Sent frames
    pub sent: Counter,
}

/// Number and size of frames
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counter {
    /// Number of frames
    pub packets: u64,
    /// Bytes in these frames
    pub bytes: u64,
}

impl Links {
    /// Creates and activates a tunnel that is no port yet; returns its index
    pub async fn create_tunnel(&self, name: &IfName, tunnel: &Tunnel) -> Result<u32, NetlinkError> {
        self.create(device(name, tunnel)).await?;
        let index = self.existing(name).await?;
        let set_up = async {
            let _ipv6_is_optional = self.write_sysctls(vec![sysctl::ipv6_off(name)]).await;
            let entry = RouteNetlinkMessage::NewNeighbour(entry_to_remote(
                index,
                Mac::ZERO,
                tunnel.send,
                tunnel.remote,
            ));
            self.rtnl.change(entry, NLM_F_CREATE | NLM_F_APPEND).await?;
            self.set(LinkUnspec::new_with_ifindex(index).up().build()).await
        };
        if let Err(error) = set_up.await {
            let _original_error_counts = self.delete_index(index).await;
            return Err(error);
        }
        Ok(index)
    }

    /// Returns true if the kernel supports VXLAN devices
    pub async fn has_vxlan(&self) -> bool {
        let Ok(name) = "vxw-probe".parse() else {
            return false;
        };
        let nowhere = Tunnel {
            receive: Vni::truncated(0),
            send: Vni::truncated(0),
            port: 0,
            local: None,
            remote: SocketAddr::from(([127, 0, 0, 1], 0)),
            csum: true,
        };
        // Without a new device, one of an interrupted probe is there.
        let _left = self.delete(&name).await;
        let is_created = self.create(device(&name, &nowhere)).await.is_ok();
        let _left = self.delete(&name).await;
        is_created
    }

    /// Changes the use of a tunnel by the bridge with index `master`; none if it is no port
    ///
    /// One message changes the use of a port. A new port is active only with its settings, so no frame passes from one
    /// remote host to another.
    pub async fn use_tunnel(
        &self,
        index: u32,
        master: u32,
        before: Option<TunnelUse>,
        after: Option<TunnelUse>,
    ) -> Result<(), NetlinkError> {
        let device = || LinkUnspec::new_with_ifindex(index);
        match (before, after) {
            (_, None) => self.set(device().nocontroller().build()).await,
            (Some(_), Some(purpose)) => self.set_port(index, purpose).await,
            (None, Some(purpose)) => {
                self.set(device().down().build()).await?;
                self.set(device().controller(master).build()).await?;
                let set = self.set_port(index, purpose).await;
                self.set(device().up().build()).await?;
                set
            }
        }
    }

    /// Sets the use of a port; the bridge forgets the stations behind a tunnel that only receives
    async fn set_port(&self, index: u32, purpose: TunnelUse) -> Result<(), NetlinkError> {
        let (sends, floods) = (purpose != TunnelUse::Receive, purpose == TunnelUse::Send);
        let port = LinkBridgePort::new(index)
            .append_info_data(InfoBridgePort::Isolated(true))
            .hairpin(false)
            .learning(sends)
            .flood(floods)
            .mcast_flood(floods)
            .bcast_flood(floods);
        let port = if sends { port } else { port.fdb_flush() };
        self.set_bridge_port(port.build()).await
    }

    /// Isolates a port from the tunnels of its bridge; without `floods`, the bridge sends it only frames to stations
    /// that it has learned there
    pub async fn isolate_port(&self, index: u32, floods: bool) -> Result<(), NetlinkError> {
        let port = LinkBridgePort::new(index)
            .append_info_data(InfoBridgePort::Isolated(true))
            .flood(floods)
            .mcast_flood(floods)
            .bcast_flood(floods);
        self.set_bridge_port(port.build()).await
    }

    /// Returns all VXLAN devices with names that begin with `prefix`
    pub async fn tunnels(&self, prefix: &str) -> Result<BTreeMap<IfName, TunnelState>, NetlinkError> {
        self.tunnels_where(|name| name.as_str().starts_with(prefix)).await
    }

    /// Returns the VXLAN devices with the selected names
    pub async fn tunnels_where(
        &self,
        is_selected: impl Fn(&IfName) -> bool,
    ) -> Result<BTreeMap<IfName, TunnelState>, NetlinkError> {
        let mut tunnels = BTreeMap::new();
        for device in self.devices().await?.iter() {
            if matches!(device.kind, LinkKind::Vxlan)
                && is_selected(&device.name)
                && let Some(message) = self.link_message(&device.name).await?
                && let Some(link) = state::link(&message)
            {
                tunnels.insert(link.name.clone(), tunnel(&link, &message));
            }
        }
        for state in tunnels.values_mut() {
            state.send = self.destination(state).await?;
        }
        Ok(tunnels)
    }

    /// Returns the destination of all frames of a tunnel; none if other programs removed it
    ///
    /// Reads only this entry: a bridge can have many others, which change all the time.
    async fn destination(&self, tunnel: &TunnelState) -> Result<Option<(Vni, IpAddr)>, NetlinkError> {
        let request = RouteNetlinkMessage::GetNeighbour(entry_key(tunnel.index, Mac::ZERO));
        match self.rtnl.fetch(request).await {
            Ok(RouteNetlinkMessage::NewNeighbour(entry)) => Ok(destination(&entry, tunnel.receive)),
            Ok(_) => Err(NetlinkError::Unreadable),
            Err(error) if error.is_absent() => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn device(name: &IfName, tunnel: &Tunnel) -> LinkMessage {
    let device = LinkVxlan::new(name.as_str(), tunnel.receive.into())
        .port(tunnel.port)
        .ttl(TTL)
        .learning(false)
        .udp_csum(tunnel.csum)
        // A packet that may be fragmented is, and any other is answered if it is too large for the path.
        .df(VxlanDf::Inherit)
        .mtu(MTU);
    match (tunnel.local, tunnel.remote.ip()) {
        (Some(IpAddr::V4(local)), _) => device.local(local),
        (Some(IpAddr::V6(local)), _) => device.local6(local),
        (None, IpAddr::V4(_)) => device,
        // The kernel takes the address family from here.
        (None, IpAddr::V6(_)) => device.local6(std::net::Ipv6Addr::UNSPECIFIED),
    }
    .build()
}

/// Returns the forwarding entry of a device for frames to `mac`; that of the zero address applies to all other frames
fn entry_to_remote(index: u32, mac: Mac, vni: Vni, remote: SocketAddr) -> NeighbourMessage {
    let mut entry = entry_key(index, mac);
    entry.header.state = NeighbourState::Permanent;
    entry.attributes.extend([
        NeighbourAttribute::Destination(match remote.ip() {
            IpAddr::V4(ip) => NeighbourAddress::Inet(ip),
            IpAddr::V6(ip) => NeighbourAddress::Inet6(ip),
        }),
        NeighbourAttribute::Port(remote.port()),
        NeighbourAttribute::Vni(vni.into()),
    ]);
    entry
}

/// Returns the key of a forwarding entry of a device
fn entry_key(index: u32, mac: Mac) -> NeighbourMessage {
    let mut entry = NeighbourMessage::default();
    entry.header.family = AddressFamily::Bridge;
    entry.header.ifindex = index;
    entry.header.flags = NeighbourFlags::Own;
    entry.attributes = vec![NeighbourAttribute::LinkLayerAddress(mac.octets().to_vec())];
    entry
}

fn tunnel(link: &state::LinkState, message: &LinkMessage) -> TunnelState {
    let mut found = TunnelState {
        index: link.index,
        up: link.up,
        master: link.master,
        receive: None,
        port: None,
        send: None,
        purpose: None,
        received: Counter::default(),
        sent: Counter::default(),
    };
    for attribute in &message.attributes {
        if let LinkAttribute::Stats64(stats) = attribute {
            found.received = Counter {
                packets: stats.rx_packets,
                bytes: stats.rx_bytes,
            };
            found.sent = Counter {
                packets: stats.tx_packets,
                bytes: stats.tx_bytes,
            };
        } else if let LinkAttribute::LinkInfo(infos) = attribute {
            for info in infos {
                if let LinkInfo::Data(InfoData::Vxlan(settings)) = info {
                    found.receive = settings.iter().find_map(|setting| match setting {
                        InfoVxlan::Id(id) => Some(Vni::truncated(*id)),
                        _ => None,
                    });
                    found.port = settings.iter().find_map(|setting| match setting {
                        InfoVxlan::Port(port) => Some(*port),
                        _ => None,
                    });
                } else if let LinkInfo::PortData(InfoPortData::BridgePort(settings)) = info {
                    found.purpose = purpose(settings);
                }
            }
        }
    }
    found
}

fn purpose(settings: &[InfoBridgePort]) -> Option<TunnelUse> {
    let has = |setting| settings.contains(&setting);
    if !has(InfoBridgePort::Isolated(true)) || !has(InfoBridgePort::HairpinMode(false)) {
        return None;
    }
    let switches = [
        InfoBridgePort::Learning(true),
        InfoBridgePort::UnicastFlood(true),
        InfoBridgePort::MulticastFlood(true),
        InfoBridgePort::BroadcastFlood(true),
    ];
    match switches
        .into_iter()
        .filter(|setting| settings.contains(setting))
        .count()
    {
        0 => Some(TunnelUse::Receive),
        1 if has(InfoBridgePort::Learning(true)) => Some(TunnelUse::Unicast),
        4 => Some(TunnelUse::Send),
        _ => None,
    }
}

/// Returns the destination of all frames of a device, if the message is about it
fn destination(message: &NeighbourMessage, own: Option<Vni>) -> Option<(Vni, IpAddr)> {
    let (mut is_default, mut vni, mut address) = (false, own, None);
    for attribute in &message.attributes {
        if let NeighbourAttribute::LinkLayerAddress(mac) = attribute {
            is_default = *mac == Mac::ZERO.octets();
        } else if let NeighbourAttribute::Vni(id) = attribute {
            vni = Some(Vni::truncated(*id));
        } else if let NeighbourAttribute::Destination(NeighbourAddress::Inet(ip)) = attribute {
            address = Some(IpAddr::V4(*ip));
        } else if let NeighbourAttribute::Destination(NeighbourAddress::Inet6(ip)) = attribute {
            address = Some(IpAddr::V6(*ip));
        }
    }
    is_default.then_some((vni?, address?))
}

#[cfg(test)]
mod tests;
