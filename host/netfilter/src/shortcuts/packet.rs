//! The kinds of packets that shortcuts take past each hook, and what is known about them.

use std::collections::BTreeMap;

use libc::{
    IFNAMSIZ, NF_INET_FORWARD, NF_INET_LOCAL_IN, NF_INET_LOCAL_OUT, NF_INET_POST_ROUTING,
    NF_INET_PRE_ROUTING, NFPROTO_BRIDGE, NFPROTO_INET, NFPROTO_IPV4, NFPROTO_IPV6, NFPROTO_NETDEV, c_int,
};
use model::IfName;

use super::bits::Bits;
use super::rule::{Field, Layer};
use super::{Layout, Way};

// The bits of `ct state`
const ESTABLISHED: u32 = 1 << 1;
const NEW: u32 = 1 << 3;
pub(super) const UNTRACKED: u32 = 1 << 6;

const NF_INET_INGRESS: c_int = 5;
const NF_NETDEV_EGRESS: c_int = 1;
const PACKET_HOST: u8 = 0;
const PACKET_OTHERHOST: u8 = 3;
const ACK: u8 = 0x10;
const FIN_SYN_RST: u8 = 0x07;
const DONT_FRAGMENT: u8 = 0x40;
const ECN: u8 = 0x03;

/// The place of a base chain
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hook {
    pub(super) family: c_int,
    pub(super) number: c_int,
    pub(super) priority: c_int,
    /// Beginnings of the names of its devices; a whole name ends with a zero
    pub(super) devices: Vec<Vec<u8>>,
}

impl Hook {
    /// Returns true if its packets depend on the ports and tunnels of a layout
    pub(super) const fn is_below_ip(&self) -> bool {
        matches!(
            (self.family, self.number),
            (NFPROTO_NETDEV | NFPROTO_BRIDGE, _) | (NFPROTO_INET, NF_INET_INGRESS)
        )
    }
}

/// All that the accelerator carries on a host
#[derive(Debug, Clone)]
pub(super) struct Traffic {
    pub(super) layout: Layout,
    pub(super) has_untracked_connections: bool,
    /// Of the switch and the cards
    indexes: BTreeMap<IfName, u32>,
}

/// A kind of packets at a hook; none stands for any value
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Packet {
    pub(super) way: Way,
    is_ipv6: bool,
    transport: Transport,
    /// The family that the hook reports
    family: Option<u8>,
    state: Option<u32>,
    link_type: Option<u8>,
    input: Option<Device>,
    output: Option<Device>,
    bridge: Option<Device>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Transport {
    /// Segments between the handshake and the end of a connection
    MidstreamTcp,
    AnyTcp,
    Udp,
    Vxlan {
        port: u16,
        is_arriving: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Device {
    name: [Bits; IFNAMSIZ],
    index: Option<u32>,
}

impl Traffic {
    /// Looks up the devices in the calling thread's network namespace
    pub(super) fn new(layout: &Layout) -> Self {
        let with_index =
            |name: &IfName| Some((name.clone(), nix::net::if_::if_nametoindex(name.as_str()).ok()?));
        Self {
            layout: layout.clone(),
            has_untracked_connections: false,
            indexes: layout
                .cards
                .iter()
                .chain([&layout.switch])
                .filter_map(with_index)
                .collect(),
        }
    }

    /// Returns the way of connections through the hooks of IP
    ///
    /// On a bridge, br_netfilter counts as active: turning it on causes no event.
    pub(super) const fn forwarding_way(&self) -> Way {
        if self.layout.is_bridge {
            Way::Switched
        } else {
            Way::Routed
        }
    }

    /// Returns the kinds of packets that skip a hook
    pub(super) fn at(&self, hook: &Hook) -> Vec<Packet> {
        match (hook.family, hook.number) {
            (NFPROTO_NETDEV, NF_NETDEV_EGRESS) => self.at_devices(hook, false),
            (NFPROTO_NETDEV, _) | (NFPROTO_INET, NF_INET_INGRESS) => self.at_devices(hook, true),
            (NFPROTO_BRIDGE, _) if self.layout.is_bridge => self.at_bridge(hook),
            (NFPROTO_INET | NFPROTO_IPV4 | NFPROTO_IPV6, _) => self.at_ip(hook),
            _ => Vec::new(),
        }
    }

    fn at_ip(&self, hook: &Hook) -> Vec<Packet> {
        let is_arriving = matches!(hook.number, NF_INET_PRE_ROUTING | NF_INET_LOCAL_IN);
        let mut packets = Vec::new();
        if hook.number != NF_INET_FORWARD {
            let vxlan = self.vxlan(Way::Tunnel, is_arriving);
            let cards = self.layout.cards.iter();
            packets.extend(cards.map(|card| vxlan.clone().on(self.device(card), is_arriving)));
            packets.extend(self.layout.cards.is_empty().then_some(vxlan));
        }
        if !matches!(hook.number, NF_INET_LOCAL_IN | NF_INET_LOCAL_OUT) {
            let switch = self.device(&self.layout.switch);
            let mut passages = vec![(self.forwarding_way(), switch, switch)];
            for card in self.layout.cards.iter().map(|card| self.device(card)) {
                passages.extend([(Way::Outside, card, switch), (Way::Outside, switch, card)]);
            }
            for (way, input, output) in passages {
                let connections = Packet::of_connections(&way, Transport::MidstreamTcp);
                packets.extend(connections.into_iter().map(|packet| Packet {
                    input: (hook.number != NF_INET_POST_ROUTING).then_some(input),
                    output: (!is_arriving).then_some(output),
                    // br_netfilter presents frames for other stations like this too.
                    link_type: Some(PACKET_HOST),
                    ..packet
                }));
            }
        }
        let is_before_conntrack = matches!(hook.number, NF_INET_PRE_ROUTING | NF_INET_LOCAL_OUT)
            && hook.priority <= libc::NF_IP_PRI_CONNTRACK;
        let mut kinds = Vec::new();
        for packet in packets {
            let family = if packet.is_ipv6 {
                NFPROTO_IPV6
            } else {
                NFPROTO_IPV4
            };
            if [family, NFPROTO_INET].contains(&hook.family) {
                kinds.extend(self.states(packet.transport).into_iter().map(|state| Packet {
                    family: Some(family as u8),
                    state: (!is_before_conntrack).then_some(state),
                    ..packet.clone()
                }));
            }
        }
        kinds
    }

    fn states(&self, transport: Transport) -> Vec<u32> {
        let mut states = match transport {
            // No packet answers to the source port.
            Transport::Vxlan { .. } => return vec![NEW, UNTRACKED],
            Transport::MidstreamTcp => vec![ESTABLISHED],
            // Datagrams stay new until one is answered.
            Transport::Udp | Transport::AnyTcp => vec![NEW, ESTABLISHED],
        };
        states.extend(self.has_untracked_connections.then_some(UNTRACKED));
        states
    }

    /// One device stands for all ports, so that the cost does not grow with their pairs
    fn at_bridge(&self, hook: &Hook) -> Vec<Packet> {
        let ports = self.layout.ports.iter().chain(&self.layout.tunnels);
        let port = ports.map(|name| self.device(name)).reduce(Device::or);
        let way = match hook.number {
            libc::NF_BR_LOCAL_IN | libc::NF_BR_LOCAL_OUT => Way::Routed,
            _ => Way::Switched,
        };
        let packets = Packet::of_connections(&way, Transport::MidstreamTcp).into_iter();
        let packets = packets.map(|packet| Packet {
            input: port.filter(|_| hook.number <= libc::NF_BR_FORWARD),
            output: port.filter(|_| hook.number >= libc::NF_BR_FORWARD),
            bridge: Some(self.device(&self.layout.switch)),
            ..packet
        });
        packets.flat_map(Packet::into_unicast).collect()
    }

    fn at_devices(&self, hook: &Hook, is_arriving: bool) -> Vec<Packet> {
        let layout = &self.layout;
        let ports = layout.ports.iter().filter(|_| is_arriving);
        let mut kinds = Vec::new();
        for name in ports
            .chain(&layout.tunnels)
            .chain(&layout.cards)
            .chain([&layout.switch])
        {
            if !hook.devices.iter().any(|start| padded(name).starts_with(start)) {
                continue;
            }
            let way = Way::Device(name.clone());
            let packets = if layout.cards.contains(name) {
                let mut packets = Packet::of_connections(&Way::Outside, Transport::MidstreamTcp);
                packets.push(self.vxlan(way, is_arriving));
                packets
            } else if layout.tunnels.contains(name) {
                // The lease for a neighbor also serves the first packets of connections.
                Packet::of_connections(&way, Transport::AnyTcp)
            } else {
                Packet::of_connections(&way, Transport::MidstreamTcp)
            };
            let packets = packets
                .into_iter()
                .map(|packet| packet.on(self.device(name), is_arriving));
            match is_arriving {
                true => kinds.extend(packets.flat_map(Packet::into_unicast)),
                false => kinds.extend(packets),
            }
        }
        kinds
    }

    fn vxlan(&self, way: Way, is_arriving: bool) -> Packet {
        let port = self.layout.vxlan_port;
        Packet {
            link_type: is_arriving.then_some(PACKET_HOST),
            ..Packet::new(way, false, Transport::Vxlan { port, is_arriving })
        }
    }

    fn device(&self, name: &IfName) -> Device {
        Device {
            name: padded(name).map(Bits::exactly),
            index: self.indexes.get(name).copied(),
        }
    }
}

fn padded(name: &IfName) -> [u8; IFNAMSIZ] {
    std::array::from_fn(|at| name.as_str().as_bytes().get(at).copied().unwrap_or(0))
}

impl Device {
    fn or(self, other: Self) -> Self {
        Self {
            name: std::array::from_fn(|at| self.name[at].or(other.name[at])),
            index: None,
        }
    }
}

impl Packet {
    /// Returns the value of a field
    pub(super) fn load(&self, field: &Field) -> Vec<Bits> {
        let word = |value: u32| Bits::of(&value.to_ne_bytes());
        let byte = |value: u8| Bits::of(&[value]);
        let name = |device: Device| device.name.to_vec();
        let local_if = |arrives: bool| {
            matches!(self.transport, Transport::Vxlan { is_arriving, .. } if is_arriving == arrives)
                .then(|| word(libc::RTN_LOCAL.into()))
        };
        let known = match field {
            Field::Constant(bytes) => Some(Bits::of(bytes)),
            Field::Payload {
                layer,
                offset,
                length,
            } => Some(
                (*offset..offset + length)
                    .map(|at| self.payload(*layer, at))
                    .collect(),
            ),
            Field::EtherType => Some(Bits::of(&self.ether_type())),
            Field::Family => self.family.map(byte),
            Field::Protocol => Some(byte(self.protocol())),
            Field::PacketType => self.link_type.map(byte),
            Field::State => self.state.map(word),
            Field::InputName => self.input.map(name),
            Field::OutputName => self.output.map(name),
            Field::InputIndex => self.input.and_then(|device| device.index).map(word),
            Field::OutputIndex => self.output.and_then(|device| device.index).map(word),
            Field::InputBridge => self.input.and(self.bridge).map(name),
            Field::OutputBridge => self.output.and(self.bridge).map(name),
            Field::SourceType => local_if(false),
            Field::DestinationType => local_if(true),
            Field::Steady => None,
        };
        // No such field is longer than a name.
        known.unwrap_or_else(|| vec![Bits::STEADY; IFNAMSIZ])
    }

    pub(super) const fn is_vxlan(&self) -> bool {
        matches!(self.transport, Transport::Vxlan { .. })
    }

    const fn new(way: Way, is_ipv6: bool, transport: Transport) -> Self {
        Self {
            way,
            is_ipv6,
            transport,
            family: None,
            state: None,
            link_type: None,
            input: None,
            output: None,
            bridge: None,
        }
    }

    fn of_connections(way: &Way, tcp: Transport) -> Vec<Self> {
        let of_version =
            |is_ipv6| [tcp, Transport::Udp].map(|transport| Self::new(way.clone(), is_ipv6, transport));
        [false, true].map(of_version).concat()
    }

    fn on(self, device: Device, is_arriving: bool) -> Self {
        Self {
            input: is_arriving.then_some(device),
            output: (!is_arriving).then_some(device),
            ..self
        }
    }

    fn into_unicast(self) -> [Self; 2] {
        [PACKET_HOST, PACKET_OTHERHOST].map(|link_type| Self {
            link_type: Some(link_type),
            ..self.clone()
        })
    }

    const fn ether_type(&self) -> [u8; 2] {
        let ether_type = if self.is_ipv6 {
            libc::ETH_P_IPV6
        } else {
            libc::ETH_P_IP
        };
        (ether_type as u16).to_be_bytes()
    }

    const fn protocol(&self) -> u8 {
        match self.transport {
            Transport::MidstreamTcp | Transport::AnyTcp => libc::IPPROTO_TCP as u8,
            Transport::Udp | Transport::Vxlan { .. } => libc::IPPROTO_UDP as u8,
        }
    }

    /// The accelerator takes no multicast, tags, options or fragments; a lease is for one DSCP, DF and TTL
    fn payload(&self, layer: Layer, at: usize) -> Bits {
        match layer {
            Layer::Link => match at {
                0 => Bits::STEADY.with_known(1, 0), // group bit
                1..12 => Bits::STEADY,
                12..14 => Bits::exactly(self.ether_type()[at - 12]),
                _ => self.payload(Layer::Network, at - 14),
            },
            Layer::Network if self.is_ipv6 => match at {
                0 | 7..40 => Bits::STEADY, // DSCP, hop limit, addresses
                1 => Bits::varying(0x3f),  // ECN, flow label
                2..6 => Bits::VARYING,     // flow label, length
                6 => Bits::exactly(self.protocol()),
                _ => self.payload(Layer::Transport, at - 40),
            },
            Layer::Network => match at {
                0 => Bits::exactly(0x45),
                1 => Bits::varying(ECN),
                2..6 | 10..12 => Bits::VARYING, // length, id, checksum
                6 => Bits::STEADY.with_known(!DONT_FRAGMENT, 0),
                7 => Bits::exactly(0),
                8 | 12..20 => Bits::STEADY, // TTL, addresses
                9 => Bits::exactly(self.protocol()),
                _ => self.payload(Layer::Transport, at - 20),
            },
            Layer::Transport => match (self.transport, at) {
                (Transport::Vxlan { port, .. }, 2..4) => Bits::exactly(port.to_be_bytes()[at - 2]),
                (Transport::Vxlan { .. }, 8..) => self.payload(Layer::Data, at - 8),
                (Transport::MidstreamTcp | Transport::AnyTcp | Transport::Udp, 0..4) => Bits::STEADY, // ports
                (Transport::MidstreamTcp, 13) => Bits::VARYING.with_known(ACK | FIN_SYN_RST, ACK),
                _ => Bits::VARYING,
            },
            Layer::Data if self.is_vxlan() && at < 8 => Bits::STEADY, // flags, VNI
            Layer::Data => Bits::VARYING,
        }
    }
}
