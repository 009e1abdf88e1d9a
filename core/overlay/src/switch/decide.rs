//! Forwarding decisions: a pure function of a flow key and the state of the switch.
//!
//! | input | destination | output |
//! |---|---|---|
//! | container | its own port | none |
//! | container | local station | its port |
//! | container | station at a peer | next hop to that peer, VNI own → peer |
//! | container | group, unknown | other ports; own broadcast tree, VNI own → neighbor |
//! | peer, for this host | local station | its port |
//! | peer, for this host | group, any other | all ports; the source's tree, VNI source → neighbor |
//! | peer, for another | any | next hop to that peer, same VNI |
//! | neighbor | [`ECHO`](super::ECHO) | that neighbor, same VNI |
//!
//! The switch never uses the MAC table to forward a frame that a peer addressed to this host, so two hosts that
//! disagree about a station cannot loop a frame. A frame with one tag on the TAP goes only to neighbors with
//! fastdp: the sleeve's threads have already sent it to the others ([`Forwarding`](crate::Forwarding)).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use api::Attempt;
use model::{Mac, PeerName, ShortId, Vni};
use openvswitch_sys::uapi::{ETH_P_8021AD, ETH_P_8021Q};
use openvswitch_sys::{Action, Check, FlowKey, PortNo, Stage, Tag, Vlans};

use super::actions::{Copies, PeerTag, TunnelCopy};
use super::cookie::Cookie;
use super::echo::is_echo;
use super::gate::{Gate, Guards};
use super::limit::Source;
use super::macs::{Macs, Place};
use super::port_role::PortRole;
use super::proved::Proved;
use crate::forwarding::is_link_local_group;
use crate::{DropReason, Path, Routes};

/// Decision for all frames of a key
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// Actions for the frame; an empty list drops it
    pub actions: Vec<Action>,
    /// Further lists to execute, if one would be too long for the kernel
    pub further: Vec<Vec<Action>>,
    /// True if a flow may apply the actions to all frames of the key
    pub cacheable: bool,
    /// Reason for which the frame is dropped
    pub reason: Option<DropReason>,
    /// Dependencies beside stations and ports
    pub(super) depends: Depends,
    /// Connection that the policies forbid
    pub(super) denial: Option<Attempt>,
    /// The source is not that of the sender
    pub(super) is_forged: bool,
}

/// Part of the topology that a decision depends on
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Depends {
    /// Peer that the frames come from, unless it is this one
    pub(super) source: Option<ShortId>,
    pub(super) target: Target,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    /// Ports of this host, or none
    Here,
    /// Route to a peer
    Peer(ShortId),
    /// Broadcast tree of the source
    Tree,
}

impl Decision {
    /// Returns a decision that depends only on stations and ports
    pub(super) const fn here(actions: Vec<Action>, cacheable: bool) -> Self {
        Self {
            actions,
            further: vec![],
            cacheable,
            reason: None,
            depends: Depends {
                source: None,
                target: Target::Here,
            },
            denial: None,
            is_forged: false,
        }
    }

    pub(super) fn drop(reason: DropReason, cacheable: bool) -> Self {
        Self {
            reason: Some(reason),
            ..Self::here(vec![], cacheable)
        }
    }
}

/// State that decisions depend on
#[derive(Debug)]
pub(super) struct State {
    pub(super) routes: Arc<dyn Routes>,
    pub(super) ports: BTreeMap<PortNo, PortRole>,
    pub(super) tap: Option<PortNo>,
    pub(super) paths: BTreeMap<PeerName, Path>,
    pub(super) proved: Proved,
    pub(super) macs: Macs,
    /// Longest IP packet that containers of this host send
    pub(super) mtu: u16,
    /// Netlink port id for frames that are too long; `None` if the kernel cannot check the length
    pub(super) oversize_pid: Option<u32>,
    /// See [`Config::returns_replies`](super::Config::returns_replies)
    pub(super) returns_replies: bool,
    /// MAC address of the host's own port
    pub(super) host_mac: Option<Mac>,
    /// None if the network has no policies
    pub(super) guards: Option<Guards>,
}

/// Origin of the frames of a key
#[derive(Debug, Clone, Copy)]
pub(super) struct Ingress {
    pub(super) place: Place,
    /// Destination peer, if this host only relays the frames
    pub(super) relay: Option<ShortId>,
    source: ShortId,
    source_name: PeerName,
    pops: usize,
    input_path: InputPath,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InputPath {
    Port,
    /// Outer address of the neighbor
    Tunnel(IpAddr),
    Tap,
}

impl Ingress {
    /// Returns the account for the limits of misses
    pub(super) const fn account(&self) -> Source {
        Source::At(self.place)
    }
}

impl State {
    pub(super) fn is_local(&self, port: PortNo) -> bool {
        self.ports.get(&port).is_some_and(|role| role.is_local())
    }

    /// Returns the owner of a flow for the limits of flows: the port or peer that its frames come from
    pub(super) fn owner(&self, key: &FlowKey) -> Place {
        match self.vni(key) {
            Ok(vni) if !self.is_local(key.in_port) => Place::Peer(vni.source()),
            Ok(_) | Err(_) => Place::Port(key.in_port),
        }
    }

    /// Returns the origin of the frames of a key, or the reason to drop them
    pub(super) fn ingress(&self, key: &FlowKey) -> Result<Ingress, DropReason> {
        let role = self.ports.get(&key.in_port).ok_or(DropReason::UnknownPort)?;
        if let (PortRole::Vxlan, Some(tunnel)) = (role, key.tunnel)
            && !self.proved.is_known(tunnel.src)
        {
            return Err(DropReason::UnprovedAddress);
        }
        if key.src.is_group() || key.src == Mac::ZERO {
            return Err(DropReason::BadSource);
        }
        if key.dst == Mac::ZERO {
            return Err(DropReason::BadDestination);
        }
        let (pops, input_path) = match (role, key.tunnel) {
            (PortRole::Container | PortRole::Host, _) => {
                return Ok(Ingress {
                    place: Place::Port(key.in_port),
                    relay: None,
                    source: self.routes.own_short_id(),
                    source_name: self.routes.own(),
                    pops: 0,
                    input_path: InputPath::Port,
                });
            }
            (PortRole::Vxlan, None) => return Err(DropReason::BadTunnel),
            (PortRole::Vxlan, Some(tunnel)) => (0, InputPath::Tunnel(tunnel.src)),
            (PortRole::Tap, _) => (peer_tags(key.vlans), InputPath::Tap),
        };
        let vni = self.vni(key)?;
        let (source, destination) = (vni.source(), vni.destination());
        if source == self.routes.own_short_id() {
            return Err(DropReason::OwnSource);
        }
        let source_name = self.routes.peer(source).ok_or(DropReason::UnknownSource)?;
        if let InputPath::Tunnel(outer) = input_path {
            self.proved.admits(outer, source_name, &*self.routes)?;
        }
        Ok(Ingress {
            place: Place::Peer(source),
            relay: (destination != self.routes.own_short_id()).then_some(destination),
            source,
            source_name,
            pops,
            input_path,
        })
    }

    /// Returns the VNI of a frame from the VXLAN port, or the equivalent of its tags on the TAP
    pub(super) fn vni(&self, key: &FlowKey) -> Result<Vni, DropReason> {
        let id = |tag: Tag| ShortId::truncated(tag.vid);
        if let Some(tunnel) = key.tunnel {
            let bits = u32::try_from(tunnel.id).ok().filter(|bits| *bits <= VNI_MAX);
            return bits.map(Vni::truncated).ok_or(DropReason::BadTunnel);
        }
        match (peer_tags(key.vlans), key.vlans) {
            (1, Vlans::One(outer) | Vlans::Two(outer, _)) => {
                Ok(Vni::new(id(outer), self.routes.own_short_id()))
            }
            (2, Vlans::Two(outer, inner)) => Ok(Vni::new(id(inner), id(outer))),
            (_, Vlans::None | Vlans::One(_) | Vlans::Two(..)) => Err(DropReason::BadTag),
        }
    }

    /// Decides the actions for the frames of a key
    pub(super) fn decide(&self, key: &FlowKey) -> Decision {
        if let Stage::Delivery { is_reply } = key.stage {
            return self.delivery(key.in_port, is_reply);
        }
        if is_echo(key) {
            return self.echo(key);
        }
        let (from, mut copies, outcome) = match self.copies(key) {
            Ok(found) => found,
            Err(reason) => return Decision::drop(reason, false),
        };
        // A flow is valid only while its source is at the input port or peer: after the station has moved, its next
        // frame here must cause a miss.
        let is_source_current = from.relay.is_some() || self.macs.place(key.src) == Some(from.place);
        let Outcome {
            target,
            cacheable,
            reason,
        } = outcome;
        let reason = reason.or_else(|| copies.is_empty().then_some(DropReason::Nobody));
        let (gate, denial) = match from.relay.is_some() || copies.is_empty() {
            true => (Gate::Pass, None),
            false => self.gate(key, &mut copies.local),
        };
        let mut lists = self.lists(key, &copies, gate).into_iter();
        let mut actions = lists.next().unwrap_or_default();
        if target == Target::Here {
            self.ask_conntrack(key, &mut actions);
        }
        let further: Vec<_> = lists.collect();
        let is_lasting = !matches!(gate, Gate::Forged | Gate::Stale) && self.is_staged_right(key);
        Decision {
            cacheable: cacheable && is_source_current && further.is_empty() && is_lasting,
            reason,
            depends: Depends {
                source: (from.input_path != InputPath::Port).then_some(from.source),
                target,
            },
            actions,
            further,
            denial,
            is_forged: gate == Gate::Forged,
        }
    }

    /// Returns the action lists for copies that take this way
    fn lists(&self, key: &FlowKey, copies: &Copies, gate: Gate) -> Vec<Vec<Action>> {
        let pops = || vec![Action::PopVlan; copies.pops];
        let is_local = |ports: &[PortNo]| ports.contains(&PortNo::LOCAL);
        match gate {
            // Only the host judges such a packet, so it is never flooded.
            Gate::Pass
                if self.guards.is_some() && Some(key.dst) == self.host_mac && is_local(&copies.local) =>
            {
                vec![[pops(), vec![Action::Output(PortNo::LOCAL)]].concat()]
            }
            Gate::Pass => copies.lists(),
            Gate::Commit if !copies.is_empty() => {
                let mut lists = copies.lists();
                lists
                    .iter_mut()
                    .take(1)
                    .for_each(|first| first.insert(0, Action::Commit));
                lists
            }
            Gate::Recirculate(Check::CONNECTION) => {
                vec![vec![Action::Conntrack, Action::Recirculate(Check::CONNECTION)]]
            }
            Gate::Recirculate(id) => vec![vec![Action::Recirculate(id)]],
            Gate::Return => Vec::from_iter(self.to_host().map(|actions| [pops(), actions].concat())),
            Gate::Commit | Gate::Drop | Gate::Forged | Gate::Stale => Vec::new(),
        }
    }

    /// Returns the origin of the frames of a key, and their copies
    pub(super) fn copies(&self, key: &FlowKey) -> Result<(Ingress, Copies, Outcome), DropReason> {
        let from = self.ingress(key)?;
        let mut copies = Copies {
            pops: from.pops,
            ..Copies::default()
        };
        let outcome = self.add_copies(key, &from, &mut copies);
        Ok((from, copies, outcome))
    }

    fn add_copies(&self, key: &FlowKey, from: &Ingress, copies: &mut Copies) -> Outcome {
        if is_link_local_group(key.dst) {
            return Outcome::refuse(DropReason::LinkLocal);
        }
        if let Some(destination) = from.relay {
            return self.unicast(Vni::new(from.source, destination), from, copies);
        }
        let place = match key.dst.is_group() {
            true => None,
            false => self.macs.place(key.dst),
        };
        match (place, from.input_path) {
            (Some(Place::Port(port)), InputPath::Port) if port == key.in_port => {
                Outcome::refuse(DropReason::SamePort)
            }
            (Some(Place::Port(port)), _) => {
                copies.local.push(port);
                Outcome::to(Target::Here)
            }
            (Some(Place::Peer(id)), InputPath::Port) => self.unicast(Vni::new(from.source, id), from, copies),
            (Some(Place::Peer(_)) | None, _) => {
                self.flood(key, from, copies);
                Outcome {
                    target: Target::Tree,
                    cacheable: key.dst.is_group(),
                    reason: None,
                }
            }
        }
    }

    fn unicast(&self, vni: Vni, from: &Ingress, copies: &mut Copies) -> Outcome {
        let outer = match from.input_path {
            InputPath::Tunnel(outer) => Some(outer),
            InputPath::Port | InputPath::Tap => None,
        };
        let sent = if vni.source() == vni.destination() {
            Err(DropReason::Hairpin)
        } else {
            self.to_peer(vni, outer, copies)
        };
        Outcome {
            target: Target::Peer(vni.destination()),
            cacheable: true,
            reason: sent.err(),
        }
    }

    /// Adds the copy for the next hop to the VNI's destination, and returns the next hop; fails if that sent the
    /// frame
    pub(super) fn to_peer(
        &self,
        vni: Vni,
        outer: Option<IpAddr>,
        copies: &mut Copies,
    ) -> Result<PeerName, DropReason> {
        let peer = self
            .routes
            .peer(vni.destination())
            .ok_or(DropReason::UnknownDestination)?;
        let hop = self.routes.unicast(peer).ok_or(DropReason::NoRoute)?;
        let id = self.routes.short_id(hop).ok_or(DropReason::NoRoute)?;
        self.to_neighbor(vni, hop, id, false, outer, copies)?;
        Ok(hop)
    }

    fn flood(&self, key: &FlowKey, from: &Ingress, copies: &mut Copies) {
        let locals = self
            .ports
            .iter()
            .filter(|(port, role)| role.is_local() && **port != key.in_port);
        copies.local.extend(locals.map(|(port, _)| *port));
        let outer = match from.input_path {
            InputPath::Tunnel(outer) => Some(outer),
            InputPath::Port | InputPath::Tap => None,
        };
        for &hop in self.routes.broadcast(from.source_name) {
            if from.input_path == InputPath::Tap && self.path(hop, false, true) == Some(Path::Sleeve) {
                continue;
            }
            if let Some(id) = self.routes.short_id(hop) {
                // A neighbor without a path misses its copy until the topology changes.
                let _missing = self.to_neighbor(Vni::new(from.source, id), hop, id, true, outer, copies);
            }
        }
    }

    /// Returns the path of a frame to a neighbor; see [`Carries::includes`](crate::Carries::includes)
    fn path(&self, neighbor: PeerName, is_own: bool, is_flooded: bool) -> Option<Path> {
        let path = *self.paths.get(&neighbor)?;
        let fits = self.routes.tunnel_carries(neighbor).includes(is_own, is_flooded);
        Some(if fits { path } else { Path::Sleeve })
    }

    fn to_neighbor(
        &self,
        vni: Vni,
        hop: PeerName,
        id: ShortId,
        flooded: bool,
        outer: Option<IpAddr>,
        copies: &mut Copies,
    ) -> Result<(), DropReason> {
        let own = self.routes.own_short_id();
        let path = self.path(hop, vni == Vni::new(own, id), flooded);
        match path.ok_or(DropReason::NoPath)? {
            Path::Fastdp(tunnel) => {
                if outer == Some(tunnel.remote) {
                    return Err(DropReason::Hairpin);
                }
                if self.ports.get(&tunnel.port) != Some(&PortRole::Vxlan) {
                    return Err(DropReason::NoPath);
                }
                // Containers of other hosts may send longer packets than those of this host.
                let check = vni.source() != own || tunnel.mtu < self.mtu;
                let cookie = Cookie {
                    vni,
                    hop: id,
                    flooded,
                };
                copies.tunnels.push(TunnelCopy {
                    vni,
                    tunnel,
                    too_long: self.oversize_pid.filter(|_pid| check).map(|pid| (cookie, pid)),
                });
            }
            Path::Sleeve => {
                let tap = self.tap.ok_or(DropReason::NoPath)?;
                copies.sleeve.push((tap, PeerTag::new(vni, own)));
            }
        }
        Ok(())
    }
}

/// Returns the number of peer tags of a frame on the TAP; a second tag under an 802.1Q tag belongs to a container
pub(super) const fn peer_tags(vlans: Vlans) -> usize {
    match vlans {
        Vlans::One(outer) | Vlans::Two(outer, _) if outer.tpid == ETH_P_8021Q => 1,
        Vlans::Two(outer, inner) if outer.tpid == ETH_P_8021AD && inner.tpid == ETH_P_8021Q => 2,
        Vlans::None | Vlans::One(_) | Vlans::Two(..) => 0,
    }
}

pub(super) struct Outcome {
    target: Target,
    cacheable: bool,
    reason: Option<DropReason>,
}

impl Outcome {
    const fn to(target: Target) -> Self {
        Self {
            target,
            cacheable: true,
            reason: None,
        }
    }

    const fn refuse(reason: DropReason) -> Self {
        Self {
            target: Target::Here,
            cacheable: true,
            reason: Some(reason),
        }
    }
}

const VNI_MAX: u32 = 0xff_ffff;
