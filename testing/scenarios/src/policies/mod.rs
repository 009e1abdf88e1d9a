//! Network policies, judged by real packets.

pub(crate) mod agreement;
pub(crate) mod bystanders;
mod cases;
pub(crate) mod cluster;
pub(crate) mod cyclonus;
mod datagrams;
mod detours;
pub(crate) mod earlier_release;
pub(crate) mod hosts;
pub(crate) mod lapses;
mod old_streams;
pub(crate) mod services;
pub(crate) mod table;
pub(crate) mod whole;

use anyhow::{Result, ensure};
use lab::command::Finished;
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
    apply_with(host, &[], policies).map(|applied| applied.stderr)
}

/// Runs it with some options; returns all that it has printed
pub(crate) fn apply_with(host: &Host, options: &[&str], policies: &[Value]) -> Result<Finished> {
    let file = host.files().join("policies.yaml");
    std::fs::write(
        &file,
        policies
            .iter()
            .map(|it| format!("---\n{it}\n"))
            .collect::<String>(),
    )?;
    let applied = host.weavectl(&[&["policy", "apply", "-f", &file.to_string_lossy()], options].concat())?;
    ensure!(applied.status.success(), "{applied}");
    Ok(applied)
}
