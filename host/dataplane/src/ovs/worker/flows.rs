//! Flows of the datapath: installed, deleted, and compared with the switch's.

use std::time::{Duration, Instant};

use control::FlowDump;
use odp::{Dpif, Execute, FlowMatch, Upcalls, monotonic_ms};
use openvswitch_sys::{Action, FlowKey, Ufid};
use overlay::SeenFlow;

use super::Worker;
use crate::ovs::batch::FlowChange;

impl<D: Dpif, U: Upcalls> Worker<D, U> {
    /// Has the switch compare the kernel's flows with its own: for their age, and for changes by other programs
    pub(super) fn compare_flows(&mut self, requested: Instant) -> anyhow::Result<()> {
        let flows = self.dpif.dump_flows(&self.datapath)?;
        self.record_traffic(&flows);
        let clock = monotonic_ms();
        let seen = flows.into_iter().map(|flow| SeenFlow {
            ufid: flow.ufid,
            used_ago: flow.used_ms_ago(clock).map(Duration::from_millis),
            key: match flow.matches {
                FlowMatch::Canonical(key) => Some(key),
                FlowMatch::Other { .. } => None,
            },
            actions: flow.actions,
        });
        self.switch.flows_seen(seen, requested, Instant::now());
        self.take_outputs();
        Ok(())
    }

    /// Sends the batch to the kernel: flow changes in order, then the packets that match these flows
    pub(super) fn flush(&mut self) {
        let mut batch = std::mem::take(&mut self.batch);
        let (mut put, mut deleted) = (Vec::with_capacity(batch.flows.len()), Vec::new());
        for change in std::mem::take(&mut batch.flows) {
            // The switch may delete a flow and put it again, so only adjacent changes of one kind are joined.
            match change {
                FlowChange::Put(key, actions) => {
                    self.delete(&mut deleted);
                    put.push((key, actions));
                }
                FlowChange::Delete(ufid) => {
                    self.install(&mut put, &[]);
                    deleted.push(ufid);
                }
            }
        }
        self.delete(&mut deleted);
        self.install(&mut put, &batch.packets.executes());
        batch.packets.clear();
        self.batch = batch;
    }

    fn delete(&mut self, flows: &mut Vec<Ufid>) {
        if !flows.is_empty()
            && let Err(error) = self.dpif.del_flows(&self.datapath, flows)
        {
            log::error!("cannot delete flows: {:#}", anyhow::Error::from(error));
        }
        flows.clear();
    }

    fn install(&mut self, flows: &mut Vec<(FlowKey, Vec<Action>)>, packets: &[Execute<'_>]) {
        if flows.is_empty() && packets.is_empty() {
            return;
        }
        match self.dpif.install_and_execute(&self.datapath, flows, packets) {
            Ok(results) => {
                for ((key, _), result) in flows.iter().zip(results.flows) {
                    if let Err(error) = result {
                        log::warn!("flow {key}: {error}");
                        self.counters.flows_failed += 1;
                    }
                }
                for error in results.packets.into_iter().filter_map(Result::err) {
                    log::debug!("cannot send a packet: {error}");
                    self.counters.packets_failed += 1;
                }
            }
            Err(error) => log::error!("cannot install flows: {:#}", anyhow::Error::from(error)),
        }
        flows.clear();
    }

    /// Returns all flows with the names of their ports
    pub(in crate::ovs) fn dump(&mut self) -> anyhow::Result<FlowDump> {
        let flows = self.dpif.dump_flows(&self.datapath)?;
        let ports = self
            .ports
            .iter()
            .map(|(port, (name, _))| (*port, name.clone()))
            .collect();
        Ok(FlowDump {
            tunnels: Vec::new(),
            flows,
            ports,
            accelerated: Vec::new(),
            monotonic_ms: monotonic_ms(),
        })
    }
}
