//! Kubernetes: the time of a CNI call, and the memory of the agent.

mod adds;
mod agent;
pub(crate) mod domains;
pub mod ipv6;
pub(crate) mod policies;
pub(crate) mod policy_attaches;
pub(crate) mod policy_costs;
pub(crate) mod services;

use anyhow::Result;
use lab::topology::Lab;
use serde::{Deserialize, Serialize};

pub use self::adds::Adds;
pub use self::domains::DomainLookups;
pub use self::policies::Policies;
pub use self::policy_attaches::PolicyAttaches;
pub use self::policy_costs::PolicyCosts;
use crate::table::Table;

/// The results
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Pods {
    /// Calls of weave-cni, and of the reference plugins, in each round
    pub adds: Vec<[Adds; 2]>,
    /// Peak resident memory of weave-kube with 1,000 Nodes, in MB
    pub agent_mb: Option<f64>,
}

/// Measures the plugin and the agent; reports a failure of the agent to `log`
pub fn measure(rounds: u16, log: &mut impl FnMut(&str)) -> Result<Pods> {
    let adds = adds::measure(&mut Lab::new()?, rounds)?;
    let agent_mb = agent::measure(&mut Lab::new()?)
        .inspect_err(|error| log(&format!("  the agent failed: {error:#}")))
        .ok();
    Ok(Pods { adds, agent_mb })
}

impl Pods {
    /// Returns the tables of what is measured
    pub(crate) fn tables(&self) -> Vec<Option<Table>> {
        let agent = self.agent_mb.map(|mb| {
            let mut table = Table::new(["weave-kube", "peak resident memory, MB"]);
            table.row(["with 1,000 Nodes".to_owned(), format!("{mb:.1}")]);
            table
        });
        vec![adds::table(&self.adds), agent]
    }
}
