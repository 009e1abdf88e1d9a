//! Statistics of the datapath.

use std::collections::BTreeMap;

use anyhow::Context as _;
use api::{DatapathStats, DropReason};
use odp::{Dpif, Upcalls};

use super::Worker;
use crate::switch_drops::reason_of;

impl<D: Dpif, U: Upcalls> Worker<D, U> {
    /// Returns the kernel's statistics of the datapath, and the number of drops by reason
    pub(in crate::ovs) fn status(&mut self) -> anyhow::Result<(DatapathStats, BTreeMap<DropReason, u64>)> {
        let found = self
            .dpif
            .datapath(&self.datapath.name)?
            .context("the datapath was deleted")?;
        let stats = DatapathStats {
            hit: found.stats.hit,
            missed: found.stats.missed,
            lost: found.stats.lost,
            flows: found.stats.flows,
            masks: found.megaflow_stats.masks.into(),
        };
        let mut drops = self.counters.by_reason();
        drops.extend([
            (DropReason::UpcallLost, found.stats.lost),
            (DropReason::FlowLimit, self.switch.counters().flows_refused),
        ]);
        drops.extend(self.drops.by_reason());
        for (reason, count) in self.switch.counters().drops.iter() {
            *drops.entry(reason_of(reason)).or_default() += count;
        }
        drops.retain(|_, count| *count > 0);
        Ok((stats, drops))
    }
}
