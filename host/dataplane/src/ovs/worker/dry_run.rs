//! The decision of the switch for a described frame, compared with the kernel's flows.

use std::time::Instant;

use api::StationTable;
use odp::{Dpif, FlowTable, Upcalls};
use openvswitch_sys::{Flow, PortNo};
use overlay::{DropReason, DryRun, DryRunInput};

use super::{Worker, location};
use crate::dry_run::{Frame, SwitchDecision};

impl<D: Dpif + FlowTable, U: Upcalls> Worker<D, U> {
    pub(in crate::ovs) fn dry_run(&mut self, frame: &Frame, now: Instant) -> anyhow::Result<SwitchDecision> {
        let run = match self.ask_switch(frame) {
            Ok(run) => run,
            Err(reason) => return Ok(SwitchDecision::dropped(reason)),
        };
        // Changes that wait in the batch would look like differences.
        self.flush(now);
        // The last flow has the destination.
        let ufids = Vec::from_iter(run.flows.iter().rev().map(|(ufid, _actions)| *ufid));
        let flows = self.dpif.get_flows(&self.datapath, &ufids)?;
        let is_expected = |flow: &Flow| {
            let mut expected = run.flows.iter();
            expected.any(|(ufid, actions)| flow.ufid == Some(*ufid) && flow.actions == *actions)
        };
        let flow_differs = !flows.iter().all(is_expected);
        let (_datapath, mut dump) = self.empty_dump();
        dump.flows = flows;
        let name = |port: &PortNo| dump.ports.get(port).cloned();
        let seen = run.station.map(|(_place, seen)| seen);
        Ok(SwitchDecision {
            in_port: name(&run.key.in_port),
            station: self
                .switch
                .place_of(frame.dst)
                .map(|place| (StationTable::Datapath, location(frame.dst, place, seen, now))),
            is_flooded: run.is_flooded,
            port: run.ports.first().and_then(name),
            tunnels: run.tunnels,
            tap: run.tap.into_iter().map(Some).collect(),
            dropped: run.decision.reason,
            flow_differs,
            flow: dump,
        })
    }

    fn ask_switch(&self, frame: &Frame) -> Result<DryRun, DropReason> {
        let input = match &frame.input {
            DryRunInput::Port(device) => {
                DryRunInput::Port(self.port_of(device).ok_or(DropReason::UnknownPort)?)
            }
            DryRunInput::Tunnel(neighbor, vni) => DryRunInput::Tunnel(*neighbor, *vni),
            DryRunInput::Tap(tags) => DryRunInput::Tap(*tags),
        };
        self.switch.dry_run(input, frame.src, frame.dst)
    }
}
