//! The kinds of frames to groups: requests, multicast for members, and those that everybody gets.

use std::ops::RangeInclusive;

use model::Mac;
use openvswitch_sys::uapi::{ETH_P_ARP, ETH_P_IP, ETH_P_IPV6};
use openvswitch_sys::{Masked, Pattern};

use super::floods::{self, MULTICAST_PREFIX};
use super::requests::{both_kinds, read_solicitation};
use super::rules::prefixes::{Span, Stride};
use super::{Finding, Lane, Life, Planned, Stage, Version, is_flood};
use crate::steering::{IPV4_GROUPS, IPV6_GROUPS, LINK_SCOPE, SCOPE_MASK, SOLICITED_NODES};
use crate::switch::decide::State;
use crate::switch::steering::Steering;

/// A bit that the solicited-node groups have, and the other usual groups of a link lack
const SOLICITED_BIT: u128 = 1 << 32;

/// A bit of all global, unique local and link-local addresses; a probe for a duplicate address comes from `::`
const SPECIFIED_BIT: u128 = 1 << 125;

const LINK_LOCAL: u128 = 0xfe80 << 112;

/// The MAC address of 224.0.0.1, which shares its flow with all of 224.0.0.0/24
const ALL_HOSTS: Mac = Mac::from_bits(0x0100_5e00_0001);

/// Number of joined groups of each IP version for which a sender of multicast gets flows before their first frames
const GROUPS_AHEAD: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Spread {
    Everybody,
    Request,
    Members,
}

/// The spread of a frame, and the bits that it depends on
struct Sorted {
    spread: Spread,
    read: Pattern,
    reads_type: bool,
    /// Each input has only a few flows like its own, which may so exist ahead
    is_usual: bool,
}

/// Returns true for a flow whose frames may go to only the members of their group
pub(in crate::switch) fn is_for_groups(pattern: &Pattern) -> bool {
    let dst = pattern.dst();
    let is_steered = shares_prefix(dst, &IPV4_GROUPS)
        || shares_prefix(dst, &IPV6_GROUPS) && pattern.ipv6_dst.value() & SCOPE_MASK != LINK_SCOPE;
    is_steered && is_flood_of_input(pattern)
}

impl State {
    /// Returns the spread of a packet, or of its IPv4 twin
    pub(super) fn spread(&self, packet: &Pattern) -> Spread {
        self.steering
            .as_ref()
            .map_or(Spread::Everybody, |steering| steering.sort(packet).spread)
    }

    /// Limits the flow of a flood to the frames that spread like this one
    pub(super) fn narrowed_to_spread(&self, mut planned: Planned, packet: &Pattern) -> Planned {
        let Some(steering) = self
            .steering
            .as_ref()
            .filter(|_steering| is_flood_of_input(&planned.pattern))
        else {
            return planned;
        };
        let Sorted {
            read,
            reads_type,
            is_usual,
            ..
        } = steering.sort(packet);
        let pattern = &mut planned.pattern;
        pattern.dst_bits = packet
            .dst_bits
            .widened(pattern.dst_bits.mask() | read.dst_bits.mask());
        pattern.ipv6_src = packet
            .ipv6_src
            .widened(pattern.ipv6_src.mask() | read.ipv6_src.mask());
        pattern.ipv6_dst = packet
            .ipv6_dst
            .widened(pattern.ipv6_dst.mask() | read.ipv6_dst.mask());
        pattern.nd_target = packet
            .nd_target
            .widened(pattern.nd_target.mask() | read.nd_target.mask());
        pattern.protocol = packet
            .protocol
            .widened(pattern.protocol.mask() | read.protocol.mask());
        pattern.icmpv6_type = packet
            .icmpv6_type
            .widened(pattern.icmpv6_type.mask() | read.icmpv6_type.mask());
        if !is_usual {
            planned.finding.get_or_insert(Finding::Multicast);
            planned = planned.at_most(Life::Lasting);
        }
        if reads_type {
            planned.for_type_of(packet)
        } else {
            planned
        }
    }

    /// Returns the usual kinds of frames that would share the flow of a sample without steering
    pub(in crate::switch) fn flood_variants(&self, sample: &Pattern) -> Vec<Pattern> {
        let Some(steering) = self
            .steering
            .as_ref()
            .filter(|_steering| is_flood_of_input(sample))
        else {
            return Vec::new();
        };
        if sample.dst() != floods::IPV6_GROUPS {
            return vec![sample.of_type(ETH_P_IP)];
        }
        let mut to_all = *sample;
        to_all.ipv6_src = Masked::exact(LINK_LOCAL);
        to_all.ipv6_dst = Masked::exact(0xff02 << 112 | 1);
        let solicitations = steering
            .prefix_bits()
            .into_iter()
            .chain([LINK_LOCAL])
            .map(|target| {
                let [_arp, mut solicitation] = both_kinds(to_all);
                solicitation.ipv6_dst = Masked::exact(SOLICITED_NODES);
                solicitation.nd_target = Masked::exact(target);
                solicitation
            });
        solicitations.chain([to_all]).collect()
    }

    /// Returns the frames from the input of a flow for groups to the link-local groups, and to those with members
    pub(in crate::switch) fn joined_group_samples(&self, flow: &Pattern) -> Vec<Pattern> {
        let Some(steering) = self.steering.as_ref().filter(|_steering| is_for_groups(flow)) else {
            return Vec::new();
        };
        let (range, link_local) = if shares_prefix(flow.dst(), &IPV4_GROUPS) {
            (IPV4_GROUPS, Some(ALL_HOSTS))
        } else {
            (IPV6_GROUPS, None)
        };
        let of_ports = steering.ports.listeners.members().range(range.clone());
        let of_hosts = steering.hosts.listeners.members().range(range);
        let joined = of_ports
            .map(|(group, _ports)| *group)
            .chain(of_hosts.map(|(group, _hosts)| *group));
        joined
            .take(GROUPS_AHEAD)
            .chain(link_local)
            .map(|group| flow.to(group))
            .collect()
    }

    /// Returns the multicast that the input of a flow has sent, or may send
    pub(in crate::switch) fn group_samples(&self, flow: &Pattern) -> Vec<Pattern> {
        if is_for_groups(flow) {
            return vec![*flow];
        }
        if !is_flood_of_input(flow) || flow.dst() != Mac::BROADCAST || flow.ethertype != Some(ETH_P_ARP) {
            return Vec::new();
        }
        let mut input = *flow;
        if self.tracks() && Stage::of(flow) == Some(Stage::Destination(Lane::Cleared)) {
            input.recirc_id = Stage::Destination(Lane::Open).pattern().recirc_id;
        }
        // The scopes of a site, of an organization, and the global one
        let of_ipv6 = [0xff05, 0xff08, 0xff0e]
            .into_iter()
            .filter(|_scope| self.has_ipv6)
            .map(|scope: u128| {
                let mut sample = input.to(*IPV6_GROUPS.start()).of_type(ETH_P_IPV6);
                sample.ipv6_dst = Masked::exact(scope << 112);
                sample
            });
        of_ipv6
            .chain([input.to(*IPV4_GROUPS.start()).of_type(ETH_P_IP)])
            .collect()
    }
}

impl Steering {
    fn sort(&self, packet: &Pattern) -> Sorted {
        let dst = packet.dst();
        let is_ipv6 = packet.ethertype == Some(ETH_P_IPV6) || Version::of(packet) == Version::Ipv6;
        let ethertype = if is_ipv6 {
            Some(ETH_P_IPV6)
        } else {
            packet.ethertype
        };
        let is_for_ipv4 = shares_prefix(dst, &IPV4_GROUPS);
        let is_for_ipv6 = shares_prefix(dst, &IPV6_GROUPS);
        let mut sorted = Sorted {
            spread: Spread::Everybody,
            read: Pattern::default(),
            reads_type: dst == Mac::BROADCAST || is_for_ipv4 || is_for_ipv6,
            is_usual: dst == Mac::BROADCAST && matches!(ethertype, Some(ETH_P_ARP | ETH_P_IP)),
        };
        match ethertype {
            Some(ETH_P_ARP) if dst == Mac::BROADCAST => sorted.spread = Spread::Request,
            Some(ETH_P_IP) if is_for_ipv4 => self.sort_group(dst, &IPV4_GROUPS, &mut sorted),
            Some(ETH_P_IPV6) if is_for_ipv6 => {
                match reads(packet.ipv6_dst, SCOPE_MASK, &mut sorted.read.ipv6_dst) {
                    LINK_SCOPE => self.sort_on_link(packet, &mut sorted),
                    _ => self.sort_group(dst, &IPV6_GROUPS, &mut sorted),
                }
            }
            Some(_) | None => {}
        }
        sorted
    }

    /// Picks out the solicitations for derived addresses
    fn sort_on_link(&self, packet: &Pattern, sorted: &mut Sorted) {
        let read = &mut sorted.read;
        let Some(prefix) = self
            .prefix_bits()
            .filter(|_prefix| reads(packet.ipv6_dst, SOLICITED_BIT, &mut read.ipv6_dst) != 0)
        else {
            sorted.is_usual = true;
            return;
        };
        if !read_solicitation(packet, read) {
            return;
        }
        let subnet = reads(packet.nd_target, u128::MAX << 64, &mut read.nd_target);
        if subnet >> 64 == prefix >> 64
            && reads(packet.nd_target, u128::MAX << 32, &mut read.nd_target) == prefix
            && reads(packet.ipv6_src, SPECIFIED_BIT, &mut read.ipv6_src) != 0
        {
            sorted.spread = Spread::Request;
        }
        sorted.is_usual = sorted.spread == Spread::Request || subnet == LINK_LOCAL;
    }

    /// Gives a group with members a flow of its own; the groups between those share a few
    fn sort_group(&self, group: Mac, steered: &RangeInclusive<Mac>, sorted: &mut Sorted) {
        let hosts = &self.hosts.listeners;
        let ports = &self.ports.listeners;
        if hosts.selective().is_empty() && ports.selective().is_empty() {
            return;
        }
        let low_bits = |mac: &Mac| mac.to_bits() as u32;
        let first = *steered.start();
        let last = *steered.end();
        let alike = if group < first {
            Span {
                first: 0,
                last: low_bits(&first).saturating_sub(1),
            }
        } else if group > last {
            Span {
                first: low_bits(&last).saturating_add(1),
                last: u32::MAX,
            }
        } else {
            sorted.spread = Spread::Members;
            let joined = |range: RangeInclusive<Mac>| {
                let of_hosts = hosts
                    .members()
                    .range(range.clone())
                    .map(|(group, _hosts)| low_bits(group));
                (
                    of_hosts,
                    ports
                        .members()
                        .range(range)
                        .map(|(group, _ports)| low_bits(group)),
                )
            };
            let (mut hosts_below, mut ports_below) = joined(first..=group);
            let (mut hosts_above, mut ports_above) = joined(group..=last);
            let below = hosts_below.next_back().max(ports_below.next_back());
            let above = hosts_above.next().into_iter().chain(ports_above.next()).min();
            // For a group with members this span is empty, and no prefix fits.
            Span {
                first: below.map_or_else(|| low_bits(&first), |below| below.saturating_add(1)),
                last: above.map_or_else(|| low_bits(&last), |above| above.saturating_sub(1)),
            }
        };
        sorted.read.dst_bits = Masked::new(0, Stride::Nibble.prefix_around(low_bits(&group), alike).into());
    }

    fn prefix_bits(&self) -> Option<u128> {
        self.ports.prefix.map(|prefix| prefix.whole().network().to_bits())
    }
}

/// Returns some bits of a field, and adds them to those that were read
fn reads(field: Masked<u128>, mask: u128, read: &mut Masked<u128>) -> u128 {
    *read = field.widened(read.mask() | mask);
    field.value() & mask
}

fn is_flood_of_input(pattern: &Pattern) -> bool {
    pattern.dst().is_group() && matches!(Stage::of(pattern), Some(Stage::Destination(_))) && is_flood(pattern)
}

const fn shares_prefix(mac: Mac, groups: &RangeInclusive<Mac>) -> bool {
    (mac.to_bits() ^ groups.start().to_bits()) & MULTICAST_PREFIX == 0
}
