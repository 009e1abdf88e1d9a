//! The decision for a frame that is only described, for `weavectl why`; changes no state and no counter.

use std::time::Instant;

use model::{Mac, PeerName, Vni, unspecified_like};
use openvswitch_sys::uapi::ETH_P_IP;
use openvswitch_sys::{FlowKey, PortNo, Stage, Tag, TunnelKey, Vlans};
use path::vlan::PeerTags;

use super::actions::PeerTag;
use super::decide::Target;
use super::{Decision, Place, PortRole, Switch};
use crate::{DropReason, Path};

/// Origin of a described frame; `P` identifies a port
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DryRunInput<P> {
    /// Port of a container
    Port(P),
    /// VXLAN from a neighbor
    Tunnel(PeerName, Vni),
    /// TAP of the sleeve; the frame has no tags on a bridge
    Tap(Option<PeerTags>),
}

/// Result of [`Switch::dry_run`]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DryRun {
    /// Key of the frame's flow
    pub key: FlowKey,
    /// Decision for this key
    pub decision: Decision,
    /// Location of the destination, and the time of its last frame
    pub station: Option<(Place, Instant)>,
    /// True if the frame is flooded
    pub is_flooded: bool,
    /// Copies for ports of this host
    pub ports: Vec<PortNo>,
    /// Copies for neighbors with fastdp
    pub tunnels: Vec<(PeerName, Vni)>,
    /// Copies for the sleeve
    pub tap: Vec<PeerTags>,
}

impl Switch {
    /// Returns the result of [`Switch::decide`] for a frame; fails if the switch has no such input
    pub fn dry_run(&self, input: DryRunInput<PortNo>, src: Mac, dst: Mac) -> Result<DryRun, DropReason> {
        let key = self.state.staged(self.key_of(input, src, dst)?, ETH_P_IP);
        let decision = self.decide(&key);
        let copies = self.state.copies(&key).map(|(_from, copies, _outcome)| copies);
        let copies = copies.unwrap_or_default();
        let tunnels = copies.tunnels.iter().filter_map(|copy| {
            let mut paths = self.state.paths.iter();
            let (neighbor, _path) = paths.find(|(_neighbor, path)| **path == Path::Fastdp(copy.tunnel))?;
            Some((*neighbor, copy.vni))
        });
        let tap = copies.sleeve.iter().map(|(_tap, tag)| match *tag {
            PeerTag::Own(destination) => PeerTags::One(destination),
            PeerTag::Relayed(vni) => PeerTags::Two {
                destination: vni.destination(),
                source: vni.source(),
            },
        });
        Ok(DryRun {
            key,
            station: self.state.macs.place(dst).zip(self.state.macs.seen(dst)),
            is_flooded: decision.depends.target == Target::Tree,
            decision,
            tunnels: tunnels.collect(),
            tap: tap.collect(),
            ports: copies.local,
        })
    }

    fn key_of(&self, input: DryRunInput<PortNo>, src: Mac, dst: Mac) -> Result<FlowKey, DropReason> {
        let key = |in_port, tunnel, vlans| FlowKey {
            in_port,
            src,
            dst,
            tunnel,
            vlans,
            stage: Stage::Only,
        };
        match input {
            DryRunInput::Port(port) => Ok(key(port, None, Vlans::None)),
            DryRunInput::Tap(tags) => {
                let vlans = match tags {
                    None => Vlans::None,
                    Some(PeerTags::One(source)) => Vlans::One(Tag::dot1q(source.value())),
                    Some(PeerTags::Two { destination, source }) => {
                        Vlans::Two(Tag::dot1ad(destination.value()), Tag::dot1q(source.value()))
                    }
                };
                Ok(key(self.state.tap.ok_or(DropReason::UnknownPort)?, None, vlans))
            }
            DryRunInput::Tunnel(neighbor, vni) => {
                let remote = self
                    .state
                    .proved
                    .address(neighbor)
                    .ok_or(DropReason::UnprovedAddress)?;
                // Decisions depend neither on the local address nor on the choice among several VXLAN ports.
                let local = match self.path(neighbor) {
                    Some(Path::Fastdp(tunnel)) => tunnel.local,
                    Some(Path::Sleeve) | None => unspecified_like(remote),
                };
                let port = self
                    .state
                    .ports
                    .iter()
                    .find(|(_port, role)| **role == PortRole::Vxlan);
                let (port, _role) = port.ok_or(DropReason::UnknownPort)?;
                let tunnel = TunnelKey {
                    id: u32::from(vni).into(),
                    src: remote,
                    dst: local,
                };
                Ok(key(*port, Some(tunnel), Vlans::None))
            }
        }
    }
}
