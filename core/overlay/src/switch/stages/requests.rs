//! The flows that take an ARP request or a neighbor solicitation to the one port that can answer it.
//!
//! ```text
//!  from a port ─► TARGET ─┬─► the holder's port
//!                         ├─► DESTINATION, with the steering address of the owner
//!                         └─► DETOUR ─► FLOOD ─► PORTS, TREE
//!  from a peer ─► TARGET ─┬─► the holder's port
//!                         └─► DETOUR ─► FLOOD ─► PORTS; also TREE if it came to the steering address
//! ```
//! A [flood](super::floods) has to begin in the second nested lookup. DETOUR is the fourth, so the kernel queues its
//! one step, and runs FLOOD as a second lookup again.

use model::{Mac, MacBlock};
use openvswitch_sys::uapi::{ETH_P_ARP, ETH_P_IPV6};
use openvswitch_sys::{Action, Masked, Pattern, PortNo};
use policy::ICMPV6;
use policy::discovery::NEIGHBOR_SOLICITATION;

use super::stage::from_any_peer;
use super::{Audience, Lane, Life, Planned, RequestSide, Stage, Target};
use crate::DropReason;
use crate::steering::ALL_NODES;
use crate::switch::decide::State;

/// User data of the upcall for a steered request: "ASKED" in ASCII
pub(in crate::switch) const COPY_OF_REQUEST: u64 = 0x41_534b_4544;

const GROUP_BIT: u64 = 1 << 40;

impl RequestSide {
    /// Returns the requests for these addresses, and the solicitations for those that are derived from them
    pub(in crate::switch) fn patterns(self, targets: Masked<u32>) -> [Pattern; 2] {
        let [mut arp, mut solicitation] = both_kinds(Stage::Target(self).pattern());
        arp.ip_dst = targets;
        solicitation.nd_target = Masked::new(targets.value().into(), targets.mask().into());
        [arp, solicitation]
    }
}

/// Returns the IPv4 address that a request asks for, or that its target is derived from
pub(in crate::switch) fn target_of(request: &Pattern) -> u32 {
    if is_arp(request) {
        request.ip_dst.value()
    } else {
        request.nd_target.value() as u32
    }
}

impl State {
    /// Returns true for a request that policies have judged already
    pub(super) fn is_being_steered(&self, packet: &Pattern) -> bool {
        match Stage::of(packet) {
            Some(Stage::Target(_) | Stage::Detour | Stage::Flood) => true,
            Some(Stage::Destination(Lane::Tunnel | Lane::Sleeve(_))) => {
                self.steering.is_some() && packet.dst() == self.steering_address()
            }
            Some(_) | None => false,
        }
    }

    /// Returns the flow for a frame to the steering address of this host, which takes only requests
    pub(super) fn steered_arrival_flow(&self, packet: &Pattern) -> Planned {
        let mut pattern = from_any_peer().to(packet.dst());
        // Without rules for IPv6, isolated containers must get none of it.
        let takes_ipv6 =
            packet.ethertype == Some(ETH_P_IPV6) && (self.guards.is_none() || self.tracks_ipv6());
        let planned = if is_arp(packet) || takes_ipv6 && read_solicitation(packet, &mut pattern) {
            Planned::new(
                pattern,
                vec![Stage::Target(RequestSide::Arrived).step()],
                self.life_of_request(packet),
            )
        } else {
            Planned::new(pattern, Vec::new(), Life::Short).dropping(Some(DropReason::BadDestination))
        };
        planned.for_type_of(packet)
    }

    pub(super) fn target_flow(&self, side: RequestSide, request: &Pattern) -> Planned {
        let Some(steering) = &self.steering else {
            return Planned::in_passing(vec![Stage::Flood.step()]);
        };
        let address = target_of(request);
        let (prefix, target) = steering.targets[side as usize].find(address);
        let [arp, solicitation] = side.patterns(prefix);
        let (pattern, group) = match is_arp(request) {
            true => (arp, Mac::BROADCAST),
            false => (
                solicitation,
                Mac::from_bits(0x3333_ff00_0000 | u64::from(address)),
            ),
        };
        let copy = self.oversize_pid.map(|pid| Action::Userspace {
            pid,
            cookie: COPY_OF_REQUEST,
        });
        let steered = |to: Mac, step: Action| {
            copy.into_iter()
                .chain([Action::SetDestination(to), step])
                .collect()
        };
        let actions = match target {
            Target::Port(port) => steered(group, Action::Output(port)),
            Target::Host(owner) => steered(
                MacBlock::of(owner).steering_address(),
                Stage::Destination(Lane::Cleared).step(),
            ),
            Target::Unknown => vec![Stage::Detour.step()],
        };
        Planned::new(pattern, actions, self.life_of_request(request))
    }

    pub(super) fn detour_flow(&self) -> Planned {
        let pattern = Stage::Detour.pattern();
        Planned::new(pattern, vec![Stage::Flood.step()], self.life_of_request(&pattern))
    }

    pub(super) fn request_flood_flow(&self, request: &Pattern) -> Result<Planned, DropReason> {
        let port = request
            .in_port
            .filter(|port| self.ports.contains_key(port))
            .ok_or(DropReason::UnknownPort)?;
        let mut pattern = Stage::Flood.pattern();
        pattern.in_port = Some(port);
        pattern.dst_bits = request.dst_bits.widened(GROUP_BIT);
        let mut actions = Vec::new();
        let was_steered = !request.dst().is_group();
        if was_steered {
            // It goes on as a frame of this host, or others would look for its sender here. The reply goes to the
            // address inside the request.
            pattern.ethertype = request.ethertype;
            actions.push(Action::set_source(self.steering_address()));
            actions.push(Action::SetDestination(if is_arp(request) {
                Mac::BROADCAST
            } else {
                ALL_NODES
            }));
        }
        actions.extend(self.to_ports(port, Audience::All));
        actions.extend((was_steered || self.is_local(port)).then(|| Stage::Tree.step()));
        Ok(Planned::new(pattern, actions, self.life_of_request(&pattern)))
    }

    /// Returns the samples for the flows that all requests share
    pub(in crate::switch) fn request_samples(&self) -> Vec<Pattern> {
        let Some(steering) = &self.steering else {
            return Vec::new();
        };
        let mut samples = vec![Stage::Detour.pattern()];
        samples.extend(both_kinds(from_any_peer().to(self.steering_address())));
        for side in [RequestSide::Own, RequestSide::Arrived] {
            let prefixes = steering.targets[side as usize].prefixes_beyond(None);
            samples.extend(prefixes.flat_map(|(prefix, _target)| side.patterns(prefix)));
        }
        samples
    }

    pub(super) fn request_flood_samples(&self, port: PortNo) -> Vec<Pattern> {
        let mut steered = Stage::Flood.pattern();
        steered.in_port = Some(port);
        let of_peers = both_kinds(steered)
            .into_iter()
            .filter(|_sample| !self.is_local(port));
        of_peers.chain([steered.to(Mac::BROADCAST)]).collect()
    }

    fn steering_address(&self) -> Mac {
        MacBlock::of(self.routes.own()).steering_address()
    }

    fn life_of_request(&self, request: &Pattern) -> Life {
        match &self.steering {
            Some(steering) if request.ethertype != Some(ETH_P_IPV6) || steering.ports.prefix.is_some() => {
                Life::Ahead
            }
            Some(_) | None => Life::Never,
        }
    }
}

/// Returns true if an IPv6 packet is a neighbor solicitation, and adds the fields that tell to `read`
pub(super) fn read_solicitation(packet: &Pattern, read: &mut Pattern) -> bool {
    read.protocol = Masked::exact(packet.protocol.value());
    if packet.protocol.value() != ICMPV6 {
        return false;
    }
    read.icmpv6_type = Masked::exact(packet.icmpv6_type.value());
    packet.icmpv6_type.value() == NEIGHBOR_SOLICITATION
}

/// Returns a pattern for ARP, and for neighbor solicitations
pub(super) fn both_kinds(pattern: Pattern) -> [Pattern; 2] {
    let mut solicitation = pattern.of_type(ETH_P_IPV6);
    solicitation.protocol = Masked::exact(ICMPV6);
    solicitation.icmpv6_type = Masked::exact(NEIGHBOR_SOLICITATION);
    [pattern.of_type(ETH_P_ARP), solicitation]
}

fn is_arp(request: &Pattern) -> bool {
    request.ethertype == Some(ETH_P_ARP)
}
