//! Network policies in nftables.
//!
//! One table judges the connections that pass the host's stack, which on a bridge are all of them. On a bridge, another
//! one holds each port to its own addresses, so that the first can rely on them.

mod connections;
mod denials;
mod ports;

use std::time::Duration;

use policy::Plan;
use tokio::sync::watch;

pub use self::denials::read_denials;
use crate::subprocess;
use crate::tables::{Counter, Purpose, Tables};

const BRIDGE_CALLS_IP: &str = "/proc/sys/net/bridge/bridge-nf-call-iptables";

/// The tables of a host for its policies
#[derive(Debug, Clone)]
pub struct PolicyTables {
    tables: Tables,
    denied: Counter,
    forged: Counter,
}

impl PolicyTables {
    /// Returns the tables; those of an earlier run stay until they are set
    pub fn new(tables: Tables) -> Self {
        Self {
            tables,
            denied: Counter::new("denied"),
            forged: Counter::new("forged"),
        }
    }

    /// Sets the rules for connections; without an isolated container there are none
    ///
    /// An error has its cause and its remedy.
    pub async fn set_connections(&self, plan: Option<&Plan>) -> Result<(), String> {
        let plan = plan.filter(|plan| plan.isolated() > 0);
        let table = plan.map(|plan| connections::table(plan, &self.denied));
        self.tables
            .set_table(Purpose::Policy, table)
            .await
            .map_err(|error| error.to_string())
    }

    /// Sets the rules for the ports of a bridge; `closes` cuts isolated containers off
    pub async fn set_ports(&self, plan: Option<&Plan>, closes: bool) -> Result<(), String> {
        let table = plan
            .filter(|plan| !plan.audits)
            .map(|plan| ports::table(plan, closes, &self.forged));
        self.tables
            .set_table(Purpose::Ports, table)
            .await
            .map_err(|error| error.to_string())
    }

    /// Has the frames of bridges pass the rules for connections
    pub async fn filter_bridges(&self) -> std::io::Result<()> {
        if Self::filters_bridges() {
            return Ok(());
        }
        if !std::path::Path::new(BRIDGE_CALLS_IP).exists() {
            let _missing_file_tells =
                subprocess::run("modprobe", &["br_netfilter"], "", Duration::from_secs(5)).await;
        }
        std::fs::write(BRIDGE_CALLS_IP, "1")?;
        log::warn!(
            "set net.bridge.bridge-nf-call-iptables=1, which policies need; it applies to all bridges"
        );
        // The policy of the chain FORWARD now applies to the frames, too.
        self.tables.notify();
        Ok(())
    }

    /// Returns true if the frames of bridges pass the rules for connections
    pub fn filters_bridges() -> bool {
        std::fs::read_to_string(BRIDGE_CALLS_IP).is_ok_and(|value| value.trim() == "1")
    }

    /// Returns a receiver that is notified when a table begins or ceases to fail
    pub fn failures(&self) -> watch::Receiver<()> {
        self.tables.failures()
    }

    /// Returns the numbers of packets of forbidden connections, and of frames with a foreign source
    pub fn refused(&self) -> (u64, u64) {
        let device = self.tables.device();
        (
            self.denied.packets(Purpose::Policy, device),
            self.forged.packets(Purpose::Ports, device),
        )
    }
}
