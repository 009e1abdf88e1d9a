//! The IPv6 addresses that are derived from those of this host, and their forwarding.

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
        if self.0.dual_stack.prefix().is_none() {
            return;
        }
        let state = self.0.state.lock().await;
        let _repeated = self.0.write_rules(&state.exposures, &state.to).await;
        self.0.publish(&state);
        self.forward_ipv6();
    }

    /// Turns forwarding on if this host is a gateway: it masquerades its containers, or routes their IPv4
    pub(crate) fn forward_ipv6(&self) {
        let exposures = self.0.published.borrow().clone();
        if self.0.dual_stack.prefix().is_none()
            || !exposures
                .iter()
                .any(|exposure| exposure.masquerade || link::sysctl::forwards_ipv4())
        {
            return;
        }
        let outcome = link::sysctl::forward_ipv6();
        if matches!(outcome, Ok(true)) {
            log::info!(
                "set net.ipv6.conf.all.forwarding=1, and accept_ra=2 on the devices that accept router \
                 advertisements"
            );
        }
        let problem = outcome.err().map(|error| {
            format!(
                "containers reach only this host and each other: {error}: {}; make that setting by hand, \
                 and restart weaved",
                error.source
            )
        });
        self.0
            .repairs
            .report(catalog::IPV6_NOT_ROUTED, "IPv6 forwarding", problem);
    }
}
