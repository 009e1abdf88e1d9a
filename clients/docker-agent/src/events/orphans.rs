//! Interfaces whose removal Docker never requests: it was killed or lost its state, or this program was away when their
//! containers ended.

use std::collections::BTreeSet;
use std::time::Duration;

use api::{Attachment, ContainerRequest, ErrorKind, routes};
use api_client::ClientError;
use docker::connected::{Connected, is_endpoint_key};
use model::{ContainerId, Mac};

use super::{DockerWatcher, ListedContainer};

/// Minimum time for which an interface is unknown to Docker: Docker shows an endpoint only after the container's start
const GRACE: Duration = Duration::from_secs(10);
/// Pause after weaved or Docker has not answered
const RETRY: Duration = Duration::from_millis(500);
/// Longest pause between checks
const MAX_PAUSE: Duration = Duration::from_secs(300);

/// Length of Docker's container ids
const ID_LENGTH: usize = 64;

/// Part of the paths of Docker's network namespaces
const NETNS_DIRECTORY: &str = "/docker/netns/";

/// An interface without a running container
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Orphan {
    pub(super) container: ContainerId,
    mac: Mac,
    /// It has been in its container, so no start is under way for it
    has_joined: bool,
    /// Docker has its container, for which weaved should hold the addresses
    is_stopped: bool,
}

impl DockerWatcher {
    /// Removes orphaned interfaces, and then has failed starts repeated; returns when there are none
    pub(super) async fn remove_orphans(&self) {
        let mut before = None;
        let mut pause = GRACE;
        loop {
            let mut orphans = match self.orphans().await {
                Ok(orphans) => orphans,
                Err(error) => {
                    log::debug!("cannot look for interfaces unknown to Docker: {error:#}");
                    tokio::time::sleep(RETRY).await;
                    continue;
                }
            };
            for orphan in orphans.clone() {
                let has_lasted = before
                    .as_ref()
                    .is_some_and(|before: &BTreeSet<_>| before.contains(&orphan));
                let has_ended = orphan.has_joined && !self.cache.has_endpoint_of(&orphan.container);
                if (has_lasted || has_ended) && self.remove(&orphan).await {
                    orphans.remove(&orphan);
                }
            }
            if before.is_none() {
                self.cache.request_recovery();
            }
            if orphans.is_empty() {
                return;
            }
            before = Some(orphans);
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(MAX_PAUSE);
        }
    }

    /// Returns the interfaces that Docker requested from weaved and does not know
    pub(super) async fn orphans(&self) -> anyhow::Result<BTreeSet<Orphan>> {
        // Read first: endpoints that Docker creates from here on are not orphans.
        let attached = self.weaved.call(&routes::CONTAINERS).await?;
        let orphan = |attachment: Attachment| Orphan {
            has_joined: attachment.netns.is_some(),
            container: attachment.container,
            mac: attachment.mac,
            is_stopped: false,
        };
        let mut orphans: Vec<Orphan> = attached
            .into_iter()
            .filter(belongs_to_docker)
            .map(orphan)
            .collect();
        let networks = self.networks().await?;
        let containers: Vec<ListedContainer> = self.docker.get("/containers/json?all=1").await?;
        for ListedContainer { id } in containers {
            if orphans.is_empty() {
                break;
            }
            let Some(container) = self.container(&id).await? else {
                continue;
            };
            let is_its = |orphan: &Orphan| orphan.container.as_str() == id;
            if !container.runs() && container.connected().any(Connected::is_by_proxy) {
                orphans
                    .iter_mut()
                    .for_each(|orphan| orphan.is_stopped |= is_its(orphan));
                continue;
            }
            orphans.retain(|orphan| !is_its(orphan));
            for connected in container.connected() {
                let known = self.key_in_weaved(&container, connected, &networks).await;
                orphans.retain(|orphan| Some(&orphan.container) != known.as_ref());
            }
        }
        Ok(orphans.into_iter().collect())
    }

    /// Returns true if the interface is gone
    async fn remove(&self, orphan: &Orphan) -> bool {
        let container = &orphan.container;
        let request = ContainerRequest {
            container: container.clone(),
        };
        let route = match orphan.is_stopped {
            true => &routes::DELETE_ENDPOINT,
            false => &routes::ABANDON_ENDPOINT,
        };
        let removed = self.weaved.call_with(route, &request).await;
        match &removed {
            Ok(()) => log::info!("removed the interface of {container}: Docker does not run the container"),
            // The container runs without its Docker, or belongs to another one.
            Err(ClientError::Refused(error)) if error.kind == ErrorKind::Conflict => {
                log::debug!("{}", error.message);
            }
            Err(error) => log::warn!(
                "cannot remove the interface of {container}, which Docker does not know: {}",
                crate::weaved::user_message(error)
            ),
        }
        removed.is_ok()
    }
}

/// Returns true if Docker requested the interface; false for manually attached containers and other interfaces
fn belongs_to_docker(attachment: &Attachment) -> bool {
    let key = attachment.container.as_str();
    let is_container_id = key.len() == ID_LENGTH && key.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_docker_netns = |netns: &String| netns.contains(NETNS_DIRECTORY);
    is_endpoint_key(key) || (is_container_id && attachment.netns.as_ref().is_none_or(is_docker_netns))
}
