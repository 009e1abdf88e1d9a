//! Policies by domain name, against a name server and sites of the lab.

pub(crate) mod cluster;
mod programs;
pub(crate) mod runtimes;
pub(crate) mod traps;

use serde_json::{Value, json};

use super::{app, policy};

/// Returns a policy that lets the containers of the app `agent` reach only these domains
pub(crate) fn sites(domains: &str) -> Value {
    let mut sites = policy(
        "sites",
        json!({"podSelector": app("agent"), "policyTypes": ["Egress"]}),
    );
    sites["metadata"]["annotations"] = json!({"weave.works/egress-domains": domains});
    sites
}
