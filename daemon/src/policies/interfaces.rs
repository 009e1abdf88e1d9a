//! The endpoints of this host, as policies see them.

use std::collections::BTreeMap;

use api::ipv4_addresses;
use endpoints::Record;
use model::{IfName, Mac};
use policy::{Claim, Identity};

use crate::namespaces::namespace::Namespace;

/// An interface of a container of this host
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Interface {
    /// Its end on the host
    pub(super) device: String,
    /// Its devices in the container
    pub(super) inner: Vec<IfName>,
    pub(super) namespace: Option<Namespace>,
    pub(super) mac: Mac,
    pub(super) second_mac: Option<Mac>,
    pub(super) claim: Claim,
}

impl Interface {
    pub(super) fn of(record: &Record) -> Self {
        Self {
            device: record.host_if.to_string(),
            inner: record.devices().collect(),
            namespace: Namespace::of(record),
            mac: record.workload_mac(),
            second_mac: record.second_mac(),
            claim: Claim {
                addresses: ipv4_addresses(&record.addresses),
                identity: identity_of(record),
            },
        }
    }

    pub(super) const fn is_pod(&self) -> bool {
        matches!(self.claim.identity, Identity::Pod { .. })
    }

    /// Returns true if a value of `--policy-exempt` names its container
    pub(super) fn is_among(&self, patterns: &[String]) -> bool {
        let name = self.claim.identity.name();
        patterns.iter().any(|pattern| match pattern.strip_suffix('*') {
            // A pattern for pods has a namespace, and one for other containers has none.
            Some(prefix) => name.starts_with(prefix) && prefix.contains('/') == self.is_pod(),
            None => name == pattern,
        })
    }
}

/// Returns the interfaces of each container; one that is not in its namespace yet stands alone
pub(super) fn by_container<'a>(interfaces: impl Iterator<Item = &'a Interface>) -> Vec<Vec<&'a Interface>> {
    let mut containers: BTreeMap<_, Vec<&Interface>> = BTreeMap::new();
    for interface in interfaces {
        let namespace = interface.namespace.as_ref().map(|namespace| namespace.id);
        containers
            .entry(namespace.ok_or(&interface.device))
            .or_default()
            .push(interface);
    }
    containers.into_values().collect()
}

pub(super) fn identity_of(record: &Record) -> Identity {
    if let Some(pod) = &record.pod {
        return Identity::Pod {
            pod: pod.clone(),
            uid: record.pod_uid.clone(),
        };
    }
    Identity::Container {
        container: record.title().to_owned(),
        labels: record.labels.effective().cloned(),
    }
}
