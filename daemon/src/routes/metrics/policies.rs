//! Metrics of network policies.

use api::PolicyStatus;
use prometheus_client::registry::Registry;

use super::families::Families;
use crate::policies::Policies;

pub(super) fn add(families: &mut Families, status: &PolicyStatus) {
    families.gauge(
        "weave_policies",
        "Network policies that this host knows.",
        status.policies as f64,
    );
    families.gauge(
        "weave_policy_isolated_interfaces",
        "Interfaces of this host that policies isolate.",
        status.isolated as f64,
    );
    families.counter(
        "weave_policy_denied_packets_total",
        "Packets of connections that policies forbid.",
        status.denied as f64,
    );
    families.counter(
        "weave_policy_forged_frames_total",
        "Frames of containers that were dropped for a foreign source address or a VLAN tag.",
        status.forged as f64,
    );
}

/// Adds the metric of Weave Net's policy controller
pub(crate) fn register_blocked(registry: &mut Registry, policies: &Policies) {
    let text = |port: Option<u16>| port.map_or_else(|| "other".to_owned(), |port| port.to_string());
    let blocked = policies.blocked().into_iter();
    let blocked: Vec<_> = blocked
        .map(|((protocol, port), count)| (protocol, text(port), count))
        .collect();
    let mut families = Families::default();
    families.counters(
        "weavenpc_blocked_connections_total",
        "Connection attempts that policies forbid, up to 200 a second.",
        blocked.iter().map(|(protocol, port, count)| {
            ([("dport", &**port), ("protocol", protocol.id())], *count as f64)
        }),
    );
    registry.register_collector(Box::new(families));
}
