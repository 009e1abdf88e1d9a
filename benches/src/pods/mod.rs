//! Kubernetes: the time of a CNI call, the cost of a Service, and the memory of the agent.

pub mod accelerator;
mod adds;
mod agent;
pub mod instructions;
pub mod ipv6;
pub(crate) mod policies;
pub(crate) mod policy_attaches;
pub(crate) mod policy_costs;
mod services;

use anyhow::Result;
use lab::topology::Lab;
use serde::{Deserialize, Serialize};

pub use self::adds::Adds;
pub use self::policies::Policies;
pub use self::policy_attaches::PolicyAttaches;
pub use self::policy_costs::PolicyCosts;
pub use self::services::Costs;
use crate::table::Table;

/// The results; Services are measured with Open vSwitch, and the others without
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Pods {
    /// Calls of weave-cni, and of the reference plugins, in each round
    pub adds: Vec<[Adds; 2]>,
    /// A Service over Open vSwitch, and over routed VXLAN, in each round
    pub services: Vec<[Costs; 2]>,
    /// Peak resident memory of weave-kube with 1,000 Nodes, in MB
    pub agent_mb: Option<f64>,
}

/// Measures what suits this kernel; reports failures to `log`
pub fn measure(rounds: u16, has_open_vswitch: bool, log: &mut impl FnMut(&str)) -> Result<Pods> {
    let mut pods = Pods::default();
    if has_open_vswitch {
        pods.services = services::measure(&mut Lab::new()?, rounds)?;
    } else {
        pods.adds = adds::measure(&mut Lab::new()?, rounds)?;
        let agent = agent::measure(&mut Lab::new()?);
        pods.agent_mb = agent
            .inspect_err(|error| log(&format!("  the agent failed: {error:#}")))
            .ok();
    }
    Ok(pods)
}

impl Pods {
    /// Returns the tables of what is measured
    pub(crate) fn tables(&self) -> Vec<Option<Table>> {
        let agent = self.agent_mb.map(|mb| {
            let mut table = Table::new(["weave-kube", "peak resident memory, MB"]);
            table.row(["with 1,000 Nodes".to_owned(), format!("{mb:.1}")]);
            table
        });
        vec![adds::table(&self.adds), services::table(&self.services), agent]
    }
}
