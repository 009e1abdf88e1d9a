//! Traffic by neighbor, from the counters of the kernel's flows.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::Traffic;
use control::CounterSample;
use model::PeerName;
use odp::{Dpif, Upcalls};
use openvswitch_sys::Flow;
use overlay::Routes as _;

use super::Worker;

/// Pause after a dump for the counters, per flow: upcalls wait during a dump
const REST: Duration = Duration::from_micros(100);
/// Maximum number of flows for which a change waits for a dump, which takes some microseconds per flow
const QUICK_DUMP: usize = 4096;

impl<D: Dpif, U: Upcalls> Worker<D, U> {
    /// Returns the totals by neighbor
    pub(in crate::ovs) fn traffic(&mut self, now: Instant) -> BTreeMap<PeerName, Traffic> {
        self.read_traffic(now);
        self.traffic.totals().clone()
    }

    /// Reads the counters of flows that the batch is about to delete or redirect
    pub(super) fn read_traffic_before_changes(&mut self, now: Instant) {
        if !self.batch.flows.is_empty() && self.switch.flow_count() <= QUICK_DUMP {
            self.read_traffic(now);
        }
    }

    /// Reads the counters of all flows, unless they were read a moment ago
    pub(super) fn read_traffic(&mut self, now: Instant) {
        if now < self.next_traffic_read {
            return;
        }
        match self.dpif.dump_flows(&self.datapath) {
            Ok(flows) => self.record_traffic(&flows),
            Err(error) => log::debug!("cannot read the counters of flows: {error}"),
        }
        self.next_traffic_read = now + REST * u32::try_from(self.switch.flow_count()).unwrap_or(u32::MAX);
    }

    /// Adds the counters of a complete dump to the totals
    pub(super) fn record_traffic(&mut self, flows: &[Flow]) {
        self.policies.record(flows);
        let (routes, fastdp) = (&self.routes, &self.fastdp);
        // Neighbors behind NAT share an address, and the VNI of a relayed frame does not name the neighbor.
        let neighbor = |address, id| {
            let mut candidates = routes.peer(id).into_iter().chain(fastdp.keys().copied());
            candidates.find(|peer| {
                let found = fastdp.get(peer);
                found.is_some_and(|found| found.remote == address || found.proved == Some(address))
            })
        };
        let samples = flows
            .iter()
            .filter_map(|flow| CounterSample::of_flow(flow, neighbor));
        self.traffic.record(samples);
        self.traffic.retain(|peer| routes.short_id(peer).is_some());
    }
}
