//! The first stage: one flow for each station and the way by which its frames arrive.
//!
//! Three kinds of frames end here: echoes, frames that this host only relays, and frames with the VLAN tag of a
//! container. The kernel matches tags in each lookup, so the last kind would need its own copy of all later stages.

use std::net::Ipv4Addr;

use model::{Mac, ShortId, Vni};
use openvswitch_sys::uapi::{ETH_P_ARP, ETH_P_IP};
use openvswitch_sys::{Action, FlowKey, Masked, Pattern, PortNo};

use super::{Finding, Lane, Life, Planned, Stage};
use crate::DropReason;
use crate::switch::Place;
use crate::switch::actions::Copies;
use crate::switch::decide::State;
use crate::switch::echo::is_echo;
use crate::switch::ingress::Ingress;

/// Returns the key of all frames with the input, the addresses and the Ethernet type of a packet
pub(in crate::switch) fn pair_key(packet: &Pattern) -> FlowKey {
    FlowKey {
        in_port: packet.in_port.unwrap_or(PortNo::LOCAL),
        src: packet.src.unwrap_or(Mac::ZERO),
        dst: packet.dst(),
        tunnel: packet.tunnel,
        vlans: packet.vlans,
        stage: openvswitch_sys::Stage::First(packet.ethertype.unwrap_or_default()),
    }
}

impl State {
    pub(super) fn source_flow(&self, packet: &Pattern) -> Result<Planned, DropReason> {
        let key = pair_key(packet);
        let mut pattern = self.way(&key).narrow(Stage::Source.pattern());
        pattern.vlans = key.vlans;
        let by_input = pattern;
        pattern.src = Some(key.src);
        if is_echo(&key) {
            let actions = self.echo(&key)?;
            let way = self.way(&key);
            let life = self.life_of(way, self.vni(way)?.source());
            return Ok(Planned::new(pattern.to(key.dst), actions, life));
        }
        let from = self.origin(self.way(&key))?;
        if let Some(destination) = from.relay {
            return Ok(self.relay_flow(by_input, &from, destination));
        }
        if self.has_forged_frame(&key) {
            return Ok(forged());
        }
        if key.vlans != from.way.peer_tags {
            return Ok(self.tagged_flow(pattern.to(key.dst), packet));
        }
        let planned = match from.place {
            Place::Port(port) if self.is_host(port) => self.counted(self.host_flow(pattern, packet)),
            Place::Port(port) => self.counted(self.container_flow(pattern, port, packet)),
            Place::Peer(peer) => self.remote_flow(pattern, &from, peer),
        };
        // After a station has moved away, its next frame here must cause a miss.
        Ok(match self.macs.place(key.src) == Some(from.place) {
            true => planned,
            false => planned.at_most(Life::Never),
        })
    }

    /// Returns the flow for all frames between two other hosts; their receiver checks the addresses
    fn relay_flow(&self, pattern: Pattern, from: &Ingress, destination: ShortId) -> Planned {
        let mut copies = Copies::of(from);
        let sent = self.unicast(Vni::new(from.source, destination), from, &mut copies);
        Planned::with_lists(pattern, copies.lists(), Life::Lasting).dropping(sent.err())
    }

    /// Returns the flow for the tagged frames of a pair of stations
    fn tagged_flow(&self, pattern: Pattern, packet: &Pattern) -> Planned {
        let key = pair_key(packet);
        let decision = self.decide(&key);
        let is_unknown = decision.is_flooded && !key.dst.is_group();
        let life = match (decision.cacheable, is_unknown) {
            (false, _) => Life::Never,
            (true, true) => Life::Short,
            (true, false) => Life::WhileUsed,
        };
        let mut planned = Planned::new(pattern, decision.actions, life).dropping(decision.reason);
        planned.further = decision.further;
        planned.finding = match is_unknown {
            true => Some(Finding::UnknownDestination),
            false => key.dst.is_group().then_some(Finding::Multicast),
        };
        planned
    }

    fn remote_flow(&self, pattern: Pattern, from: &Ingress, peer: ShortId) -> Planned {
        // Without the sleeve's tag, the later flows serve both paths.
        let actions = match from.way.tunnel {
            Some(_) => vec![Stage::Destination(Lane::Tunnel).step()],
            None => vec![Action::PopVlan, Stage::Destination(Lane::Sleeve(peer)).step()],
        };
        Planned::new(pattern, actions, self.life_of(from.way, peer))
    }

    /// The host's own tables judge its packets, unless they have failed
    fn host_flow(&self, pattern: Pattern, packet: &Pattern) -> Planned {
        let Some(guards) = self.enforced() else {
            return entering(pattern, Lane::Cleared, Life::Ahead);
        };
        let planned = match packet.ethertype {
            Some(ETH_P_IP) if guards.closes_host => entering(pattern, Lane::Unjudged, Life::Ahead),
            Some(ETH_P_IP | ETH_P_ARP) => entering(pattern, Lane::Cleared, Life::Ahead),
            Some(_) | None => entering(pattern, Lane::Unjudged, Life::Lasting),
        };
        planned.for_type_of(packet)
    }

    fn container_flow(&self, mut pattern: Pattern, port: PortNo, packet: &Pattern) -> Planned {
        if !self.tracks() {
            return entering(pattern, Lane::Cleared, Life::Ahead);
        }
        let guard = self.enforced_guard(port);
        let address = Ipv4Addr::from_bits(packet.ip_src.value());
        let planned = match (packet.ethertype, guard) {
            (Some(ETH_P_IP), Some(guard)) if !guard.addresses.contains(&address) => return forged(),
            (Some(ETH_P_IP), _) => {
                if guard.is_some() {
                    pattern.ip_src = Masked::exact(address.to_bits());
                }
                let is_isolated = self.rules.of_sender(port).is_some();
                let lane = if is_isolated { Lane::Isolated } else { Lane::Open };
                entering(pattern, lane, Life::Ahead)
            }
            (Some(ETH_P_ARP), Some(guard)) => {
                // A probe for a duplicate address has no sender.
                let is_own_address = address.is_unspecified() || guard.addresses.contains(&address);
                if packet.arp_sender != Some(guard.mac) || !is_own_address {
                    return forged();
                }
                pattern.arp_sender = Some(guard.mac);
                pattern.ip_src = Masked::exact(address.to_bits());
                entering(pattern, Lane::Cleared, Life::Ahead)
            }
            (Some(ETH_P_ARP), None) => entering(pattern, Lane::Cleared, Life::Ahead),
            (_, Some(guard)) if guard.is_isolated() => Planned::new(pattern, Vec::new(), Life::Short),
            (_, _) if self.enforced().is_some() => entering(pattern, Lane::Unjudged, Life::Lasting),
            (_, _) => entering(pattern, Lane::Cleared, Life::Lasting),
        };
        planned.for_type_of(packet)
    }
}

fn entering(pattern: Pattern, lane: Lane, life: Life) -> Planned {
    Planned::new(pattern, vec![Stage::Destination(lane).step()], life)
}

/// A frame with a foreign source gets no flow, since there is no end of such sources
fn forged() -> Planned {
    Planned::in_passing(Vec::new()).finding(Finding::Forged)
}
