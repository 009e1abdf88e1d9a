//! Flows of the datapath: adopted at the start, and changed in batches.

use std::time::Instant;

use control::FlowDump;
use odp::{Datapath, Dpif, FlowTable, ItemError, Upcalls, monotonic_ms};
use openvswitch_sys::{FlowChange, Ufid};

use super::Worker;
use crate::ovs::reader::CountedFlow;

/// Maximum number of flows whose counters a change waits for; each takes some microseconds
const QUICK_READ: usize = 4096;

const TCP_BE_LIBERAL: &str = "/proc/sys/net/netfilter/nf_conntrack_tcp_be_liberal";
/// kube-proxy sets it in its mode IPVS
const IPVS_USES_CONNTRACK: &str = "/proc/sys/net/ipv4/vs/conntrack";

impl<D: Dpif + FlowTable, U: Upcalls> Worker<D, U> {
    /// Passes the flows of an earlier process to the switch
    pub(super) fn adopt_flows(&mut self, now: Instant) -> anyhow::Result<()> {
        let switch = &mut self.switch;
        let adopt = |flow| switch.flow_seen(CountedFlow::from(flow).flow, now, now);
        Ok(self.dpif.stream_flows(&self.datapath, adopt)?)
    }

    /// Sends the batch to the kernel: flow changes in order, then the packets that match these flows
    pub(super) fn flush(&mut self, now: Instant) {
        self.batch.append_outputs(&mut self.switch);
        let changes = std::mem::take(&mut self.batch.flows);
        self.count_before(&changes, now);
        let packets = self.batch.packets.executes();
        if changes.is_empty() && packets.is_empty() {
            return;
        }
        match self.dpif.change_flows(&self.datapath, &changes, &packets) {
            Ok(results) => {
                for (change, result) in changes.iter().zip(results.flows) {
                    match (result, &change.flow) {
                        (Ok(()), _) => continue,
                        // Its repair installs all flows again.
                        (Err(ItemError::DatapathGone), _) => {}
                        (Err(error), Some((pattern, _actions))) => {
                            log::warn!("flow {pattern}: {error}");
                            // The flow of another program is deleted soon.
                            if error != ItemError::Overlaps {
                                self.last_refusal = Some((now, error));
                            }
                        }
                        (Err(error), None) => log::warn!("cannot delete flow {}: {error}", change.ufid),
                    }
                    self.counters.flows_failed += 1;
                }
                for error in results.packets.into_iter().filter_map(Result::err) {
                    log::debug!("cannot send a packet: {error}");
                    self.counters.packets_failed += 1;
                }
            }
            Err(error) => log::error!("cannot change flows: {:#}", anyhow::Error::from(error)),
        }
        self.batch.packets.clear();
    }

    /// Tells the switch the settings of conntrack, whose changes have no events
    pub(super) fn follow_conntrack(&mut self, now: Instant) {
        let is_set = |path| std::fs::read_to_string(path).is_ok_and(|value| value.trim() != "0");
        self.switch.set_liberal_conntrack(is_set(TCP_BE_LIBERAL), now);
        self.switch.set_ipvs(is_set(IPVS_USES_CONNTRACK), now);
    }

    pub(super) fn tend_masks(&mut self, now: Instant) {
        self.masks_tended_at = now;
        // The kernel must have the flows that the switch names.
        self.flush(now);
        if let Err(error) = self.dpif.tend_masks(&self.datapath, self.switch.common_masks()) {
            log::debug!("cannot tend the datapath's masks: {error}");
        }
    }

    /// Returns those of these flows that the kernel has
    pub(super) fn read_flows(&mut self, flows: &[Ufid]) -> Vec<openvswitch_sys::Flow> {
        self.dpif
            .get_flows(&self.datapath, flows)
            .unwrap_or_else(|error| {
                log::debug!("cannot read the counters of flows: {error}");
                Vec::new()
            })
    }

    /// Returns the datapath, and a dump with the names of its ports but no flows yet
    pub(in crate::ovs) fn empty_dump(&self) -> (Datapath, FlowDump) {
        let ports = self
            .ports
            .iter()
            .map(|(port, (name, _role))| (*port, name.clone()));
        let dump = FlowDump {
            ports: ports.collect(),
            monotonic_ms: monotonic_ms(),
            ..FlowDump::default()
        };
        (self.datapath.clone(), dump)
    }

    /// Reads the counters of flows that are about to be deleted or redirected
    fn count_before(&mut self, changes: &[FlowChange], now: Instant) {
        let existing = changes.iter().filter(|change| change.exists);
        let ufids: Vec<Ufid> = existing.map(|change| change.ufid).take(QUICK_READ).collect();
        for flow in self.read_flows(&ufids) {
            self.count(&flow.into(), now);
        }
        for change in changes.iter().filter(|change| change.flow.is_none()) {
            self.traffic.deleted(change.ufid, now);
        }
    }
}
