//! The flows for IPv6: each is planned for an IPv4 twin of its packet, and then turned back.
//!
//! | packet | is planned like |
//! |---|---|
//! | neighbor discovery | ARP from the address that it claims |
//! | between link-local addresses | a protocol that no rule can allow |
//! | any other | IPv4 between the [twins](policy::Twins) of its addresses, under the rules for IPv6 |
//!
//! A flow also matches the fields that have decided among these three, so it overlaps no other.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use model::Mac;
use openvswitch_sys::uapi::{ETH_P_ARP, ETH_P_IP, ETH_P_IPV6};
use openvswitch_sys::{Masked, Pattern};
use policy::discovery::{HARMLESS, NEIGHBOR_ADVERTISEMENT, NEIGHBOR_SOLICITATION, OF_ROUTERS};
use policy::{FrameFault, ICMPV6, Ipv6Attempt, Twins};

use super::connections::{ICMP, SCTP, TCP};
use super::source::forged;
use super::{Finding, Lane, Life, Planned, Stage};
use crate::DropReason;
use crate::switch::Guards;
use crate::switch::decide::State;

/// The protocol that the kernel reports if a chain of extension headers has no end within the packet
const NO_NEXT_HEADER: u8 = 59;

const PACKET_TOO_BIG: u8 = 2;
const ECHO_REQUEST: u8 = 128;
const ECHO_REPLY: u8 = 129;

/// The first address of a class, and the length of its prefix
const LINK_LOCAL: (u128, u32) = (0xfe80 << 112, 10);
const MULTICAST: (u128, u32) = (0xff << 120, 8);

/// The version of IP whose rules judge a packet
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::switch) enum Version {
    Ipv4,
    Ipv6,
}

/// The treatment of an IPv6 packet
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Treatment {
    LikeIpv4,
    /// With the address that it claims, unless any container may do so
    LikeArp(Option<Ipv6Addr>),
    Unjudged,
    /// No container with a guard may send it
    Forbidden(FrameFault),
}

/// Decides the treatment of a packet, and collects the bits that this depends on
struct Classifier<'a> {
    packet: &'a Pattern,
    read: Pattern,
}

impl Version {
    pub(in crate::switch) const ALL: [Self; 2] = [Self::Ipv4, Self::Ipv6];

    /// Returns the version of a packet that is being planned; a twin keeps its IPv6 addresses
    pub(super) fn of(packet: &Pattern) -> Self {
        if packet.ipv6_src.is_any() {
            Self::Ipv4
        } else {
            Self::Ipv6
        }
    }

    pub(in crate::switch) const fn icmp(self) -> u8 {
        match self {
            Self::Ipv4 => ICMP,
            Self::Ipv6 => ICMPV6,
        }
    }
}

impl State {
    /// Returns true if IPv6 takes the same stages as IPv4
    pub(super) fn tracks_ipv6(&self) -> bool {
        match &self.guards {
            Some(guards) => guards.ipv6.is_some(),
            None => self.returns_replies && self.has_ipv6,
        }
    }

    pub(super) fn ipv6_flow(&self, packet: &Pattern) -> Result<Planned, DropReason> {
        let mut classifier = Classifier {
            packet,
            read: Pattern::default(),
        };
        let sender = packet.in_port.filter(|port| self.guard(*port).is_some());
        let treatment = match Stage::of(packet) {
            Some(Stage::Destination(Lane::Unjudged)) => Treatment::Unjudged,
            _ if self.guards.is_none() => Treatment::LikeIpv4,
            Some(Stage::Source) if self.distrusts_ipv6_of(packet) => Treatment::Unjudged,
            Some(Stage::Source) => classifier.as_sent(sender.is_some()),
            Some(Stage::Destination(Lane::Cleared | Lane::Tunnel | Lane::Sleeve(_))) => {
                classifier.as_received()
            }
            _ => Treatment::LikeIpv4,
        };
        let mut planned = self.plan_in_stage(&self.twin(packet, treatment))?;
        if planned.pattern.ethertype.is_some() {
            planned.pattern = self.turned_back(planned.pattern, &classifier, treatment);
        }
        name_ipv6_addresses(&mut planned, packet, treatment);
        Ok(match (treatment, sender) {
            (Treatment::Forbidden(fault), Some(port)) if self.enforced().is_some() => forged(port, fault),
            (Treatment::Forbidden(fault), Some(port)) => planned.reporting(port, fault),
            (Treatment::Unjudged, _) if planned.pattern.ethertype.is_some() => planned.at_most(Life::Lasting),
            (_, _) => planned,
        })
    }

    /// Returns true for the frames of a station on a host that does not check their IPv6 sources
    pub(super) fn distrusts_ipv6_of(&self, packet: &Pattern) -> bool {
        let checked = self.enforced().and_then(Guards::checked_senders);
        checked.is_some_and(|checked| !checked.contains(&packet.src.unwrap_or(Mac::ZERO)))
            && packet.in_port.is_some_and(|port| !self.is_local(port))
    }

    /// Returns the IPv6 packets whose flows exist ahead if that of a sample of IPv4 or ARP does
    pub(in crate::switch) fn ipv6_samples(&self, sample: &Pattern) -> Vec<Pattern> {
        let is_broadcast = sample.dst() == Mac::BROADCAST;
        let has_own_flows = self.tracks_ipv6() && sample.ethertype.is_some() || self.has_ipv6 && is_broadcast;
        if !has_own_flows || self.is_being_steered(sample) {
            return Vec::new();
        }
        let derived = |ipv4: Masked<u32>| {
            let address = self
                .twins()
                .map(|twins| twins.prefix().address(ipv4.value().into()));
            Masked::exact(address.map_or(0, Ipv6Addr::to_bits))
        };
        let mut packet = sample.of_type(ETH_P_IPV6);
        packet.ipv6_src = derived(sample.ip_src);
        packet.ipv6_dst = derived(sample.ip_dst);
        packet.nd_target = packet.ipv6_src;
        if is_broadcast {
            packet = packet.to(super::floods::IPV6_GROUPS);
        }
        let with = |mut packet: Pattern, protocol, icmpv6_type| {
            packet.protocol = Masked::exact(protocol);
            packet.icmpv6_type = Masked::exact(icmpv6_type);
            packet
        };
        if !matches!(Stage::of(sample), Some(Stage::Source | Stage::Destination(_))) {
            let of_icmp = (sample.protocol.value() == ICMP).then(|| with(packet, ICMPV6, 0));
            return [packet].into_iter().chain(of_icmp).collect();
        }
        if self.guards.is_none() {
            // Without policies nothing tells discovery from other IPv6, so it takes the lane of connections.
            let mut tracked = packet;
            tracked.recirc_id = Masked::exact(Stage::Destination(Lane::Open).id());
            return [packet]
                .into_iter()
                .chain(is_broadcast.then_some(tracked))
                .collect();
        }
        if sample.ethertype == Some(ETH_P_IP) {
            let kinds = [
                (TCP, 0),
                (SCTP, 0),
                (ICMPV6, PACKET_TOO_BIG),
                (ICMPV6, ECHO_REQUEST),
            ];
            return kinds.map(|(protocol, kind)| with(packet, protocol, kind)).into();
        }
        // The kernel confirms a neighbor from its link-local address.
        if sample.ip_src.value() == 0 {
            packet.ipv6_src = Masked::exact(LINK_LOCAL.0);
            packet.nd_target = packet.ipv6_src;
        }
        [NEIGHBOR_SOLICITATION, NEIGHBOR_ADVERTISEMENT]
            .map(|kind| with(packet, ICMPV6, kind))
            .into()
    }

    fn twins(&self) -> Option<&Twins> {
        Some(&self.guards.as_ref()?.ipv6.as_ref()?.twins)
    }

    fn twin(&self, packet: &Pattern, treatment: Treatment) -> Pattern {
        let twin_of = |address: Ipv6Addr| {
            let twin = self
                .twins()
                .map_or(Ipv4Addr::UNSPECIFIED, |twins| twins.of(address));
            Masked::exact(twin.to_bits())
        };
        let mut twin = *packet;
        twin.ipv6_src = Masked::exact(packet.ipv6_src.value());
        match treatment {
            Treatment::LikeIpv4 => {
                [twin.ip_src, twin.ip_dst] = ipv6_addresses(packet).map(twin_of);
                twin.of_type(ETH_P_IP)
            }
            Treatment::LikeArp(claimed) => {
                twin.arp_sender = packet.src;
                twin.ip_src = twin_of(claimed.unwrap_or(Ipv6Addr::UNSPECIFIED));
                twin.of_type(ETH_P_ARP)
            }
            Treatment::Unjudged | Treatment::Forbidden(_) => twin,
        }
    }

    /// Returns the IPv6 packets that are treated like this one, and whose twins match a pattern
    fn turned_back(&self, of_twin: Pattern, classifier: &Classifier<'_>, treatment: Treatment) -> Pattern {
        let Classifier { packet, read } = classifier;
        let narrowed = |address: Masked<u128>, read: Masked<u128>, twin: Masked<u32>| {
            let twins = self.twins().filter(|_twins| treatment == Treatment::LikeIpv4);
            let mask = twins.map_or(0, |twins| twins.mask_around(address.value().into(), twin.mask()));
            address.widened(mask | read.mask())
        };
        let mut pattern = of_twin.of_type(ETH_P_IPV6);
        pattern.arp_sender = None;
        pattern.ip_src = Masked::default();
        pattern.ip_dst = Masked::default();
        pattern.ipv6_src = narrowed(packet.ipv6_src, read.ipv6_src, of_twin.ip_src);
        pattern.ipv6_dst = narrowed(packet.ipv6_dst, read.ipv6_dst, of_twin.ip_dst);
        pattern.protocol = packet
            .protocol
            .widened(of_twin.protocol.mask() | read.protocol.mask());
        pattern.icmpv6_type = read.icmpv6_type;
        pattern.nd_target = read.nd_target;
        pattern
    }
}

impl Classifier<'_> {
    /// Decides in the first stage, which matches the source anyway
    fn as_sent(&mut self, has_guard: bool) -> Treatment {
        let packet = self.packet;
        match self.icmpv6_type() {
            Some(kind) if is_discovery(kind) && !has_guard => Treatment::LikeArp(None),
            Some(kind) if HARMLESS.contains(&kind) => Treatment::LikeArp(None),
            // A probe for a duplicate address comes from `::`, whose twin is the sender of such a probe in ARP.
            Some(NEIGHBOR_SOLICITATION) => {
                Treatment::LikeArp(claim(packet.ipv6_src, &mut self.read.ipv6_src))
            }
            Some(NEIGHBOR_ADVERTISEMENT) => match claim(packet.nd_target, &mut self.read.nd_target) {
                // Open vSwitch hides the target of a message with a repeated option, which a receiver would accept.
                Some(Ipv6Addr::UNSPECIFIED) => Treatment::Forbidden(FrameFault::HiddenProtocol),
                claimed => Treatment::LikeArp(claimed),
            },
            Some(kind) if OF_ROUTERS.contains(&kind) => Treatment::Forbidden(FrameFault::RouterMessage),
            // conntrack could join its fragments to any of the above.
            None if packet.protocol.value() == NO_NEXT_HEADER => {
                Treatment::Forbidden(FrameFault::HiddenProtocol)
            }
            _ if self.is_from(LINK_LOCAL) && (self.is_to(LINK_LOCAL) || self.is_to(MULTICAST)) => {
                Treatment::Unjudged
            }
            _ => Treatment::LikeIpv4,
        }
    }

    /// Decides in the stage by destination, after the sender's host has checked the packet
    fn as_received(&mut self) -> Treatment {
        match self.icmpv6_type() {
            Some(kind) if is_discovery(kind) => Treatment::LikeArp(None),
            _ if (self.is_to(LINK_LOCAL) || self.is_to(MULTICAST)) && self.is_from(LINK_LOCAL) => {
                Treatment::Unjudged
            }
            _ => Treatment::LikeIpv4,
        }
    }

    /// Reads so few bits that TCP and UDP share a flow, and so do all errors, and both kinds of echo
    fn icmpv6_type(&mut self) -> Option<u8> {
        let Pattern {
            protocol,
            icmpv6_type,
            ..
        } = *self.packet;
        self.read.protocol = protocol.widened(match protocol.value() {
            ICMPV6 | NO_NEXT_HEADER => u8::MAX,
            other => !(0x7f >> (other ^ ICMPV6).leading_zeros()),
        });
        if protocol.value() != ICMPV6 {
            return None;
        }
        self.read.icmpv6_type = icmpv6_type.widened(match icmpv6_type.value() {
            ..ECHO_REQUEST => 0x80,
            ECHO_REQUEST | ECHO_REPLY => 0xfe,
            _ => u8::MAX,
        });
        Some(icmpv6_type.value())
    }

    fn is_from(&mut self, class: (u128, u32)) -> bool {
        is_in(class, self.packet.ipv6_src, &mut self.read.ipv6_src)
    }

    fn is_to(&mut self, class: (u128, u32)) -> bool {
        is_in(class, self.packet.ipv6_dst, &mut self.read.ipv6_dst)
    }
}

pub(super) fn is_discovery(kind: u8) -> bool {
    matches!(kind, NEIGHBOR_SOLICITATION | NEIGHBOR_ADVERTISEMENT) || HARMLESS.contains(&kind)
}

/// Tests an address for a prefix, and adds the bits up to the first difference to `read`
fn is_in((first, length): (u128, u32), address: Masked<u128>, read: &mut Masked<u128>) -> bool {
    let common = (address.value() ^ first).leading_zeros();
    *read = address.widened(read.mask() | !(u128::MAX >> length.min(common.saturating_add(1))));
    common >= length
}

/// Reads a claimed address; none for a link-local one, which weaved gives to nobody
fn claim(address: Masked<u128>, read: &mut Masked<u128>) -> Option<Ipv6Addr> {
    if is_in(LINK_LOCAL, address, read) {
        return None;
    }
    *read = Masked::exact(address.value());
    Some(address.value().into())
}

fn ipv6_addresses(packet: &Pattern) -> [Ipv6Addr; 2] {
    [packet.ipv6_src, packet.ipv6_dst].map(|address| address.value().into())
}

/// Replaces the twins in the reports of a plan
fn name_ipv6_addresses(planned: &mut Planned, packet: &Pattern, treatment: Treatment) {
    let [source, destination] = ipv6_addresses(packet);
    if let Some(Finding::Denied(attempt)) = planned.finding {
        let is_reply = packet.ct_state.value() & openvswitch_sys::uapi::OVS_CS_F_REPLY_DIR != 0;
        planned.finding = Some(Finding::DeniedIpv6(match is_reply {
            true => Ipv6Attempt::like(attempt, destination, source),
            false => Ipv6Attempt::like(attempt, source, destination),
        }));
    } else if let Some(Finding::Unseen(from, to)) = &mut planned.finding {
        *from = SocketAddr::new(source.into(), from.port());
        *to = SocketAddr::new(destination.into(), to.port());
    }
    if let Some((_port, fault)) = &mut planned.refusal {
        *fault = match (*fault, treatment) {
            (FrameFault::SourceAddress(..), Treatment::LikeArp(Some(claimed))) => {
                FrameFault::Ipv6Source(claimed, None)
            }
            (FrameFault::SourceAddress(..), _) => FrameFault::Ipv6Source(source, Some(destination)),
            (FrameFault::Group(attempt), _) => {
                FrameFault::Ipv6Group(Ipv6Attempt::like(attempt, source, destination))
            }
            (other, _) => other,
        };
    }
}
