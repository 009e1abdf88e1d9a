//! Flows installed before their first frame, so that a new pair of stations needs no upcall.
//!
//! A station becomes known by its first flooded frame, at the latest by its ARP announcement. From then on the
//! flows between it and the stations on the other side are predictable: those with local stations for a station at
//! a peer, those with all stations for a local one. They are ordinary flows, and are decided, changed and expired
//! like others. Forged addresses must not fill the kernel's table or use its time: a location with many stations
//! gets none, their rate is limited, and there are none once the table holds
//! [`Config::preinstall_limit`](super::Config::preinstall_limit).

use std::time::Instant;

use model::{Mac, ShortId, Vni, bump};
use openvswitch_sys::{FlowKey, PortNo, Stage, Tag, TunnelKey, Vlans};

use super::limit::Source;
use super::macs::Place;
use super::replies::USUAL_TYPES;
use super::{Command, PortRole, Switch, SwitchOutput};
use crate::Path;

/// Maximum stations of a port: a container has one address, or a few
const MAX_PORT_STATIONS: usize = 4;
/// Maximum stations of a peer: one per container
const MAX_PEER_STATIONS: usize = 1024;
/// Maximum flows for one station: its first frame waits for them
const MAX_PER_STATION: usize = 128;
/// Maximum stations to consider
const MAX_CONSIDERED: usize = 1024;

impl Switch {
    /// Installs the flows between a new station and those on the other side
    pub(super) fn preinstall_flows(&mut self, mac: Mac, place: Place, now: Instant) {
        if self.flows.len() >= self.config.preinstall_limit || self.is_crowded(place) {
            return;
        }
        let candidates: Vec<(Mac, Place)> = match place {
            Place::Port(_) => self.state.macs.by_place().take(MAX_CONSIDERED).collect(),
            Place::Peer(_) => self.state.macs.local().take(MAX_CONSIDERED).collect(),
        };
        let mut remaining =
            MAX_PER_STATION.min(self.config.preinstall_limit.saturating_sub(self.flows.len()));
        for (other, other_place) in candidates {
            if remaining == 0 || !self.limits.allows(Source::Preinstalled, now) {
                break;
            }
            if other_place == place || self.is_crowded(other_place) {
                continue;
            }
            for (source, from, destination) in [(mac, place, other), (other, other_place, mac)] {
                if let Some(key) = self.key_between(source, from, destination) {
                    let is_installed = remaining > 0 && self.preinstall(&key, from, now);
                    remaining = remaining.saturating_sub(is_installed.into());
                }
            }
        }
    }

    /// Installs the flow for the reply to a frame, which counts as one of the sender
    ///
    /// Frames from forged addresses thus cannot use up the flows of the receiver.
    pub(super) fn preinstall_reply(&mut self, request: &FlowKey, sender: Place, now: Instant) {
        if request.dst.is_group() || self.flows.len() >= self.config.preinstall_limit {
            return;
        }
        let place = self.state.macs.place(request.dst);
        if let Some(key) = place.and_then(|place| self.key_between(request.dst, place, request.src)) {
            self.preinstall(&key, sender, now);
        }
    }

    fn is_crowded(&self, place: Place) -> bool {
        let most = match place {
            Place::Port(_) => MAX_PORT_STATIONS,
            Place::Peer(_) => MAX_PEER_STATIONS,
        };
        self.state.macs.count_at(place) > most
    }

    /// Returns the key of frames from one station to another on this host, if it is predictable
    fn key_between(&self, src: Mac, from: Place, dst: Mac) -> Option<FlowKey> {
        let key = |in_port, tunnel, vlans| FlowKey {
            in_port,
            src,
            dst,
            tunnel,
            vlans,
            stage: Stage::Only,
        };
        let id = match from {
            Place::Port(port) => return Some(key(port, None, Vlans::None)),
            Place::Peer(id) => id,
        };
        match self.direct_path(id)? {
            Path::Fastdp(tunnel) => {
                let tunnel_key = TunnelKey {
                    id: u32::from(Vni::new(id, self.state.routes.own_short_id())).into(),
                    src: tunnel.remote,
                    dst: tunnel.local,
                };
                Some(key(self.only_vxlan_port()?, Some(tunnel_key), Vlans::None))
            }
            Path::Sleeve => Some(key(self.state.tap?, None, Vlans::One(Tag::dot1q(id.value())))),
        }
    }

    /// Returns the path to a peer that is a neighbor; the key of relayed frames is not predictable
    fn direct_path(&self, id: ShortId) -> Option<Path> {
        let peer = self.state.routes.peer(id)?;
        let hop = self.state.routes.unicast(peer)?;
        self.state.paths.get(&hop).copied().filter(|_path| hop == peer)
    }

    /// Returns the VXLAN port unless there are several, for peers with other UDP ports: a frame may use any of them
    fn only_vxlan_port(&self) -> Option<PortNo> {
        let mut ports = self.state.ports.iter();
        let (port, _) = ports.find(|(_, role)| **role == PortRole::Vxlan)?;
        ports.all(|(_, role)| *role != PortRole::Vxlan).then_some(*port)
    }

    /// Installs the flows of a key for the usual frames; returns false if it has installed none
    fn preinstall(&mut self, key: &FlowKey, owner: Place, now: Instant) -> bool {
        let [first, second] = USUAL_TYPES.map(|ethertype| self.state.staged(*key, ethertype));
        self.preinstall_one(&first, owner, now)
            | (second != first && self.preinstall_one(&second, owner, now))
    }

    /// Installs a flow; returns false if it exists, is not needed or exceeds a limit
    fn preinstall_one(&mut self, key: &FlowKey, owner: Place, now: Instant) -> bool {
        let ufid = key.ufid();
        if self.flows.get(&ufid).is_some() {
            return false;
        }
        let decision = self.state.decide(key);
        // A flow that drops frames does not reduce latency, and the miss of one by a relay asks for a direct path.
        let is_useful =
            decision.cacheable && decision.reason.is_none() && self.state.relayed(decision.depends).is_none();
        if !is_useful
            || !self.limits.take(Source::Preinstalled, now)
            || !self.remember(key, owner, &decision, now)
        {
            return false;
        }
        bump(&mut self.counters.flows_preinstalled);
        let put = Command::PutFlow(*key, decision.actions);
        self.outputs.push_back(SwitchOutput::Command(put));
        true
    }
}
