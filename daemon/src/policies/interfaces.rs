//! The endpoints of this host, as policies see them.

use api::ipv4_addresses;
use endpoints::Record;
use model::Mac;
use policy::{Claim, Identity};

/// An interface of a container of this host
#[derive(Debug)]
pub(super) struct Interface {
    /// Its end on the host
    pub(super) device: String,
    pub(super) mac: Mac,
    pub(super) claim: Claim,
}

impl Interface {
    pub(super) fn of(record: &Record) -> Self {
        Self {
            device: record.host_if.to_string(),
            mac: record.mac,
            claim: Claim {
                addresses: ipv4_addresses(&record.addresses),
                identity: identity_of(record),
            },
        }
    }
}

pub(super) fn identity_of(record: &Record) -> Identity {
    if let Some(pod) = &record.pod {
        return Identity::Pod {
            pod: pod.clone(),
            uid: record.pod_uid.clone(),
        };
    }
    let first_added = || Some(&record.names.as_ref()?.first()?.0);
    let name = record.name.as_ref().or_else(first_added);
    let host = name.and_then(|name| name.split('.').next());
    let container = host.unwrap_or_else(|| api::short_id(record.id.container.as_str()));
    Identity::Container {
        container: container.to_owned(),
        labels: record.labels.effective().cloned(),
    }
}
