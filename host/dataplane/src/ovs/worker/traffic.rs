//! Totals from the counters of the kernel's flows, which come and go.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Instant;

use api::Traffic;
use control::CounterSample;
use model::{PeerName, ShortId};
use odp::{Dpif, FlowTable, Upcalls};
use openvswitch_sys::{FlowStats, Ufid};
use overlay::{Routes as _, Stage};

use super::Worker;
use crate::backend::Bypassed;
use crate::ovs::reader::CountedFlow;

/// Totals, and the counters that they include
#[derive(Debug, Default)]
pub(super) struct Totals {
    by_neighbor: BTreeMap<PeerName, Traffic>,
    /// Packets that have matched a flow of the first stage; the kernel counts each lookup
    pub(super) hits: u64,
    /// Packets that flows have dropped for policies
    pub(super) denied: u64,
    /// The last reading of each flow with packets, and its time
    readings: BTreeMap<Ufid, (FlowStats, Instant)>,
}

impl Totals {
    /// Notes that the next flow with this id begins at zero
    pub(super) fn deleted(&mut self, ufid: Ufid, now: Instant) {
        if let Some(reading) = self.readings.get_mut(&ufid) {
            *reading = (FlowStats::default(), now);
        }
    }

    /// Drops the readings of deleted flows, after a complete dump that began at this time
    ///
    /// The counters of other flows stay: the kernel may skip a flow in a dump, and it must not count twice.
    pub(super) fn forget_older(&mut self, dump: Instant) {
        let is_recent = |read_at: Instant| read_at + 2 * super::dumps::DUMP_INTERVAL > dump;
        self.readings
            .retain(|_ufid, (_stats, read_at)| is_recent(*read_at));
    }

    /// Returns the growth of a flow's counters since their last reading; a dump may be older than that
    fn growth(&mut self, ufid: Ufid, stats: FlowStats, read_at: Instant) -> Option<FlowStats> {
        let (before, last_read_at) = self
            .readings
            .entry(ufid)
            .or_insert_with(|| (FlowStats::default(), read_at));
        if read_at < *last_read_at {
            return None;
        }
        // A smaller value belongs to a flow that another program has deleted.
        let start = Some(*before).filter(|before| before.packets <= stats.packets);
        let start = start.unwrap_or_default();
        (*before, *last_read_at) = (stats, read_at);
        Some(FlowStats {
            packets: stats.packets - start.packets,
            bytes: stats.bytes.saturating_sub(start.bytes),
        })
    }
}

impl<D: Dpif + FlowTable, U: Upcalls> Worker<D, U> {
    /// Returns the totals by neighbor
    pub(in crate::ovs) fn traffic(&mut self) -> BTreeMap<PeerName, Traffic> {
        let totals = &mut self.traffic.by_neighbor;
        totals.retain(|peer, _total| self.routes.short_id(*peer).is_some());
        totals.clone()
    }

    /// Adds the growth of a flow's counters to the totals
    pub(super) fn count(&mut self, counted: &CountedFlow, read_at: Instant) {
        let flow = &counted.flow;
        let Some((ufid, pattern)) = flow.ufid.zip(flow.pattern).filter(|_| counted.stats.packets > 0) else {
            return;
        };
        let Some(growth) = self.traffic.growth(ufid, counted.stats, read_at) else {
            return;
        };
        let stage = Stage::of(&pattern);
        if stage == Some(Stage::Source) {
            self.traffic.hits += growth.packets;
        } else if stage == Some(Stage::Refused) && flow.actions.is_empty() {
            self.traffic.denied += growth.packets;
        }
        let neighbor = |address, id| self.neighbor_at(address, id);
        if let Some(sample) = CounterSample::of_pattern(ufid, &pattern, &flow.actions, growth, neighbor) {
            sample.add_to(&mut self.traffic.by_neighbor);
        }
    }

    /// Adds frames that no flow has seen to the totals
    pub(in crate::ovs) fn count_bypassed(&mut self, all: &[Bypassed]) {
        for frames in all {
            let neighbor = self.neighbor_at(frames.remote.address.into(), frames.remote_id());
            let sample = frames.sample(neighbor, frames.switch);
            sample.add_to(&mut self.traffic.by_neighbor);
        }
    }

    /// Neighbors behind NAT share an address, and the VNI of a relayed frame does not name the neighbor
    fn neighbor_at(&self, address: IpAddr, id: ShortId) -> Option<PeerName> {
        let mut candidates = self
            .routes
            .peer(id)
            .into_iter()
            .chain(self.fastdp.keys().copied());
        candidates.find(|peer| {
            let found = self.fastdp.get(peer);
            found.is_some_and(|found| found.remote == address || found.proved == Some(address))
        })
    }
}
