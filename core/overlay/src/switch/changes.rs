//! Changes of the topology, of paths and of ports; each updates only the dependent flows.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use model::{PeerName, ShortId};
use openvswitch_sys::{Action, PortNo};

use super::decide::{Depends, Target};
use super::proved::Admission;
use super::{Place, PortRole, Switch};
use crate::{Carries, Path, Routes};

impl Switch {
    /// Sets the filter for a neighbor's frames on the VXLAN port
    ///
    /// It is independent of the path that frames *to* the neighbor take: each side chooses its own path.
    pub fn set_ingress(&mut self, neighbor: PeerName, admission: Admission, now: Instant) {
        let address = admission.address();
        let before = self.state.proved.set(neighbor, address);
        if admission != Admission::Pending {
            self.drop_adopted_from_elsewhere(neighbor, address);
        }
        if before == address {
            return;
        }
        let depends_on = |outer: IpAddr| Some(outer) == before || Some(outer) == address;
        let affected = self
            .flows
            .select(|flow| flow.key.tunnel.is_some_and(|tunnel| depends_on(tunnel.src)));
        for ufid in affected {
            self.reconsider(&ufid, now);
        }
    }

    /// Deletes a neighbor's adopted flows, except those from its proved address
    fn drop_adopted_from_elsewhere(&mut self, neighbor: PeerName, address: Option<IpAddr>) {
        if self.settled {
            return;
        }
        let Some(id) = self.state.routes.short_id(neighbor) else {
            return;
        };
        let elsewhere = self.flows.select(|flow| {
            let from = flow.key.tunnel.filter(|_| flow.adopted);
            from.is_some_and(|tunnel| Some(tunnel.src) != address)
                && self.state.vni(&flow.key).is_ok_and(|vni| vni.source() == id)
        });
        for ufid in elsewhere {
            self.delete(&ufid);
        }
    }

    /// Replaces the topology
    pub fn set_routes(&mut self, routes: Arc<dyn Routes>, now: Instant) {
        let old = std::mem::replace(&mut self.state.routes, routes);
        let new = Arc::clone(&self.state.routes);
        self.follow_short_ids(&*old, &*new, now);
        let mut difference = Difference {
            old: &*old,
            new: &*new,
            all: old.own_short_id() != new.own_short_id() || old.own() != new.own(),
            peers: BTreeMap::new(),
            next_hops: BTreeMap::new(),
            trees: BTreeMap::new(),
        };
        for ufid in self.flows.select(|flow| difference.touches(flow.depends)) {
            self.reconsider(&ufid, now);
        }
    }

    /// Sets the path to a neighbor; `None` if none works
    pub fn set_path(&mut self, neighbor: PeerName, path: Option<Path>, now: Instant) {
        let old = match path {
            Some(path) => self.state.paths.insert(neighbor, path),
            None => self.state.paths.remove(&neighbor),
        };
        if old == path {
            return;
        }
        let routes = Arc::clone(&self.state.routes);
        let mut next_hops = BTreeMap::new();
        let mut trees = BTreeMap::new();
        let affected = self.flows.select(|flow| match flow.depends.target {
            Target::Here => false,
            Target::Peer(id) => *next_hops
                .entry(id)
                .or_insert_with(|| routes.peer(id).and_then(|peer| routes.unicast(peer)) == Some(neighbor)),
            Target::Tree => *trees
                .entry(flow.depends.source)
                .or_insert_with(|| tree(&*routes, flow.depends.source).contains(&neighbor)),
        });
        for ufid in affected {
            self.reconsider(&ufid, now);
        }
    }

    /// Adds a port, which may exist already
    pub fn port_added(&mut self, port: PortNo, role: PortRole, now: Instant) {
        match self.state.ports.get(&port) {
            Some(old) if *old == role => return,
            Some(_) => self.port_removed(port, now),
            None => {}
        }
        self.state.ports.insert(port, role);
        if role.is_local() {
            self.install_deliveries(port, now);
            self.join_adopted_floods(port, now);
            if self.state.guards.is_some() {
                self.review_adopted(|key| key.dst.is_group(), now);
            }
            self.reconsider_floods(now);
        } else {
            self.find_tap();
            self.reconsider_all(now);
        }
    }

    /// Removes a port
    pub fn port_removed(&mut self, port: PortNo, now: Instant) {
        let Some(role) = self.state.ports.remove(&port) else {
            return;
        };
        for ufid in self
            .flows
            .select(|flow| flow.key.in_port == port || flow.actions.ends_with(&[Action::Recirculate(port.0)]))
        {
            self.delete(&ufid);
        }
        self.leave_adopted(port, now);
        let gone = self.state.macs.forget_place(Place::Port(port));
        self.macs_changed(&gone, now);
        if role.is_local() {
            self.reconsider_floods(now);
        } else {
            self.find_tap();
            self.reconsider_all(now);
        }
    }

    /// Sets the longest IP packet that containers of this host send
    pub fn set_mtu(&mut self, mtu: u16, now: Instant) {
        if self.state.mtu != mtu {
            self.state.mtu = mtu;
            self.reconsider_all(now);
        }
    }

    /// Sets the netlink port id for frames that are too long for their path
    pub fn set_oversize_pid(&mut self, pid: Option<u32>, now: Instant) {
        if self.state.oversize_pid != pid {
            self.state.oversize_pid = pid;
            self.reconsider_all(now);
        }
    }

    pub(super) fn reconsider_all(&mut self, now: Instant) {
        for ufid in self.flows.select(|_| true) {
            self.reconsider(&ufid, now);
        }
    }

    /// Adapts the flooding flows to changed ports
    ///
    /// The announcement of each container leaves a flow with an output for each other one. With many ports, flows
    /// without a known second frame are deleted instead, or each change would cost the square of the ports.
    pub(super) fn reconsider_floods(&mut self, now: Instant) {
        const MANY_PORTS: usize = 64;
        for ufid in self.flows.flooding() {
            let is_unused = self
                .flows
                .get(&ufid)
                .is_some_and(|flow| !flow.adopted && flow.used <= flow.created);
            if is_unused && self.state.ports.len() > MANY_PORTS {
                self.delete(&ufid);
            } else {
                self.reconsider(&ufid, now);
            }
        }
    }

    fn find_tap(&mut self) {
        let tap = self.state.ports.iter().find(|(_, role)| **role == PortRole::Tap);
        self.state.tap = tap.map(|(port, _)| *port);
    }

    /// Moves stations with their peer if its short id changes, and removes those of peers that left
    fn follow_short_ids(&mut self, old: &dyn Routes, new: &dyn Routes, now: Instant) {
        let peers: Vec<ShortId> = self.state.macs.peers().collect();
        let mut changes = BTreeMap::new();
        for id in peers {
            let change = match (old.peer(id), new.peer(id)) {
                (Some(peer), Some(holder)) if peer == holder => continue,
                (None, Some(_)) => continue,
                (Some(peer), _) if new.short_id(peer).is_some() => new.short_id(peer),
                // Adopted flows refer to this peer, which may reconnect.
                (_, None) if !self.settled => continue,
                (Some(_), Some(_)) | (_, None) => None,
            };
            // A station of this host is on a port, not at a peer.
            changes.insert(id, change.filter(|id| *id != new.own_short_id()));
        }
        let affected = self.state.macs.renumber(&changes);
        self.macs_changed(&affected, now);
    }

    /// Adds a new port to the adopted flooding flows
    fn join_adopted_floods(&mut self, port: PortNo, now: Instant) {
        let floods = self
            .flows
            .select(|flow| flow.adopted && flow.key.dst.is_group() && flow.key.in_port != port);
        for ufid in floods {
            let Some(flow) = self.flows.get_mut(&ufid) else {
                continue;
            };
            if flow.actions.contains(&Action::Output(port)) || flow.depends.target != Target::Tree {
                continue;
            }
            let tags = flow
                .actions
                .iter()
                .take_while(|action| **action == Action::PopVlan)
                .count();
            flow.actions.insert(tags, Action::Output(port));
            flow.put = now;
            let (key, actions) = (flow.key, flow.actions.clone());
            self.put(key, actions);
        }
    }

    /// Removes a port from adopted flows: its number may be reused at once
    fn leave_adopted(&mut self, port: PortNo, now: Instant) {
        let output = Action::Output(port);
        for ufid in self
            .flows
            .select(|flow| flow.adopted && flow.actions.contains(&output))
        {
            let Some(flow) = self.flows.get_mut(&ufid) else {
                continue;
            };
            flow.actions.retain(|action| *action != output);
            flow.put = now;
            let (key, actions) = (flow.key, flow.actions.clone());
            if actions.iter().all(|action| *action == Action::PopVlan) {
                self.delete(&ufid);
            } else {
                self.put(key, actions);
            }
        }
    }
}

/// Returns the neighbors in the tree of a source; `None` is this peer
fn tree(routes: &dyn Routes, source: Option<ShortId>) -> &[PeerName] {
    match source {
        None => routes.broadcast(routes.own()),
        Some(id) => routes.peer(id).map_or(&[], |peer| routes.broadcast(peer)),
    }
}

/// Differences between two topologies, cached by peer
struct Difference<'a> {
    old: &'a dyn Routes,
    new: &'a dyn Routes,
    all: bool,
    peers: BTreeMap<ShortId, bool>,
    next_hops: BTreeMap<ShortId, bool>,
    trees: BTreeMap<Option<ShortId>, bool>,
}

impl Difference<'_> {
    /// Returns true if a decision with these dependencies may have changed
    fn touches(&mut self, depends: Depends) -> bool {
        let (old, new) = (self.old, self.new);
        let Depends { source, target } = depends;
        if self.all {
            return true;
        }
        let source_differs = source.is_some_and(|id| {
            let differs = self.peers.entry(id);
            *differs.or_insert_with(|| {
                let direct =
                    |routes: &dyn Routes| routes.peer(id).is_some_and(|peer| routes.comes_directly(peer));
                old.peer(id) != new.peer(id) || direct(old) != direct(new)
            })
        });
        source_differs
            || match target {
                Target::Here => false,
                Target::Peer(id) => *self
                    .next_hops
                    .entry(id)
                    .or_insert_with(|| next_hop(old, id) != next_hop(new, id)),
                Target::Tree => *self.trees.entry(source).or_insert_with(|| {
                    let (before, after) = (tree(old, source), tree(new, source));
                    before != after
                        || before
                            .iter()
                            .any(|peer| neighbor(old, *peer) != neighbor(new, *peer))
                }),
            }
    }
}

/// Returns the part of the route to a peer that decisions use
fn next_hop(routes: &dyn Routes, id: ShortId) -> Option<(PeerName, Option<ShortId>, Carries)> {
    Some(neighbor(routes, routes.unicast(routes.peer(id)?)?))
}

/// Returns what decisions use of a neighbor
fn neighbor(routes: &dyn Routes, name: PeerName) -> (PeerName, Option<ShortId>, Carries) {
    (name, routes.short_id(name), routes.tunnel_carries(name))
}
