//! Reports of frames that pass a relay: the first one by its miss, later ones by the use of their flow.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::PeerName;
use odp::{Dpif, FlowTable, Upcalls, monotonic_ms};
use openvswitch_sys::Ufid;

use super::Worker;
use crate::Event;

/// Interval between looks at the flows to relayed peers
const INTERVAL: Duration = Duration::from_secs(1);

impl<D: Dpif + FlowTable, U: Upcalls> Worker<D, U> {
    pub(super) fn report_relayed(&mut self, now: Instant) {
        let mut peers = self.switch.take_relayed();
        let since = now.saturating_duration_since(self.relayed_read_at);
        if since >= INTERVAL {
            self.relayed_read_at = now;
            peers.extend(self.relayed_in_use(since));
        }
        for peer in peers {
            let _repeated_with_next_look = self.control.try_send(Event::Relayed(peer));
        }
    }

    /// Returns the relayed peers whose flows had frames within this time, and deletes the flows of the others
    fn relayed_in_use(&mut self, time: Duration) -> BTreeSet<PeerName> {
        let mut idle: BTreeMap<Ufid, PeerName> = self.switch.relayed_flows().collect();
        let flows = self.read_flows(&Vec::from_iter(idle.keys().copied()));
        let is_used = |flow: &&openvswitch_sys::Flow| {
            let ago = flow.used_ms_ago(monotonic_ms());
            ago.is_some_and(|ago| Duration::from_millis(ago) <= time)
        };
        let used = flows.iter().filter(is_used);
        let used = used.filter_map(|flow| idle.remove(&flow.ufid?)).collect();
        for ufid in idle.into_keys() {
            self.switch.relayed_flow_idle(ufid);
        }
        used
    }
}
