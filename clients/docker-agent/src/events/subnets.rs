//! Subnets of Docker's networks, which all hosts have to know.

use api::{NetworksRequest, RuntimeNetwork, routes};
use docker::connected::Network;

use super::DockerWatcher;

impl DockerWatcher {
    /// Reports all subnets to weaved
    pub(super) async fn on_networks_changed(&self) {
        let Ok(all) = self.list_networks().await else {
            return self.incomplete.notify_one();
        };
        let networks = all
            .iter()
            .flat_map(Network::subnets)
            .map(|(subnet, name)| RuntimeNetwork {
                subnet,
                name: name.map(str::to_owned),
            });
        let request = NetworksRequest {
            networks: networks.collect(),
        };
        if let Err(error) = self.weaved.call_with(&routes::SET_NETWORKS, &request).await {
            self.repeat_if_away(&error);
        }
    }
}
