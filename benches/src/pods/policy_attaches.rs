//! The cost of an attach on a host whose containers each have a policy of their own.

use anyhow::Result;
use lab::topology::{Host, Lab};
use lab::weave::Launch;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::policy_costs::apply;
use crate::growth::{SAMPLES, in_turns, two_hosts};
use crate::series::Series;
use crate::table::Table;

/// Containers of the small and of the large host
const CONTAINERS: [u32; 2] = [20, 200];

/// CPU time of weaved for an attach on the small and on the large host, in ms
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PolicyAttaches([Series; 2]);

pub(crate) fn measure(lab: &mut Lab) -> Result<PolicyAttaches> {
    let hosts = two_hosts(lab)?;
    let mut attach = |host: &Host, number: u32| {
        let container = lab.container(&format!("{}{number}", host.name()))?;
        host.attach(&container, &["net:default", "--label", &format!("app=a{number}")])
    };
    // Each container allows the next one, and the samples have the lowest numbers.
    let app = |number: u32| json!({"matchLabels": {"app": format!("a{number}")}});
    let policy = |number: u32| {
        let rule = json!({"from": [{"podSelector": app(number + 1)}], "ports": [{"port": 80}]});
        json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": format!("p{number}")},
            "spec": {"podSelector": app(number), "ingress": [rule]},
        })
    };
    for (host, count) in hosts.iter().zip(CONTAINERS) {
        host.launch(&Launch::plain())?;
        (SAMPLES..SAMPLES + count).try_for_each(|number| attach(host, number))?;
        apply(host, (0..SAMPLES + count).map(policy))?;
    }
    in_turns(&hosts, attach).map(PolicyAttaches)
}

impl PolicyAttaches {
    /// Returns the median of the large host, relative to that of the small one
    pub(crate) fn ratio(&self) -> Option<f64> {
        let Self([small, large]) = self;
        Some(large.median()? / small.median()?)
    }

    pub(crate) fn table(&self) -> Table {
        let mut table = Table::new(["an attach, with a policy for each container", "median"]);
        for (count, times) in CONTAINERS.iter().zip(&self.0) {
            table.row([format!("beside {count} containers, CPU ms"), times.to_string()]);
        }
        table
    }
}
