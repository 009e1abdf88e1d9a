//! The one loop that reads the tables and counters of this host for which the kernel has no events.

use std::sync::Arc;
use std::time::Duration;

use api::catalog;

use super::neighbor_tables::NeighborTables;
use super::queue_drops::DropTrends;
use super::throttling::Throttling;
use super::{Reporter, conntrack_table};

const INTERVAL: Duration = Duration::from_secs(5);

impl Reporter {
    /// Keeps these problems current until the task is dropped
    pub(crate) async fn audit_host(self: Arc<Self>) {
        let mut histories = (NeighborTables::new(), Throttling::default());
        let mut drop_trends = DropTrends::default();
        loop {
            let repairs = self.repairs.clone();
            let read_files = tokio::task::spawn_blocking(move || {
                let (neighbor_tables, throttling) = &mut histories;
                conntrack_table::report(&repairs);
                neighbor_tables.report(&repairs);
                repairs.replace(&[catalog::CPU_THROTTLED], throttling.warning().as_slice());
                histories
            });
            let Ok(continued) = read_files.await else { return };
            histories = continued;
            self.host_leg.audit_forwarding().await;

            // The status would dump all flows each time, and no flow counts the drops of a queue.
            let of_switch = self.datapath.known_drops().await;
            let own = self.own_drops(of_switch.unwrap_or_default());
            let lasting = drop_trends.lasting(self.queue_drops().await, &own);
            let warnings = self.drop_warnings(lasting).await;
            self.repairs.replace(&[catalog::LASTING_DROPS], &warnings);

            // The ports of a new bridge need a moment before they forward.
            tokio::time::sleep(INTERVAL).await;
            match self.switch_problems().await {
                Ok(found) => self
                    .repairs
                    .replace(&[catalog::PORT, catalog::TABLE_FULL], &found),
                Err(error) => log::debug!("cannot read the ports of the bridge: {error}"),
            }
        }
    }
}
