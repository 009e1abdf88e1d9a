//! The addresses that containers have, which they get again at their next start.

use docker::connected::Connected;

use super::DockerWatcher;
use crate::container::Container;
use crate::last_addresses::LastAddress;

impl DockerWatcher {
    /// Stores the address of a running container on a network of this driver
    pub(super) fn remember_address(&self, container: &Container, connected: &Connected) {
        let Some(address) = connected.address() else {
            return;
        };
        if connected.is_by_proxy() {
            // weaved knows such a container by its id.
            return self.cache.last_addresses.remove(address.ip());
        }
        self.cache.last_addresses.insert(LastAddress {
            address,
            network: connected.network_id.clone(),
            container: container.id().to_owned(),
            name: container.name().to_owned(),
            has_restart_policy: container.has_restart_policy(),
            // The container may have ended since its inspection.
            is_in_use: self.cache.get(&connected.endpoint_id).is_some(),
        });
    }
}
