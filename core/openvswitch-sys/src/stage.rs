//! Stages of a datapath that asks conntrack before it delivers a packet.
//!
//! ```text
//! First(type)   RECIRC_ID 0, the fields of a FlowKey, ETHERTYPE     ct,recirc(port)
//! Delivery      RECIRC_ID port, CT_STATE +rpl or -rpl               output
//! ```
//! The kernel accepts `ct` only in a flow that matches the Ethernet type, and a flow that does not match `RECIRC_ID`
//! also matches recirculated packets.

use crate::attr::{AttrWriter, Attrs};
use crate::check::Check;
use crate::key::PortNo;
use crate::uapi::*;

/// Place of a flow on the way of a packet through the datapath
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Stage {
    /// The only flow of its packets, which have any Ethernet type
    #[default]
    Only,
    /// The first flow of packets with this Ethernet type under their tags
    First(u16),
    /// The flow of packets on their way to a port, after conntrack; see [`FlowKey::delivery`](crate::FlowKey::delivery)
    Delivery {
        /// The packets are replies in a connection that the host knows
        is_reply: bool,
    },
    /// The second flow of packets that network policies apply to
    Checked(Check),
}

impl Stage {
    /// Returns the Ethernet type under the tags, if the stage matches it
    pub const fn ethertype(self) -> Option<u16> {
        match self {
            Self::First(ethertype) => Some(ethertype),
            Self::Checked(check) => Some(check.ethertype()),
            Self::Only | Self::Delivery { .. } => None,
        }
    }

    /// Returns false if the kernel has no flow for this stage: for 802.2 frames, and those that end within a tag
    pub const fn fits_a_flow(self) -> bool {
        match self {
            Self::First(ETH_P_8021Q | ETH_P_8021AD) => false,
            Self::First(ethertype) => ethertype >= ETH_P_802_3_MIN,
            Self::Only | Self::Delivery { .. } | Self::Checked(_) => true,
        }
    }
}

/// Returns the port to which a recirculated packet is on its way, and whether it is a reply
pub(crate) fn read_delivery(key: Attrs<'_>) -> Option<(PortNo, bool)> {
    let port = key
        .u32(OVS_KEY_ATTR_RECIRC_ID)
        .filter(|id| (1..Check::SOURCE).contains(id))?;
    let state = key.u32(OVS_KEY_ATTR_CT_STATE).unwrap_or_default();
    Some((PortNo(port), state & OVS_CS_F_REPLY_DIR != 0))
}

/// Appends the attributes that [`read_delivery`] reads
pub(crate) fn write_delivery(w: &mut AttrWriter<'_>, port: PortNo, is_reply: bool) {
    w.put_u32(OVS_KEY_ATTR_RECIRC_ID, port.0);
    w.put_u32(
        OVS_KEY_ATTR_CT_STATE,
        if is_reply { OVS_CS_F_REPLY_DIR } else { 0 },
    );
}

/// Appends the empty header that the kernel demands in a key with this Ethernet type
pub(crate) fn write_header(w: &mut AttrWriter<'_>, ethertype: u16) {
    match ethertype {
        ETH_P_IP => w.put(OVS_KEY_ATTR_IPV4, &[0; 12]),
        ETH_P_IPV6 => w.put(OVS_KEY_ATTR_IPV6, &[0; 40]),
        ETH_P_ARP | ETH_P_RARP => w.put(OVS_KEY_ATTR_ARP, &[0; 24]),
        ETH_P_MPLS_UC | ETH_P_MPLS_MC => w.put(OVS_KEY_ATTR_MPLS, &[0; 4]),
        ETH_P_NSH => w.nest(OVS_KEY_ATTR_NSH, |_w| {}),
        _unparsed => {}
    }
}
