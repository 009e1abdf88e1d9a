//! Ports that the rules refer to.

use std::collections::BTreeSet;

use super::policy::Traffic;

/// Standard port of DNS servers
pub(super) const DOMAIN_PORT: u16 = 53;

/// Ports of weaved
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ports {
    /// TCP port of the control plane and UDP port of the sleeve
    pub control: u16,
    /// UDP port of VXLAN
    pub vxlan: u16,
    /// TCP port for Prometheus, if containers must not reach it
    pub metrics: Option<u16>,
}

impl Ports {
    /// Returns the TCP ports to which a rule applies
    pub(super) fn tcp(self, traffic: Traffic) -> BTreeSet<u16> {
        let metrics = self.metrics.filter(|_port| traffic == Traffic::HostPorts);
        metrics.into_iter().chain([self.control]).collect()
    }
}

#[cfg(test)]
pub(super) const PORTS: Ports = Ports {
    control: 6783,
    vxlan: 6784,
    metrics: Some(6782),
};
