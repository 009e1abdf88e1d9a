//! The fields by which a flow checks a recirculated packet against network policies.
//!
//! ```text
//! Arp          RECIRC_ID SOURCE        ARP{sender's MAC and address}
//! Source       RECIRC_ID SOURCE        IPV4{source}
//! Connection   RECIRC_ID CONNECTION    CT_STATE  CT_MARK  IPV4{addresses, protocol}  ports by prefix  SYN
//! ```
//! A checking flow also has all fields of the packet's first flow, so its actions can send the packet anywhere.

use std::fmt;
use std::net::Ipv4Addr;

use model::Mac;

use crate::attr::{AttrWriter, Attrs};
use crate::key::{Side, under_tags};
use crate::uapi::*;

/// Bit in the mark of the connections that the datapath has committed, which do not pass the host
pub const DIRECT_MARK: u32 = 0x2000_0000;

/// Fields of a recirculated packet
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Check {
    /// The sender inside of ARP
    Arp(Mac, Ipv4Addr),
    /// The source of an IPv4 packet that conntrack has not seen
    Source(Ipv4Addr),
    /// An IPv4 packet after conntrack
    Connection(Tracked),
}

/// An IPv4 packet with the state of its connection
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tracked {
    /// Source and destination
    pub addresses: [Ipv4Addr; 2],
    /// Number of the IP protocol
    pub protocol: u8,
    /// Source and destination
    pub ports: [PortPrefix; 2],
    /// The bits new, related, reply and invalid of `OVS_KEY_ATTR_CT_STATE`
    pub state: u32,
    /// The connection has [`DIRECT_MARK`]
    pub is_direct: bool,
    /// A TCP segment without SYN in a connection that is new to conntrack
    pub is_midstream: bool,
}

/// The ports that begin with some bits
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PortPrefix {
    first: u16,
    bits: u8,
}

impl PortPrefix {
    /// Returns the ports that have the same leading bits as this one, of at most 16
    pub fn new(port: u16, bits: u8) -> Self {
        let any = Self { first: 0, bits };
        Self {
            first: port & any.mask(),
            bits,
        }
    }

    /// Returns the lowest of the ports
    pub const fn first(self) -> u16 {
        self.first
    }

    fn mask(self) -> u16 {
        !u16::MAX.checked_shr(self.bits.into()).unwrap_or(0)
    }
}

impl Tracked {
    /// Returns true if the state has this bit, one of `OVS_CS_F_*`
    pub const fn is(&self, flag: u32) -> bool {
        self.state & flag != 0
    }

    const fn has_flags(&self) -> bool {
        self.protocol == TCP && self.is(OVS_CS_F_NEW)
    }
}

impl Check {
    /// Id of the recirculation to [`Self::Arp`] and [`Self::Source`]; those of deliveries are numbers of ports
    pub const SOURCE: u32 = 0x1_0000;
    /// Id of the recirculation to [`Self::Connection`]
    pub const CONNECTION: u32 = 0x1_0001;

    /// Reads the key of a packet; none unless it was recirculated for a check
    pub fn of_packet(key: Attrs<'_>) -> Option<Self> {
        Self::read(key, None)
    }

    /// Returns the id of its recirculation
    pub const fn id(&self) -> u32 {
        match self {
            Self::Arp(..) | Self::Source(_) => Self::SOURCE,
            Self::Connection(_) => Self::CONNECTION,
        }
    }

    /// Returns the Ethernet type of its packets
    pub const fn ethertype(&self) -> u16 {
        match self {
            Self::Arp(..) => ETH_P_ARP,
            Self::Source(_) | Self::Connection(_) => ETH_P_IP,
        }
    }

    pub(crate) fn read(key: Attrs<'_>, mask: Option<Attrs<'_>>) -> Option<Self> {
        let id = key
            .u32(OVS_KEY_ATTR_RECIRC_ID)
            .filter(|id| [Self::SOURCE, Self::CONNECTION].contains(id))?;
        let inner = under_tags(key);
        if let Some(arp) = inner.value(OVS_KEY_ATTR_ARP).filter(|_arp| id == Self::SOURCE) {
            let mac = Mac::new(arp.get(10..16)?.try_into().ok()?);
            return Some(Self::Arp(mac, (*arp.first_chunk::<4>()?).into()));
        }
        let [a, b, c, d, e, f, g, h, protocol, ..] = inner.array::<12>(OVS_KEY_ATTR_IPV4)?;
        if id == Self::SOURCE {
            return Some(Self::Source([a, b, c, d].into()));
        }
        let ports = |attrs: Attrs<'_>| {
            let [a, b, c, d] = ports_attribute(protocol)
                .and_then(|kind| attrs.array(kind))
                .unwrap_or_default();
            [[a, b], [c, d]].map(u16::from_be_bytes)
        };
        let exact = if ports_attribute(protocol).is_some() {
            u16::MAX
        } else {
            0
        };
        let (values, masks) = (
            ports(inner),
            mask.map_or([exact; 2], |mask| ports(under_tags(mask))),
        );
        let flags = inner.array(OVS_KEY_ATTR_TCP_FLAGS).map_or(0, u16::from_be_bytes);
        let mut tracked = Tracked {
            addresses: [[a, b, c, d].into(), [e, f, g, h].into()],
            protocol,
            ports: [0, 1].map(|at| PortPrefix::new(values[at], masks[at].leading_ones() as u8)),
            state: key.u32(OVS_KEY_ATTR_CT_STATE).unwrap_or_default() & STATES,
            is_direct: key.u32(OVS_KEY_ATTR_CT_MARK).unwrap_or_default() & DIRECT_MARK != 0,
            is_midstream: false,
        };
        tracked.is_midstream = tracked.has_flags() && flags & SYN == 0;
        Some(Self::Connection(tracked))
    }

    /// Appends the attributes that stand outside of all tags
    pub(crate) fn write_metadata(&self, w: &mut AttrWriter<'_>, side: Side) {
        w.put_u32(OVS_KEY_ATTR_RECIRC_ID, side.pick(self.id(), u32::MAX));
        if let Self::Connection(tracked) = self {
            w.put_u32(OVS_KEY_ATTR_CT_STATE, side.pick(tracked.state, STATES));
            let is_set = side.pick(tracked.is_direct, true);
            w.put_u32(OVS_KEY_ATTR_CT_MARK, if is_set { DIRECT_MARK } else { 0 });
        }
    }

    /// Appends the attributes that follow the Ethernet type
    pub(crate) fn write_headers(&self, w: &mut AttrWriter<'_>, side: Side) {
        let address = |address: Ipv4Addr| side.of(address.octets());
        let tracked = match *self {
            Self::Arp(mac, sender) => {
                let arp = [&address(sender)[..], &[0; 6], &side.of(mac.octets()), &[0; 8]];
                return w.put(OVS_KEY_ATTR_ARP, &arp.concat());
            }
            Self::Source(source) => {
                return w.put(
                    OVS_KEY_ATTR_IPV4,
                    [address(source), [0; 4], [0; 4]].as_flattened(),
                );
            }
            Self::Connection(tracked) => tracked,
        };
        let [source, destination] = tracked.addresses.map(address);
        let rest = [side.pick(tracked.protocol, u8::MAX), 0, 0, 0];
        w.put(OVS_KEY_ATTR_IPV4, [source, destination, rest].as_flattened());
        // The kernel demands the headers that it parses, also if they are wildcards.
        if let Some(kind) = ports_attribute(tracked.protocol) {
            let ports = tracked
                .ports
                .map(|port| side.pick(port.first, port.mask()).to_be_bytes());
            w.put(kind, ports.as_flattened());
        }
        if tracked.protocol == TCP {
            let has_syn = tracked.has_flags() && side.pick(!tracked.is_midstream, true);
            w.put(
                OVS_KEY_ATTR_TCP_FLAGS,
                &(if has_syn { SYN } else { 0 }).to_be_bytes(),
            );
        } else if tracked.protocol == ICMP {
            w.put(OVS_KEY_ATTR_ICMP, &[0; 2]);
        }
    }
}

/// Prints the fields with the names that `ovs-dpctl` gives them
impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tracked = match self {
            Self::Arp(mac, address) => return write!(f, "arp(sip={address},sha={mac})"),
            Self::Source(address) => return write!(f, "ipv4(src={address})"),
            Self::Connection(tracked) => tracked,
        };
        f.write_str("ct_state(")?;
        for (flag, name) in [
            (OVS_CS_F_NEW, "new"),
            (OVS_CS_F_RELATED, "rel"),
            (OVS_CS_F_REPLY_DIR, "rpl"),
            (OVS_CS_F_INVALID, "inv"),
        ] {
            write!(f, "{}{name}", if tracked.is(flag) { '+' } else { '-' })?;
        }
        let ([source, destination], protocol) = (tracked.addresses, tracked.protocol);
        write!(f, "),ipv4(src={source},dst={destination},proto={protocol})")?;
        for (port, name) in tracked.ports.into_iter().zip(["tp_src", "tp_dst"]) {
            match port.bits {
                0 => {}
                16 => write!(f, ",{name}({})", port.first)?,
                _some => write!(f, ",{name}({}/{:#x})", port.first, port.mask())?,
            }
        }
        match tracked.is_midstream {
            true => f.write_str(",tcp_flags(-syn)"),
            false => Ok(()),
        }
    }
}

pub(crate) const fn ports_attribute(protocol: u8) -> Option<u16> {
    match protocol {
        TCP => Some(OVS_KEY_ATTR_TCP),
        UDP => Some(OVS_KEY_ATTR_UDP),
        SCTP => Some(OVS_KEY_ATTR_SCTP),
        _without_ports => None,
    }
}

const STATES: u32 = OVS_CS_F_NEW | OVS_CS_F_RELATED | OVS_CS_F_REPLY_DIR | OVS_CS_F_INVALID;
/// Flag of the first segments of a TCP connection
pub const SYN: u16 = 0x02;
pub(crate) const ICMP: u8 = 1;
pub(crate) const TCP: u8 = 6;
const UDP: u8 = 17;
const SCTP: u8 = 132;
