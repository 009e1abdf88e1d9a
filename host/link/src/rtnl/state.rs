//! Conversion of the kernel's messages about devices, addresses and routes.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the enums of the kernel's messages are open: other variants are ignored"
)]

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnetwork::IpNetwork;
use model::{IfName, Mac};
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};
use rtnetlink::packet_route::link::{
    BridgePortState, InfoBridgePort, InfoKind, InfoPortData, LinkAttribute, LinkFlags, LinkInfo,
    LinkLayerType, LinkMessage,
};
use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute, RouteHeader, RouteMessage, RouteType};

/// Network device
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkState {
    /// Name of the device
    pub name: IfName,
    /// Index in its namespace
    pub index: u32,
    /// MAC address, if any
    pub mac: Option<Mac>,
    /// Maximum packet size
    pub mtu: u32,
    /// Administratively up
    pub up: bool,
    /// Administratively up, with a carrier
    pub running: bool,
    /// Type of the device
    pub kind: LinkKind,
    /// Index of the bridge or datapath device of which it is a port
    pub master: Option<u32>,
    /// The bridge may send frames back to this port; `false` in events
    pub hairpin: bool,
    /// The bridge passes no frames between this port and other isolated ones; `false` in events
    pub isolated: bool,
    /// The device works, but as a port of a bridge it is in another state than forwarding; `false` in events
    pub blocked: bool,
    /// Index of the other end of a veth pair, in the namespace `peer_netns`
    pub peer: Option<u32>,
    /// Id of the peer's namespace in this namespace; `None`: this namespace
    pub peer_netns: Option<i32>,
    /// Addresses; set by [`Links::list`](crate::Links::list) and [`Links::link`](crate::Links::link), empty
    /// in events
    pub addresses: Vec<IpNetwork>,
}

impl LinkState {
    /// Returns true if the device has an IPv6 address that is not link-local
    pub fn has_global_ipv6(&self) -> bool {
        self.addresses.iter().any(is_global_ipv6)
    }
}

/// Type of a device, from `IFLA_INFO_KIND`
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkKind {
    /// `lo`
    Loopback,
    /// Device without a type, usually an Ethernet card
    Physical,
    /// A Linux bridge
    Bridge,
    /// One end of a veth pair
    Veth,
    /// A TUN or TAP
    Tun,
    /// A VXLAN device
    Vxlan,
    /// Device of an Open vSwitch datapath
    Openvswitch,
    /// Other type, as named by the kernel
    Other(String),
}

impl fmt::Display for LinkKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Loopback => "loopback",
            Self::Physical => "physical",
            Self::Bridge => "bridge",
            Self::Veth => "veth",
            Self::Tun => "tun",
            Self::Vxlan => "vxlan",
            Self::Openvswitch => "openvswitch",
            Self::Other(kind) => kind,
        })
    }
}

/// Unicast route of the main table
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteState {
    /// Destination; a prefix of length zero is the default route
    pub destination: IpNetwork,
    /// Router, unless the destination is directly connected
    pub gateway: Option<IpAddr>,
    /// Output devices: one, or several for a multipath route
    pub devices: Vec<u32>,
    /// Priority; lower values are preferred
    pub metric: u32,
}

impl RouteState {
    /// Returns true for the default route of an address family
    pub fn is_default(&self) -> bool {
        self.destination.prefix() == 0
    }
}

/// Converts a message about a device; `None` for messages about a bridge port, which are not about the
/// lifetime of the device, and for invalid names
pub(crate) fn link(message: &LinkMessage) -> Option<LinkState> {
    if message.header.interface_family == AddressFamily::Bridge {
        return None;
    }
    let flags = message.header.flags;
    let mut state = LinkState {
        name: "?".parse().ok()?,
        index: message.header.index,
        mac: None,
        mtu: 0,
        up: flags.contains(LinkFlags::Up),
        running: flags.contains(LinkFlags::Up | LinkFlags::LowerUp),
        kind: match message.header.link_layer_type {
            LinkLayerType::Loopback => LinkKind::Loopback,
            _ => LinkKind::Physical,
        },
        master: None,
        hairpin: false,
        isolated: false,
        blocked: false,
        peer: None,
        peer_netns: None,
        addresses: Vec::new(),
    };
    let mut named = false;
    for attribute in &message.attributes {
        if let LinkAttribute::IfName(name) = attribute {
            state.name = name.parse().ok()?;
            named = true;
        } else if let LinkAttribute::Address(bytes) = attribute {
            state.mac = <[u8; 6]>::try_from(bytes.as_slice()).ok().map(Mac::new);
        } else if let LinkAttribute::Mtu(mtu) = attribute {
            state.mtu = *mtu;
        } else if let LinkAttribute::Controller(index) = attribute {
            state.master = (*index != 0).then_some(*index);
        } else if let LinkAttribute::Link(index) = attribute {
            state.peer = (*index != 0).then_some(*index);
        } else if let LinkAttribute::LinkNetNsId(id) = attribute {
            state.peer_netns = Some(*id);
        } else if let LinkAttribute::LinkInfo(infos) = attribute {
            for info in infos {
                if let LinkInfo::Kind(kind) = info {
                    state.kind = link_kind(kind);
                } else if let LinkInfo::PortData(InfoPortData::BridgePort(settings)) = info {
                    state.hairpin = settings.contains(&InfoBridgePort::HairpinMode(true));
                    state.isolated = settings.contains(&InfoBridgePort::Isolated(true));
                    // The bridge enables a port when its device becomes operational, which is later than its carrier.
                    state.blocked = flags.contains(LinkFlags::Running)
                        && !settings.contains(&InfoBridgePort::State(BridgePortState::Forwarding));
                }
            }
        }
    }
    named.then_some(state)
}

/// Returns the device of a message about a bridge port
pub(crate) fn bridge_port(message: &LinkMessage) -> Option<IfName> {
    if message.header.interface_family != AddressFamily::Bridge {
        return None;
    }
    message.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::IfName(name) => name.parse().ok(),
        _ => None,
    })
}

fn link_kind(kind: &InfoKind) -> LinkKind {
    // Compared as text, because the enum gets new variants with each release of the packet crate.
    match kind.to_string().as_str() {
        "bridge" => LinkKind::Bridge,
        "veth" => LinkKind::Veth,
        "tun" => LinkKind::Tun,
        "vxlan" => LinkKind::Vxlan,
        "openvswitch" => LinkKind::Openvswitch,
        other => LinkKind::Other(other.to_owned()),
    }
}

/// Returns the index of the device, and the address with its prefix length
pub(crate) fn address(message: &AddressMessage) -> Option<(u32, IpNetwork)> {
    let mut address = None;
    for attribute in &message.attributes {
        // On point-to-point devices, IFA_LOCAL is the device's own address.
        if let AddressAttribute::Local(ip) = attribute {
            address = Some(*ip);
        } else if let AddressAttribute::Address(ip) = attribute {
            address = address.or(Some(*ip));
        }
    }
    let network = IpNetwork::new(address?, message.header.prefix_len).ok()?;
    Some((message.header.index, network))
}

/// Converts a unicast route of the main table; `None` for other routes
pub(crate) fn route(message: &RouteMessage) -> Option<RouteState> {
    let header = &message.header;
    let unspecified = match header.address_family {
        AddressFamily::Inet => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        AddressFamily::Inet6 => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        _ => return None,
    };
    let mut table = u32::from(header.table);
    let (mut destination, mut gateway, mut devices, mut metric) = (unspecified, None, Vec::new(), 0);
    for attribute in &message.attributes {
        if let RouteAttribute::Table(number) = attribute {
            table = *number;
        } else if let RouteAttribute::Destination(address) = attribute {
            destination = ip(address)?;
        } else if let RouteAttribute::Gateway(address) = attribute {
            gateway = ip(address);
        } else if let RouteAttribute::Oif(index) = attribute {
            devices.push(*index);
        } else if let RouteAttribute::MultiPath(hops) = attribute {
            devices.extend(hops.iter().map(|hop| hop.interface_index));
        } else if let RouteAttribute::Priority(priority) = attribute {
            metric = *priority;
        }
    }
    if header.kind != RouteType::Unicast || table != u32::from(RouteHeader::RT_TABLE_MAIN) {
        return None;
    }
    Some(RouteState {
        destination: IpNetwork::new(destination, header.destination_prefix_length).ok()?,
        gateway,
        devices,
        metric,
    })
}

pub(crate) fn ip(address: &RouteAddress) -> Option<IpAddr> {
    match address {
        RouteAddress::Inet(ip) => Some(IpAddr::V4(*ip)),
        RouteAddress::Inet6(ip) => Some(IpAddr::V6(*ip)),
        _ => None,
    }
}

pub(crate) fn is_global_ipv6(address: &IpNetwork) -> bool {
    address.is_ipv6() && !is_link_local(address)
}

/// Returns true for link-local IPv6 addresses, which the kernel assigns by itself
pub(crate) fn is_link_local(address: &IpNetwork) -> bool {
    match address.ip() {
        IpAddr::V4(_) => false,
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}
