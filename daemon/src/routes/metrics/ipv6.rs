//! Metrics of the containers' IPv6 addresses.

use api::Ipv6Status;
use prometheus_client::registry::Registry;

use super::families::Families;

/// Adds them on a host with `--ipv6-prefix`
pub(crate) fn register_ipv6(registry: &mut Registry, status: &Ipv6Status) {
    if !status.enabled {
        return;
    }
    let mut families = Families::default();
    families.gauge(
        "weave_ipv6_interfaces",
        "Interfaces of containers with an address of the IPv6 prefix.",
        status.interfaces as f64,
    );
    families.gauge(
        "weave_ipv4_only_containers",
        "Containers of this host without such an address.",
        status.containers_without.len() as f64,
    );
    families.gauge(
        "weave_ipv4_only_peers",
        "Reachable hosts without an IPv6 prefix.",
        status.hosts_without.len() as f64,
    );
    registry.register_collector(Box::new(families));
}
