//! The stage by destination: one flow for each station and each [`Lane`] in use.
//!
//! It comes before conntrack, because packets for the host and for groups must not pass that: `ct` is no mere lookup.
//! It ends a connection at its reset, before the host could revert its translation.

use model::{Mac, ShortId};
use openvswitch_sys::uapi::{ETH_P_ARP, ETH_P_IP};
use openvswitch_sys::{Action, Masked, Pattern, PortNo};
use policy::FrameFault;

use super::refusals::{addresses, narrow_to_alike};
use super::stage::from_any_peer;
use super::{Exit, Finding, Lane, Life, Planned, Stage};
use crate::DropReason;
use crate::switch::Place;
use crate::switch::decide::State;

impl State {
    pub(super) fn destination_flow(&self, lane: Lane, packet: &Pattern) -> Result<Planned, DropReason> {
        let is_in_use = match lane {
            Lane::Cleared | Lane::Tunnel | Lane::Sleeve(_) => true,
            Lane::Open => self.tracks(),
            Lane::Isolated | Lane::Unjudged => self.guards.is_some(),
        };
        if !is_in_use {
            return Ok(Planned::in_passing(vec![
                Stage::Destination(Lane::Cleared).step(),
            ]));
        }
        let dst = packet.dst();
        let pattern = Stage::Destination(lane).pattern().to(dst);
        if dst == Mac::ZERO {
            let dropping = Planned::new(pattern, Vec::new(), Life::Short);
            return Ok(dropping.dropping(Some(DropReason::BadDestination)));
        }
        let planned = match (self.macs.place(dst), lane) {
            // Not the table of stations decides where a frame from a peer goes on to, so no frame can loop.
            (Some(Place::Peer(_)) | None, Lane::Tunnel | Lane::Sleeve(_)) => self.flood_flow(lane, packet)?,
            (Some(Place::Port(port)), Lane::Tunnel | Lane::Sleeve(_)) => {
                self.counted(self.arrival_flow(port, packet))
            }
            (None, Lane::Isolated) if !dst.is_group() => {
                let judging = Planned::new(pattern.of_type(ETH_P_IP), judge_sender(), Life::Short);
                judging.finding(Finding::UnknownDestination)
            }
            (None, _) => self.flood_flow(lane, packet)?,
            (Some(Place::Port(port)), _) => self.local_flow(pattern, lane, port, packet),
            (Some(Place::Peer(peer)), _) => self.departure_flow(pattern, lane, peer),
        };
        Ok(match lane {
            Lane::Unjudged => planned.at_most(Life::Lasting),
            Lane::Cleared | Lane::Open | Lane::Isolated | Lane::Tunnel | Lane::Sleeve(_) => planned,
        })
    }

    /// Returns the flow of [`Stage::Deliver`] for one input port
    pub(super) fn deliver_flow(&self, port: PortNo, packet: &Pattern) -> Result<Planned, DropReason> {
        let in_port = packet.in_port.filter(|in_port| self.ports.contains_key(in_port));
        if in_port.is_none() || !self.is_local(port) {
            return Err(DropReason::UnknownPort);
        }
        let mut pattern = Stage::Deliver(port).pattern();
        pattern.in_port = in_port;
        Ok(match in_port == Some(port) {
            true => Planned::new(pattern, Vec::new(), Life::Lasting).dropping(Some(DropReason::SamePort)),
            false => Planned::new(pattern, vec![Action::Output(port)], Life::Lasting),
        })
    }

    /// Returns the flow from other hosts to a station of this host
    fn arrival_flow(&self, port: PortNo, packet: &Pattern) -> Planned {
        let pattern = from_any_peer().to(packet.dst());
        if !self.tracks() || self.is_host(port) {
            return Planned::new(pattern, vec![Action::Output(port)], Life::Ahead);
        }
        let output = vec![Action::Output(port)];
        let planned = match packet.ethertype {
            Some(ETH_P_IP) => self.tracked_flow(
                pattern,
                port,
                packet,
                self.judge_receiver(port, Exit::Port(port), packet),
            ),
            Some(ETH_P_ARP) => Planned::new(pattern, output, Life::Ahead),
            Some(_) | None => self.unless_isolated(Planned::new(pattern, output, Life::Lasting), port),
        };
        self.only_to_own_address(planned, port).for_type_of(packet)
    }

    /// Returns the flow from this host to one of its stations
    fn local_flow(&self, pattern: Pattern, lane: Lane, port: PortNo, packet: &Pattern) -> Planned {
        let is_stranger = self.is_stranger(port, packet.dst());
        let delivery = match is_stranger {
            true => Stage::Deliver(port).step(),
            false => Action::Output(port),
        };
        let closes_host = self.enforced().is_some_and(|guards| guards.closes_host);
        let planned = match lane {
            Lane::Isolated if self.is_host(port) && closes_host => {
                Planned::new(pattern, Vec::new(), Life::Ahead)
            }
            Lane::Unjudged => self.unless_isolated(Planned::new(pattern, vec![delivery], Life::Ahead), port),
            Lane::Isolated if !self.is_host(port) => self.tracked_flow(pattern, port, packet, judge_sender()),
            Lane::Open if !self.is_host(port) => {
                let exit = if is_stranger { Exit::Any } else { Exit::Port(port) };
                self.tracked_flow(pattern, port, packet, self.judge_receiver(port, exit, packet))
            }
            Lane::Cleared | Lane::Open | Lane::Isolated | Lane::Tunnel | Lane::Sleeve(_) => {
                Planned::new(pattern, vec![delivery], Life::Ahead)
            }
        };
        self.only_to_own_address(planned, port)
    }

    /// Returns the actions that lead to the rules of the container at a port, or to this exit if it has none
    fn judge_receiver(&self, port: PortNo, exit: Exit, packet: &Pattern) -> Vec<Action> {
        match self.rules_for(packet).of_receiver(port) {
            Some(rules) => vec![Action::Conntrack, Stage::Rules(rules).step()],
            None => self.finish(exit, true),
        }
    }

    /// Returns the flow of IPv4 to a container, with these actions if the packet has one of its addresses
    fn tracked_flow(
        &self,
        mut pattern: Pattern,
        port: PortNo,
        packet: &Pattern,
        actions: Vec<Action>,
    ) -> Planned {
        pattern.ethertype = Some(ETH_P_IP);
        let mut life = Life::Ahead;
        if let Some(guard) = self.guard(port) {
            let [_source, destination] = addresses(packet);
            pattern.ip_dst = Masked::exact(destination.to_bits());
            if let Some(given) = self
                .foreign(port)
                .filter(|_given| !guard.addresses.contains(&destination))
            {
                narrow_to_alike(&mut pattern, packet, guard, given);
                life = Life::WhileUsed;
            }
        }
        let passing = Planned::new(pattern, actions, life);
        match self.accepts(port, addresses(packet)) {
            true => passing,
            false => self.refusing(
                passing.finding(Finding::UnknownDestination),
                port,
                FrameFault::Destination,
            ),
        }
    }

    /// Refuses the frames that no policy can allow to an isolated container
    fn unless_isolated(&self, passing: Planned, port: PortNo) -> Planned {
        match self.is_isolated(port) {
            true => self.refusing(passing, port, FrameFault::ReceivedOther),
            false => passing,
        }
    }

    /// Refuses the frames for a station that a container had before the policies, and must not have now
    fn only_to_own_address(&self, passing: Planned, port: PortNo) -> Planned {
        match self.may_use(port, passing.pattern.dst()) {
            true => passing,
            false => self.refusing(passing, port, FrameFault::Destination),
        }
    }

    /// Returns the flow from this host to a station of a peer
    fn departure_flow(&self, mut pattern: Pattern, lane: Lane, peer: ShortId) -> Planned {
        pattern.dst_bits = self.block_bits(pattern.dst()).unwrap_or(pattern.dst_bits);
        let tracked = |actions| Planned::new(pattern.of_type(ETH_P_IP), actions, Life::Ahead);
        match (lane, self.departure(peer)) {
            (Lane::Isolated, _) => tracked(judge_sender()),
            (Lane::Open, _) if !self.returns_replies || self.has_ipvs => {
                tracked(self.finish(Exit::Any, true))
            }
            // With `--kubernetes`, conntrack has seen the start of each connection: that spares two lookups.
            (Lane::Open, Ok(actions)) => tracked([vec![self.commit()], actions].concat()),
            (Lane::Open, Err(reason)) => tracked(Vec::new()).dropping(Some(reason)),
            (_, Ok(actions)) => Planned::new(pattern, actions, Life::Ahead),
            (_, Err(reason)) => Planned::new(pattern, Vec::new(), Life::Ahead).dropping(Some(reason)),
        }
    }

    /// Returns the actions that send a frame of this host to a peer
    pub(in crate::switch) fn departure(&self, peer: ShortId) -> Result<Vec<Action>, DropReason> {
        let copies = self.own_unicast(peer)?;
        let demand = self.routes.relayed(peer).map(|_name| Stage::Demand(peer).step());
        Ok(demand.into_iter().chain(copies.lists().concat()).collect())
    }
}

fn judge_sender() -> Vec<Action> {
    vec![Action::Conntrack, Stage::Sender.step()]
}
