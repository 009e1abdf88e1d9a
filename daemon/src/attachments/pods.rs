//! Pods that were attached as plain containers, as releases up to 0.4.0 did if the runtime told no uid.

use api::{Agent, RuntimeContainer, RuntimeList};
use endpoints::Record;

use super::{Attachments, alias};

impl Attachments {
    /// Puts such endpoints under the policies of the cluster, if the list is that of the node's pods
    pub(crate) async fn recognize_pods(&self, list: &RuntimeList) {
        if list.agent != Agent::WeaveKube {
            return;
        }
        for found in self.records().iter() {
            let Some(pod) = list.containers.iter().find(|pod| is_unrecognized(found, pod)) else {
                continue;
            };
            let _guard = self.0.locks.interface(&found.id).await;
            if let Some(mut record) = self
                .record(&found.id)
                .filter(|record| is_unrecognized(record, pod))
            {
                log::info!("container {} is the pod {}", record.id, pod.name);
                record.pod = Some(pod.name.clone());
                self.update(&record).later();
                alias::write(&record, &self.0.links).await;
            }
        }
    }
}

/// Returns true if a runtime has requested the endpoint under the pod's name, and the pod has its address
fn is_unrecognized(record: &Record, pod: &RuntimeContainer) -> bool {
    record.pod.is_none()
        && record.network.is_some()
        && record.name.as_deref() == pod.name.rsplit('/').next()
        && record
            .addresses
            .iter()
            .any(|address| Some(address.ip()) == pod.address)
}
