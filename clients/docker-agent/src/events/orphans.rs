//! Interfaces that Docker does not know: it was killed or lost its state after it requested them, and never requests
//! their removal.

use std::collections::BTreeSet;
use std::time::Duration;

use api::{Attachment, ContainerRequest, ErrorKind, routes};
use api_client::ClientError;
use docker::connected::is_endpoint_key;
use model::{ContainerId, Mac};

use super::{DockerWatcher, ListedContainer, key};

/// Minimum time for which an interface is unknown to Docker: Docker shows an endpoint only after the container's start
const GRACE: Duration = Duration::from_secs(10);
/// Longest pause between checks
const MAX_PAUSE: Duration = Duration::from_secs(300);

/// Length of Docker's container ids
const ID_LENGTH: usize = 64;

/// Part of the paths of Docker's network namespaces
const NETNS_DIRECTORY: &str = "/docker/netns/";

impl DockerWatcher {
    /// Removes orphaned interfaces; returns when there are none
    pub(super) async fn remove_orphans(&self) {
        let mut before = BTreeSet::new();
        let mut pause = GRACE;
        loop {
            match self.orphans().await {
                Ok(orphans) if orphans.is_empty() => return,
                Ok(orphans) => {
                    for (container, _mac) in orphans.intersection(&before) {
                        self.remove(container).await;
                    }
                    before = orphans;
                }
                Err(error) => log::debug!("cannot look for interfaces unknown to Docker: {error:#}"),
            }
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(MAX_PAUSE);
        }
    }

    /// Returns the interfaces that Docker requested from weaved and does not know
    pub(super) async fn orphans(&self) -> anyhow::Result<BTreeSet<(ContainerId, Mac)>> {
        // Read first: endpoints that Docker creates from here on are not orphans.
        let attached = self.weaved.call(&routes::CONTAINERS).await?;
        let mut orphans: BTreeSet<_> = attached
            .into_iter()
            .filter(belongs_to_docker)
            .map(|one| (one.container, one.mac))
            .collect();
        let networks = self.networks().await?;
        let containers: Vec<ListedContainer> = self.docker.get("/containers/json?all=1").await?;
        for ListedContainer { id } in containers {
            if orphans.is_empty() {
                break;
            }
            orphans.retain(|(orphan, _mac)| orphan.as_str() != id);
            let Some(container) = self.container(&id).await? else {
                continue;
            };
            for known in container.connected().filter_map(|one| key(one, &networks)) {
                orphans.retain(|(orphan, _mac)| *orphan != known);
            }
        }
        Ok(orphans)
    }

    async fn remove(&self, container: &ContainerId) {
        let request = ContainerRequest {
            container: container.clone(),
        };
        match self.weaved.call_with(&routes::ABANDON_ENDPOINT, &request).await {
            Ok(()) => log::info!("removed the interface of {container}: Docker does not know the container"),
            // The container runs without its Docker, or belongs to another one.
            Err(ClientError::Refused(error)) if error.kind == ErrorKind::Conflict => {
                log::debug!("{}", error.message);
            }
            Err(error) => log::warn!(
                "cannot remove the interface of {container}, which Docker does not know: {}",
                crate::weaved::user_message(&error)
            ),
        }
    }
}

/// Returns true if Docker requested the interface; false for manually attached containers and other interfaces
fn belongs_to_docker(attachment: &Attachment) -> bool {
    let key = attachment.container.as_str();
    let is_container_id = key.len() == ID_LENGTH && key.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_docker_netns = |netns: &String| netns.contains(NETNS_DIRECTORY);
    is_endpoint_key(key) || (is_container_id && attachment.netns.as_ref().is_none_or(is_docker_netns))
}
