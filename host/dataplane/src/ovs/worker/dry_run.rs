//! The decision of the switch for a described frame, compared with the kernel's flow.

use std::time::Instant;

use api::StationTable;
use odp::{Dpif, FlowMatch, Upcalls};
use openvswitch_sys::{FlowKey, PortNo};
use overlay::{DropReason, DryRun, DryRunInput};

use super::{Worker, location};
use crate::dry_run::{Frame, SwitchDecision};

impl<D: Dpif, U: Upcalls> Worker<D, U> {
    pub(in crate::ovs) fn dry_run(&mut self, frame: &Frame, now: Instant) -> anyhow::Result<SwitchDecision> {
        let run = match self.ask_switch(frame) {
            Ok(run) => run,
            Err(reason) => return Ok(SwitchDecision::dropped(reason)),
        };
        // Changes that wait in the batch would look like differences.
        self.flush();
        let mut dump = self.dump()?;
        dump.flows
            .retain(|flow| matches!(&flow.matches, FlowMatch::Canonical(key) if is_same(key, &run.key)));
        let name = |port: &PortNo| dump.ports.get(port).cloned();
        Ok(SwitchDecision {
            in_port: name(&run.key.in_port),
            station: run
                .station
                .map(|(place, seen)| (StationTable::Datapath, location(frame.dst, place, seen, now))),
            is_flooded: run.is_flooded,
            port: run.ports.first().and_then(name),
            tunnels: run.tunnels,
            tap: run.tap.into_iter().map(Some).collect(),
            dropped: run.decision.reason,
            flow_differs: dump.flows.iter().any(|flow| flow.actions != run.decision.actions),
            flow: dump,
        })
    }

    fn ask_switch(&self, frame: &Frame) -> Result<DryRun, DropReason> {
        let input = match &frame.input {
            DryRunInput::Port(device) => {
                let found = self
                    .ports
                    .iter()
                    .find(|(_port, (name, _role))| name == device.as_str());
                DryRunInput::Port(*found.ok_or(DropReason::UnknownPort)?.0)
            }
            DryRunInput::Tunnel(neighbor, vni) => DryRunInput::Tunnel(*neighbor, *vni),
            DryRunInput::Tap(tags) => DryRunInput::Tap(*tags),
        };
        self.switch.dry_run(input, frame.src, frame.dst)
    }
}

/// Compares keys without the local address and the port of a tunnel, which the neighbor chooses
fn is_same(one: &FlowKey, other: &FlowKey) -> bool {
    let origin = |key: &FlowKey| {
        key.tunnel
            .map(|tunnel| (tunnel.id, tunnel.src))
            .ok_or(key.in_port)
    };
    let fields = |key: &FlowKey| (origin(key), key.src, key.dst, key.vlans, key.stage);
    fields(one) == fields(other)
}
