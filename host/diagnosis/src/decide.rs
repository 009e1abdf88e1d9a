//! The forwarding decision of this host: a dry run through each part that a real frame passes.
//!
//! ```text
//!  container, VXLAN ──────────────► datapath or bridge ─► container, VXLAN
//!  sleeve ─► receive thread ─► TAP ─┘        └─► TAP ─► send thread ─► sleeve
//!                  └─► sleeve (relayed)
//! ```

use api::{ApiError, StationTable, TraceAction, TraceDecision, TraceHop, TraceStation};
use control::{Directory, MacLocation};
use dataplane::{Frame, SleeveDryRun, SwitchDecision, reason_of};
use model::{ContainerId, IfName, Mac, PathKind, PeerName, Vni};
use overlay::{DropReason, DryRunInput, Inject};
use serde::{Deserialize, Serialize};

use super::Tracer;

/// Frame for which a host is asked to decide
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct DecisionQuery {
    pub(super) origin: Origin,
    pub(super) src: Mac,
    pub(super) dst: Mac,
    /// Host of the receiver
    pub(super) to: PeerName,
}

/// Origin of the frame on that host
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Origin {
    Container(ContainerId),
    Neighbor(TraceHop),
}

impl Tracer {
    pub(super) async fn decide(&self, query: DecisionQuery) -> Result<TraceDecision, ApiError> {
        let DecisionQuery { origin, src, dst, to } = query;
        let mut sleeve = self.parts.sleeve.dry_run(src, dst);
        let mut switch = match self.switch_input(&origin, &mut sleeve) {
            Ok(Some(input)) => self.parts.datapath.dry_run(Frame { input, src, dst }).await?,
            Ok(None) => SwitchDecision::default(),
            Err(reason) => SwitchDecision::dropped(reason),
        };
        pass_to_sleeve(&mut switch, &mut sleeve, dst);
        let directory = self.parts.host.directory().await?;
        let action = self.action(&switch, &sleeve, to, &directory);
        let is_from_neighbor = matches!(origin, Origin::Neighbor(_));
        let is_relayed = is_from_neighbor && to != directory.own().name;
        let station = switch
            .station
            .filter(|_| !is_relayed)
            .and_then(|(table, location)| {
                let entry = control::mac_entries(&[location], &directory).pop()?;
                Some(TraceStation {
                    peer: entry.peer,
                    table,
                    seen_ms_ago: entry.seen_ms_ago,
                })
            });
        // A tunnel of a bridge has an entry for each direction.
        let is_from_tunnel = matches!(origin, Origin::Neighbor(hop) if hop.path == PathKind::Fastdp);
        let mut flows = control::flow_entries(&switch.flow, &directory).into_iter();
        Ok(TraceDecision {
            in_port: switch.in_port,
            station,
            action,
            flow: flows.find(|flow| flow.tunnel.is_some() == is_from_tunnel),
            flow_differs: switch.flow_differs,
        })
    }

    /// Returns the input of the frame on the datapath or bridge; none if the sleeve alone relays the frame
    fn switch_input(
        &self,
        origin: &Origin,
        sleeve: &mut SleeveDryRun,
    ) -> Result<Option<DryRunInput<IfName>>, DropReason> {
        match origin {
            Origin::Container(id) => {
                let device = self.container(id).and_then(|container| container.host_interface);
                Ok(Some(DryRunInput::Port(device.ok_or(DropReason::UnknownPort)?)))
            }
            Origin::Neighbor(TraceHop { peer, path, vni }) => Ok(match path {
                PathKind::Fastdp => Some(DryRunInput::Tunnel(peer.name, Vni::truncated(*vni))),
                PathKind::Sleeve => match sleeve.receive(peer.name, Vni::truncated(*vni))? {
                    Inject::No => None,
                    Inject::Plain => Some(DryRunInput::Tap(None)),
                    Inject::Tagged(tags) => Some(DryRunInput::Tap(Some(tags))),
                },
            }),
        }
    }

    /// Summarizes the copies of the frame; `to` is the host of the receiver
    fn action(
        &self,
        switch: &SwitchDecision,
        sleeve: &SleeveDryRun,
        to: PeerName,
        directory: &Directory,
    ) -> TraceAction {
        let paths = [
            (PathKind::Fastdp, &switch.tunnels),
            (PathKind::Sleeve, &sleeve.copies),
        ];
        let mut hops = paths.into_iter().flat_map(|(path, copies)| {
            copies.iter().map(move |(peer, vni)| TraceHop {
                peer: directory.peer(*peer),
                path,
                vni: (*vni).into(),
            })
        });
        if switch.is_flooded {
            let next = directory.next_hop(to);
            let hop = hops.find(|hop| Some(&hop.peer) == next.as_ref());
            return TraceAction::Flood { hop };
        }
        match (&switch.port, hops.next()) {
            (Some(port), _) => TraceAction::Deliver {
                port: port.clone(),
                container: self.container_on(port),
            },
            (None, Some(hop)) => TraceAction::Forward { hop },
            (None, None) => TraceAction::Drop {
                reason: reason_of(switch.dropped.unwrap_or(DropReason::NoPath)),
            },
        }
    }

    fn container_on(&self, port: &str) -> Option<ContainerId> {
        let mut containers = self.parts.attachments().into_iter();
        containers.find_map(|found| (found.host_interface?.as_str() == port).then_some(found.container))
    }
}

/// Continues the dry run with the copies on the TAP
fn pass_to_sleeve(switch: &mut SwitchDecision, sleeve: &mut SleeveDryRun, dst: Mac) {
    for tags in &switch.tap {
        switch.dropped = sleeve.send(*tags).err().or(switch.dropped);
    }
    // Behind a bridge, the sleeve looks up the destination again.
    if switch.tap == [None] && !switch.is_flooded {
        switch.station = sleeve.station().map(|station| {
            let peer = station.peer();
            (
                StationTable::Sleeve,
                MacLocation {
                    mac: dst,
                    peer,
                    seen_ago: None,
                },
            )
        });
        switch.is_flooded = switch.station.is_none();
    }
}
