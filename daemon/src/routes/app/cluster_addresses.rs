//! The addresses of a Kubernetes cluster, which are stored because pods start before weave-kube can tell them.

use api::{ApiError, ClusterAddresses};
use store::Slot;

use super::App;
use crate::driver::control_task::durable;
use crate::namespaces::Depth;

impl App {
    pub(crate) async fn set_cluster_addresses(
        &self,
        mut addresses: ClusterAddresses,
    ) -> Result<(), ApiError> {
        // weave-kube finds these only a moment after its start.
        if let Ok(Some(stored)) = self.store.value::<ClusterAddresses>(Slot::CLUSTER_ADDRESSES) {
            addresses.dns_server = addresses.dns_server.or(stored.dns_server);
            addresses.dns_domain = addresses.dns_domain.or(stored.dns_domain);
        }
        self.reporter.policies.set_cluster_dns(&addresses);
        let written = self.store.put(Slot::CLUSTER_ADDRESSES, &addresses);
        let ranges = addresses.avoided_ranges;
        let avoid = move |plane: &mut control::ControlPlane, now| {
            plane.set_avoided_ranges(ranges, now);
            Ok(())
        };
        self.control.change(avoid).await?;
        self.namespaces.set_cluster_hosts(addresses.hosts);
        self.namespaces
            .converge(self.namespaces.host(), Depth::Changes)
            .await;
        durable(written).await
    }
}
