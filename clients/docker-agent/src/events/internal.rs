//! Containers on internal networks that Docker has started before it told their settings, as at a boot.

use api::{InterfaceNaming, JoinRequest, routes};
use docker::connected::Connected;
use docker::create::INTERNAL_DNS;
use model::ContainerId;

use super::DockerWatcher;
use crate::container::Container;

impl DockerWatcher {
    /// Requests the name server inside a running container, if the network is internal
    pub(super) async fn serve_internal(
        &self,
        container: &Container,
        connected: &Connected,
        key: &ContainerId,
    ) {
        if container.netns().is_empty() || !self.cache.network(&connected.network_id).is_internal {
            return;
        }
        let request = JoinRequest {
            container: key.clone(),
            netns: container.netns().to_owned(),
            multicast_route: false,
            naming: InterfaceNaming::Unchanged,
            dns_server: Some(INTERNAL_DNS),
        };
        if let Err(error) = self.weaved.call_with(&routes::JOIN_ENDPOINT, &request).await {
            self.repeat_if_away(&error);
        }
    }
}
