//! Forwarding table for the sleeve's threads.
//!
//! A [`Forwarding`] is an immutable snapshot, rebuilt after each change of routes, sessions or paths. Many threads
//! use it at once, without locks or allocation. It passes the session and the VNI of each copy of a frame to a
//! callback.
//!
//! ```text
//! with Open vSwitch ([`Mode::Tagged`])             without ([`Mode::Bridge`])
//!
//!   datapath ── TAP ──► egress_tagged              bridge ── TAP ──► egress_bridge
//!   datapath ◄─ TAP ◄── ingress ◄── datagram       bridge ◄─ TAP ◄── ingress ◄── datagram
//!                          └──► other sessions                         └──► other sessions
//! ```
//! With Open vSwitch two parts forward a flooded frame from the sleeve: these threads send it to the neighbors with
//! the sleeve as their path; the datapath, which receives the frame through the TAP, to those with fastdp and to
//! the containers. Both must agree on the paths, so the daemon publishes each change of path here and to the
//! [`Switch`](crate::Switch) together.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Mac, MacBlock, PathKind, PeerName, ShortId, Vni};
use path::vlan::PeerTags;

use crate::steering::HostDirectory;
use crate::{Carries, DropReason, FloodedTunnels, MacTable, Routes, Station};

/// Device that the TAP is attached to
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Open vSwitch datapath: frames on the TAP have peer tags
    Tagged,
    /// Linux bridge: frames on the TAP are those of the containers
    Bridge,
}

/// Neighbor with a sleeve session
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Neighbor<S> {
    /// Sleeve session
    pub session: S,
    /// Chosen path
    pub path: Option<PathKind>,
}

/// Frame to write to the TAP after a frame was received by the sleeve
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Inject {
    /// None
    No,
    /// Unchanged frame, for the bridge
    Plain,
    /// Frame with these tags, for the datapath
    Tagged(PeerTags),
}

/// Forwarding table; `S` is the daemon's handle of a sleeve session
#[derive(Debug, Clone)]
pub struct Forwarding<S> {
    mode: Mode,
    own: ShortId,
    own_name: PeerName,
    routes: Arc<dyn Routes>,
    /// Sorted by name
    neighbors: Box<[Entry<S>]>,
    /// By short id: index into `neighbors`, or one of the special values below
    next_hops: Box<[u16]>,
    /// Some neighbor has fastdp as its path
    has_fastdp: bool,
    /// Actual state of a bridge; without it, the chosen paths stand for it
    flooded: Option<Arc<FloodedTunnels>>,
    directory: Arc<HostDirectory>,
    /// The owners of addresses, by their steering addresses; only a bridge needs them
    owners: BTreeMap<Mac, ShortId>,
}

#[derive(Debug, Clone)]
struct Entry<S> {
    name: PeerName,
    id: Option<ShortId>,
    session: S,
    path: Option<PathKind>,
    carries: Carries,
}

impl<S> Entry<S> {
    /// Returns true if the kernel sends such a frame to the neighbor; see [`Carries::includes`]
    fn has_tunnel_for(&self, is_own: bool, is_flooded: bool) -> bool {
        self.path == Some(PathKind::Fastdp) && self.carries.includes(is_own, is_flooded)
    }
}

impl<S> Forwarding<S> {
    /// Returns the forwarding table for these routes and neighbors
    pub fn new(
        mode: Mode,
        routes: Arc<dyn Routes>,
        neighbors: impl IntoIterator<Item = (PeerName, Neighbor<S>)>,
    ) -> Self {
        let mut neighbors: Vec<_> = neighbors
            .into_iter()
            .map(|(name, Neighbor { session, path })| Entry {
                name,
                id: routes.short_id(name),
                session,
                path,
                carries: routes.tunnel_carries(name),
            })
            .collect();
        neighbors.sort_by_key(|entry| entry.name);
        neighbors.dedup_by_key(|entry| entry.name);
        neighbors.truncate(usize::from(NO_ROUTE));
        let hop = |id: u16| {
            let Some(peer) = routes.peer(ShortId::truncated(id)) else {
                return UNKNOWN;
            };
            let Some(hop) = routes.unicast(peer) else {
                return NO_ROUTE;
            };
            let place = neighbors.binary_search_by_key(&hop, |entry| entry.name);
            place.map_or(NO_ROUTE, |place| place as u16)
        };
        Self {
            mode,
            own: routes.own_short_id(),
            own_name: routes.own(),
            next_hops: (0..ShortId::COUNT).map(hop).collect(),
            has_fastdp: neighbors.iter().any(|entry| entry.path == Some(PathKind::Fastdp)),
            neighbors: neighbors.into(),
            routes,
            flooded: None,
            directory: Arc::default(),
            owners: BTreeMap::new(),
        }
    }

    /// Returns the table for a bridge that floods frames to these tunnels
    #[must_use]
    pub fn beside(self, flooded: Arc<FloodedTunnels>) -> Self {
        let flooded = Some(flooded);
        Self { flooded, ..self }
    }

    /// Returns the table that sends requests only to their owners, and multicast only toward its members
    #[must_use]
    pub fn steered_by(self, directory: Arc<HostDirectory>) -> Self {
        let spans = directory.owners.iter().filter(|_span| self.mode == Mode::Bridge);
        let owners = spans.filter_map(|span| {
            Some((
                MacBlock::of(span.host).steering_address(),
                self.routes.short_id(span.host)?,
            ))
        });
        Self {
            owners: owners.collect(),
            directory,
            ..self
        }
    }

    /// Returns true unless the copy with this VNI belongs to a [group](crate::steering::steered_group_of) without a
    /// member in its direction
    pub fn is_wanted(&self, group: Option<Mac>, vni: Vni) -> bool {
        let unwanted = || {
            let group = group?;
            let source = self.routes.peer(vni.source())?;
            let neighbor = self.routes.peer(vni.destination())?;
            Some(
                !self
                    .directory
                    .leads_to_member(&*self.routes, source, neighbor, group),
            )
        };
        unwanted() != Some(true)
    }

    /// Returns the short id of this host
    pub const fn own_short_id(&self) -> ShortId {
        self.own
    }

    /// Returns the device that the TAP is attached to
    pub const fn mode(&self) -> Mode {
        self.mode
    }

    /// Returns true if a bridge has to flood frames to the TAP: a neighbor does not get them by its tunnel
    pub fn needs_floods(&self) -> bool {
        let mut neighbors = self.neighbors.iter();
        neighbors.any(|neighbor| !neighbor.has_tunnel_for(true, true))
    }

    /// Returns the peer with this short id, if frames to it pass a relay
    pub fn relayed(&self, id: ShortId) -> Option<PeerName> {
        self.next_hop(id).ok().filter(|hop| hop.id != Some(id))?;
        self.routes.peer(id)
    }

    /// Returns true if a bridge should not have a station on the TAP: it is unknown, or on a neighbor with fastdp
    pub fn is_stray(&self, macs: &MacTable, station: Mac) -> bool {
        let is_by_fastdp = |id| {
            self.next_hop(id)
                .is_ok_and(|hop| hop.id == Some(id) && hop.path == Some(PathKind::Fastdp))
        };
        self.has_fastdp
            && !station.is_group()
            && macs
                .lookup(station)
                .and_then(Station::peer)
                .is_none_or(is_by_fastdp)
    }

    /// Forwards a frame that the datapath sent to the TAP
    ///
    /// The datapath decided to use the sleeve, possibly for a neighbor with fastdp: frames that are too long for
    /// that path come here.
    pub fn egress_tagged(&self, tags: PeerTags, mut send: impl FnMut(Vni, &S)) -> Result<(), DropReason> {
        let vni = match tags {
            PeerTags::One(destination) => Vni::new(self.own, destination),
            PeerTags::Two { destination, source } => Vni::new(source, destination),
        };
        send(vni, &self.next_hop(vni.destination())?.session);
        Ok(())
    }

    /// Forwards a frame that the bridge sent to the TAP, and learns the location of its source
    pub fn egress_bridge(
        &self,
        macs: &MacTable,
        src: Mac,
        dst: Mac,
        tick: u32,
        mut send: impl FnMut(Vni, &S),
    ) -> Result<(), DropReason> {
        check(src, dst)?;
        macs.learn(src, Station::Local, tick);
        if dst == MacBlock::around(dst).steering_address()
            && let Some(&owner) = self.owners.get(&dst)
        {
            // A request of the host itself also goes to the owner's tunnel, if that takes floods.
            if src != self.own_name.mac()
                || !self
                    .flooded
                    .as_ref()
                    .is_some_and(|flooded| flooded.contains(owner))
            {
                send(Vni::new(self.own, owner), &self.next_hop(owner)?.session);
            }
            return Ok(());
        }
        match macs.lookup(dst) {
            _ if dst.is_group() => {}
            Some(Station::Local) => return Err(DropReason::SamePort),
            Some(Station::Peer(id)) => match self.next_hop(id) {
                Ok(hop) => {
                    send(Vni::new(self.own, id), &hop.session);
                    return Ok(());
                }
                // The peer has left: the station is unknown.
                Err(DropReason::UnknownDestination) => {}
                Err(reason) => return Err(reason),
            },
            None => {}
        }
        // The bridge has sent it to the others.
        let by_sleeve = |hop: &Entry<S>| match &self.flooded {
            Some(flooded) => !hop.id.is_some_and(|id| flooded.contains(id)),
            None => !hop.has_tunnel_for(true, true),
        };
        if self.flood(self.own, self.own_name, None, by_sleeve, &mut send) || self.has_fastdp {
            Ok(())
        } else {
            Err(DropReason::Nobody)
        }
    }

    /// Forwards a frame that the sleeve received from the neighbor `from`, and returns the frame to write to the TAP
    ///
    /// On a host with a bridge it also learns the location of the source; with Open vSwitch the switch does that.
    #[expect(
        clippy::too_many_arguments,
        reason = "both addresses of the frame, its VNI, and its origin"
    )]
    pub fn ingress(
        &self,
        macs: &MacTable,
        vni: Vni,
        from: PeerName,
        src: Mac,
        dst: Mac,
        tick: u32,
        mut forward: impl FnMut(Vni, &S),
    ) -> Result<Inject, DropReason> {
        check(src, dst)?;
        let (source, destination) = (vni.source(), vni.destination());
        if source == self.own {
            return Err(DropReason::OwnSource);
        }
        let name = self.routes.peer(source).ok_or(DropReason::UnknownSource)?;
        if name != from && self.routes.comes_directly(name) {
            return Err(DropReason::WrongRelay);
        }
        if destination != self.own {
            let hop = self.next_hop(destination)?;
            if hop.name == from || destination == source {
                return Err(DropReason::Hairpin);
            }
            if self.mode == Mode::Tagged && hop.has_tunnel_for(false, false) {
                return Ok(Inject::Tagged(PeerTags::Two { destination, source }));
            }
            forward(vni, &hop.session);
            return Ok(Inject::No);
        }
        let inject = match self.mode {
            Mode::Tagged => Inject::Tagged(PeerTags::One(source)),
            Mode::Bridge => {
                macs.learn(src, Station::Peer(source), tick);
                Inject::Plain
            }
        };
        let is_steered = || dst == MacBlock::of(self.own_name).steering_address();
        if dst.is_group() || macs.lookup(dst) != Some(Station::Local) && !is_steered() {
            let by_sleeve = |hop: &Entry<S>| match self.mode {
                Mode::Tagged => hop.path.is_some() && !hop.has_tunnel_for(false, true),
                // It does not forward frames of the sleeve to other neighbors.
                Mode::Bridge => true,
            };
            self.flood(source, name, Some(from), by_sleeve, &mut forward);
        }
        Ok(inject)
    }

    fn next_hop(&self, id: ShortId) -> Result<&Entry<S>, DropReason> {
        match self.next_hops[usize::from(id.value())] {
            UNKNOWN => Err(DropReason::UnknownDestination),
            NO_ROUTE => Err(DropReason::NoRoute),
            place => Ok(&self.neighbors[usize::from(place)]),
        }
    }

    /// Sends a copy to each neighbor in the tree of `source` that these threads serve
    fn flood(
        &self,
        source: ShortId,
        source_name: PeerName,
        from: Option<PeerName>,
        by_sleeve: impl Fn(&Entry<S>) -> bool,
        send: &mut impl FnMut(Vni, &S),
    ) -> bool {
        let mut any = false;
        for &name in self.routes.broadcast(source_name) {
            let Ok(place) = self.neighbors.binary_search_by_key(&name, |entry| entry.name) else {
                continue;
            };
            let hop = &self.neighbors[place];
            if let Some(id) = hop.id
                && by_sleeve(hop)
                && Some(name) != from
            {
                send(Vni::new(source, id), &hop.session);
                any = true;
            }
        }
        any
    }
}

/// Rejects frames that bridges do not forward
fn check(src: Mac, dst: Mac) -> Result<(), DropReason> {
    if src.is_group() || src == Mac::ZERO {
        Err(DropReason::BadSource)
    } else if dst == Mac::ZERO {
        Err(DropReason::BadDestination)
    } else if is_link_local_group(dst) {
        Err(DropReason::LinkLocal)
    } else {
        Ok(())
    }
}

/// Returns true for `01:80:c2:00:00:00` to `…:0f`, which bridges do not forward
pub(crate) const fn is_link_local_group(mac: Mac) -> bool {
    matches!(mac.octets(), [0x01, 0x80, 0xc2, 0x00, 0x00, 0x00..=0x0f])
}

/// Unassigned short id
const UNKNOWN: u16 = u16::MAX;
/// Peer without a session on the way to it
const NO_ROUTE: u16 = u16::MAX - 1;

#[cfg(test)]
mod tests;
