//! Network policies, judged by real packets.

pub(crate) mod agreement;
mod cases;
pub(crate) mod cluster;
pub(crate) mod cyclonus;
mod detours;
pub(crate) mod hosts;
pub(crate) mod services;
pub(crate) mod table;

use anyhow::Result;
use lab::topology::Host;
use lab::wait::PATIENCE;
use serde_json::{Value, json};

/// Returns a NetworkPolicy in the namespace `default`
pub(crate) fn policy(name: &str, spec: Value) -> Value {
    let mut policy =
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name}});
    policy["spec"] = spec;
    policy
}

pub(crate) fn app(name: &str) -> Value {
    json!({"matchLabels": {"app": name}})
}

/// Returns a policy that lets only the containers of one app reach those of another
pub(crate) fn only(client: &str, server: &str) -> Value {
    policy(
        server,
        json!({"podSelector": app(server), "ingress": [{"from": [{"podSelector": app(client)}]}]}),
    )
}

/// Runs `weavectl policy apply`; returns its warnings
pub(crate) fn apply(host: &Host, policies: &[Value]) -> Result<String> {
    let file = host.files().join("policies.yaml");
    std::fs::write(
        &file,
        policies
            .iter()
            .map(|it| format!("---\n{it}\n"))
            .collect::<String>(),
    )?;
    let applied = host.weavectl(&["policy", "apply", "-f", &file.to_string_lossy()])?;
    let warnings = applied.stderr.clone();
    applied.ok().map(|_lines| warnings)
}
