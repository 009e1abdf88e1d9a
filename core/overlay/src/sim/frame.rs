//! Frames of the simulation.

use model::Mac;
use openvswitch_sys::uapi::{ETH_P_IP, ETH_P_IPV6};
use openvswitch_sys::{Masked, Pattern, PortNo, Tag, TunnelKey, Vlans};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Frame {
    pub(crate) src: Mac,
    pub(crate) dst: Mac,
    /// Tags, outermost first
    pub(crate) tags: Vec<Tag>,
    pub(crate) payload: Payload,
    /// Length with the Ethernet header
    pub(crate) len: u16,
    /// True for the DF flag
    pub(crate) whole: bool,
    /// True for an ICMP "too big" about another frame
    pub(crate) too_big: Option<u16>,
}

/// Headers under the tags, and what conntrack says about them
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Payload {
    pub(crate) ethertype: Option<u16>,
    /// The sender inside of ARP, if it is not the source of the frame
    pub(crate) arp_sender: Option<Mac>,
    pub(crate) addresses: [u32; 2],
    /// Source, destination, and the target of neighbor discovery
    pub(crate) ipv6: [u128; 3],
    pub(crate) icmpv6_type: u8,
    pub(crate) protocol: u8,
    pub(crate) ports: [u16; 2],
    pub(crate) tcp_flags: u16,
    /// With the bits of NAT that an action with NAT finds
    pub(crate) ct_state: u32,
    pub(crate) ct_mark: u32,
}

impl Frame {
    pub(crate) fn new(src: Mac, dst: Mac) -> Self {
        Self {
            src,
            dst,
            tags: vec![],
            payload: Payload {
                ethertype: Some(ETH_P_IP),
                ..Payload::default()
            },
            len: 100,
            whole: false,
            too_big: None,
        }
    }

    /// Returns the tags as the kernel parses them: at most two
    pub(crate) fn vlans(&self) -> Vlans {
        match *self.tags.as_slice() {
            [] => Vlans::None,
            [outer] => Vlans::One(outer),
            [outer, inner, ..] => Vlans::Two(outer, inner),
        }
    }

    /// Returns its key in the first stage
    pub(crate) fn key(&self, in_port: PortNo, tunnel: Option<TunnelKey>) -> Pattern {
        let payload = self.payload;
        let mut key = Pattern::after(0).to(self.dst);
        key.in_port = Some(in_port);
        key.tunnel = tunnel;
        key.src = Some(self.src);
        key.vlans = self.vlans();
        key.ethertype = payload.ethertype;
        key.ct_state = Masked::exact(0);
        key.ct_mark = Masked::exact(0);
        key.arp_sender = payload.arp_sender.or(key.src);
        [key.ip_src, key.ip_dst] = payload.addresses.map(Masked::exact);
        if payload.ethertype == Some(ETH_P_IPV6) {
            [key.ipv6_src, key.ipv6_dst, key.nd_target] = payload.ipv6.map(Masked::exact);
            key.icmpv6_type = Masked::exact(payload.icmpv6_type);
        }
        key.protocol = Masked::exact(payload.protocol);
        [key.src_port, key.dst_port] = payload.ports.map(Masked::exact);
        key.tcp_flags = Masked::exact(payload.tcp_flags);
        key
    }
}
