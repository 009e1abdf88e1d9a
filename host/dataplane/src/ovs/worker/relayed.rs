//! Reports of frames that pass a relay: the first one by its miss, later ones by the use of their flow.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::PeerName;
use odp::{Dpif, Upcalls, monotonic_ms};
use openvswitch_sys::{Flow, Ufid};

use super::Worker;
use crate::Event;

/// Minimum interval between looks at the flows to relayed peers
const INTERVAL: Duration = Duration::from_secs(1);
/// Further time for each flow of the datapath: upcalls wait during a dump
const REST: Duration = Duration::from_millis(1);

impl<D: Dpif, U: Upcalls> Worker<D, U> {
    pub(super) fn report_relayed(&mut self, now: Instant) {
        let mut peers = self.switch.take_relayed();
        let interval = INTERVAL + REST * u32::try_from(self.switch.flow_count()).unwrap_or(u32::MAX);
        let since = now.saturating_duration_since(self.relayed_read_at);
        if since >= interval {
            self.relayed_read_at = now;
            peers.extend(self.relayed_in_use(since));
        }
        for peer in peers {
            let _repeated_with_next_look = self.control.try_send(Event::Relayed(peer));
        }
    }

    /// Returns the relayed peers whose flows had frames within this time
    fn relayed_in_use(&mut self, time: Duration) -> BTreeSet<PeerName> {
        let relayed: BTreeMap<Ufid, PeerName> = self.switch.relayed_flows().collect();
        if relayed.is_empty() {
            return BTreeSet::new();
        }
        let flows = self.dpif.dump_flows(&self.datapath).unwrap_or_else(|error| {
            log::debug!("cannot read the flows to relayed peers: {error}");
            Vec::new()
        });
        let clock = monotonic_ms();
        let is_used = |flow: &&Flow| {
            flow.used_ms_ago(clock)
                .is_some_and(|ago| Duration::from_millis(ago) <= time)
        };
        let used = flows.iter().filter(is_used);
        used.filter_map(|flow| relayed.get(&flow.ufid?).copied())
            .collect()
    }
}
