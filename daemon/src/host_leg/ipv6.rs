//! The IPv6 addresses that are derived from those of this host, and their forwarding.

use std::time::Instant;

use api::catalog;
use ipnetwork::IpNetwork;

use super::HostLeg;

impl HostLeg {
    /// Returns the addresses with the derived ones
    pub(crate) fn all_addresses(&self) -> Vec<IpNetwork> {
        self.0.dual_stack.with_derived(&self.addresses())
    }

    /// Gives an exposed host its rules for IPv6, once the prefix is known
    pub(crate) async fn follow_prefix(&self) {
        if self.0.dual_stack.prefix().is_some() {
            let state = self.0.state.lock().await;
            let _repeated = self.0.write_rules(&state.exposures, &state.to).await;
            self.0.publish(&state);
        }
        self.follow_forwarding().await;
    }

    /// Forwards IPv6 while this host is a gateway: it masquerades its containers, or routes their IPv4
    pub(crate) async fn follow_forwarding(&self) {
        let mut forwarding = self.0.forwarding.lock().await;
        let exposures = self.0.published.borrow().clone();
        let is_gateway = exposures
            .iter()
            .any(|exposure| exposure.masquerade || link::sysctl::forwards_ipv4());
        let outcome = forwarding
            .follow(is_gateway, self.0.dual_stack.prefix().is_some())
            .await;
        let problem = outcome.err().map(|error| format!("{error:#}"));
        self.0
            .repairs
            .report(catalog::IPV6_NOT_ROUTED, "IPv6 forwarding", problem);
    }

    /// Warns while packets of other networks are dropped
    pub(crate) async fn audit_forwarding(&self) {
        let has_dropped = self.0.forwarding.lock().await.has_dropped(Instant::now());
        let text = "weaved has turned it on for its own network, and has dropped packets between other networks of \
                    this host; if the host should route them, run weavectl restart --ipv6-forward-all";
        self.0.repairs.report(
            catalog::IPV6_TRANSIT_DROPPED,
            "IPv6 forwarding",
            has_dropped.then(|| text.to_owned()),
        );
    }
}
