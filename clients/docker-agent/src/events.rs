//! Synchronization with Docker: the containers at its start, then changes of containers and networks.
//!
//! Docker sends no container names to its drivers. This module adds the DNS names when the container joins, from an
//! earlier inspection, and corrects them after its start, which is when Docker reports them.

mod addresses;
mod comparison;
mod endpoints;
mod names;
mod orphans;
mod restarts;
mod states;

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::{ContainerRequest, routes};
use api_client::Client;
use docker::connected::Networks;
use docker::memberships::is_user_defined;
use docker::network::is_driver;
use model::ContainerId;
use serde::Deserialize;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use crate::body::error_line;
use crate::container::Container;
use crate::dockerd::{DockerError, Dockerd, Event, Events};
use crate::endpoint_cache::EndpointCache;
use crate::images::Images;
use crate::network::{self, DRIVER};
use crate::network_list::ReportError;
use crate::policy::Policies;
use crate::start_plan::NetworkTraits;
use crate::weaved::user_message;

/// Pauses between attempts to reach Docker: the first, and the longest
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));
/// Delay before a removed network is created again: `weavectl reset` also removes it, and then stops this program
const RESTORE_DELAY: Duration = Duration::from_secs(2);
/// Longest pause between attempts to complete the synchronization
const MAX_RESTORE_DELAY: Duration = Duration::from_secs(30);
/// Number of further attempts to inspect a container after a timeout
const INSPECT_RETRIES: u32 = 5;
/// Number of events that may wait for their handler; a stop of Docker causes a few for each container
const QUEUED_EVENTS: usize = 16_384;
/// Event filters
const FILTERS: &str = concat!(
    r#"{"type":["container","network"],"event":["create","destroy","connect","rename","prune","#,
    r#""disconnect","start","stop","update","pause","unpause","health_status"]}"#
);

/// Synchronizes names and containers with Docker
#[derive(Debug)]
pub(crate) struct DockerWatcher {
    /// Docker
    pub(crate) docker: Dockerd,
    /// weaved
    pub(crate) weaved: Client,
    /// Known endpoints
    pub(crate) cache: Arc<EndpointCache>,
    /// Labels of images
    pub(crate) images: Arc<Images>,
    /// Settings for containers, which contain the DNS domain
    pub(crate) policies: Arc<Policies>,
    /// Name of the Docker network
    pub(crate) network: String,
    /// Notified if Docker or weaved failed, so that everything is read again
    pub(crate) incomplete: Notify,
}

impl DockerWatcher {
    /// Runs forever; creates the network each time Docker starts, unless it exists
    ///
    /// Cancel-safe: the next run repeats incomplete work.
    pub(crate) async fn run(self: Arc<Self>) {
        let (shortest, longest) = PAUSES;
        let mut pause = shortest;
        let mut last_error = None;
        loop {
            let ended = self.synchronize().await;
            self.on_docker_stopped();
            match ended {
                Ok(()) => {
                    log::info!("Docker at {} stopped", self.docker.host());
                    (pause, last_error) = (shortest, None);
                }
                Err(error) => {
                    let text = error_line(&error);
                    if last_error.as_ref() != Some(&text) {
                        log::warn!("{text}");
                        last_error = Some(text);
                    }
                }
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(longest);
        }
    }

    /// Synchronizes until Docker closes the event stream
    async fn synchronize(&self) -> Result<(), DockerError> {
        self.docker.agree_on_version().await?;
        // Subscribe before the first read, so that no change is missed.
        let events = Events::open(&self.docker, FILTERS).await?;
        let info: Info = self.docker.get("/info").await?;
        self.cache.set_docker_root(info.docker_root);
        let mut security_options = info.security_options.iter().flatten();
        let remaps_users = security_options.any(|option| option.contains("name=userns"));
        self.policies
            .set_docker(remaps_users, self.docker.mistakes_loopback());
        self.cache.last_addresses.set_docker_ready(true);
        let (sender, queue) = mpsc::channel(QUEUED_EVENTS);
        tokio::select! {
            ended = self.follow(queue) => ended,
            never = self.read_events(events, sender) => match never {},
        }
    }

    /// Queues the events, and notes the end of their stream at once
    ///
    /// If systemd holds Docker's socket, the handler of a last event waits until the next Docker has started its
    /// containers. Their addresses depend on knowing that Docker is not ready meanwhile.
    async fn read_events(&self, mut events: Events, queue: mpsc::Sender<Event>) -> Infallible {
        while let Some(event) = events.next().await {
            let _ends_with_the_receiver = queue.send(event).await;
        }
        self.on_docker_stopped();
        drop(queue);
        std::future::pending().await
    }

    fn on_docker_stopped(&self) {
        if self.cache.last_addresses.is_docker_ready() {
            self.cache.owners.on_docker_stopped();
        }
        self.cache.last_addresses.set_docker_ready(false);
    }

    /// Reads everything, and then follows the events until their queue is closed
    async fn follow(&self, mut events: mpsc::Receiver<Event>) -> Result<(), DockerError> {
        self.load().await?;
        log::info!("synchronized with Docker at {}", self.docker.host());
        let handle_events = async {
            let (mut restore_at, mut pause) = (None, RESTORE_DELAY);
            loop {
                tokio::select! {
                    event = events.recv() => match event {
                        Some(event) => self.on_event(&event, &mut restore_at).await,
                        None => return,
                    },
                    () = self.incomplete.notified() => {
                        restore_at.get_or_insert_with(|| Instant::now() + RESTORE_DELAY);
                    }
                    () = wait_until(restore_at) => restore_at = self.restore(&mut pause).await,
                }
            }
        };
        let remove_orphans = async {
            self.remove_orphans().await;
            std::future::pending().await
        };
        tokio::select! {
            () = handle_events => Ok(()),
            ended = remove_orphans => ended,
            never = self.follow_restarts() => match never {},
            never = self.compare_forever() => match never {},
        }
    }

    /// Reads everything again; returns the time of the next attempt, after a growing pause, if something failed
    async fn restore(&self, pause: &mut Duration) -> Option<Instant> {
        let loaded = self.load().await;
        if let Err(error) = &loaded {
            log::warn!(
                "cannot restore Docker's network {}: {}",
                self.network,
                error_line(error)
            );
        }
        let has_failed = std::pin::pin!(self.incomplete.notified()).enable() || loaded.is_err();
        *pause = if has_failed {
            MAX_RESTORE_DELAY.min(2 * *pause)
        } else {
            RESTORE_DELAY
        };
        has_failed.then(|| Instant::now() + *pause)
    }

    /// Handles an event; one that removes the network sets the time to restore it
    async fn on_event(&self, event: &Event, restore_at: &mut Option<Instant>) {
        let attribute = |name| event.actor.attributes.get(name).map_or("", String::as_str);
        match (event.kind.as_str(), event.action.as_str()) {
            // Its names have to be known before its start.
            ("container", "create") => drop(self.container(&event.actor.id).await),
            ("container", "destroy") => self.on_container_removed(&event.actor.id).await,
            ("container", "rename") => {
                let name = attribute("name").trim_start_matches('/');
                self.cache.last_addresses.rename(&event.actor.id, name);
                self.cache.records.rename_start(&event.actor.id, name);
                if let Err(error) = self
                    .on_container_renamed(&event.actor.id, attribute("oldName"))
                    .await
                {
                    self.incomplete.notify_one();
                    log::warn!(
                        "container {} keeps its previous DNS name: {}",
                        attribute("name"),
                        error_line(&error)
                    );
                }
            }
            ("container", _) => self.on_state_changed(event).await,
            ("network", "destroy") if attribute("name") == self.network => {
                *restore_at = Some(Instant::now() + RESTORE_DELAY);
            }
            // Docker sends this event after `docker network prune`, which weavectl does not use.
            ("network", "prune") => *restore_at = restore_at.map(|_later| Instant::now()),
            ("network", "create" | "destroy") => self.on_networks_changed().await,
            ("network", "connect") if is_driver(attribute("type"), DRIVER) => {
                if let Err(error) = self
                    .on_container_connected(attribute("container"), &event.actor.id)
                    .await
                {
                    self.incomplete.notify_one();
                    log::warn!(
                        "no DNS name for container {}: {}",
                        attribute("container"),
                        error_line(&error)
                    );
                }
            }
            ("network", "connect" | "disconnect") if is_user_defined(attribute("name")) => {
                let followed = self.on_memberships_changed(attribute("container"), attribute("type"));
                if followed.await.is_err() {
                    self.incomplete.notify_one();
                }
            }
            _other => {}
        }
    }

    /// Releases the addresses that are held for a removed container
    async fn on_container_removed(&self, id: &str) {
        self.cache.forget_containers(|other| other == id);
        self.cache.docker_state.report_soon();
        self.cache
            .last_addresses
            .forget(&self.weaved, |other| other == id)
            .await;
        let Ok(container) = id.parse() else {
            return;
        };
        self.cache.set_renamed(&container, None);
        let request = ContainerRequest { container };
        if let Err(error) = self.weaved.call_with(&routes::FORGET_CONTAINER, &request).await {
            // weaved releases the addresses later by itself.
            log::debug!(
                "weaved did not release the addresses of {}: {}",
                request.container,
                user_message(&error)
            );
        }
    }

    /// Adds the labels and DNS names of a container that joined a network
    async fn on_container_connected(&self, id: &str, network: &str) -> Result<(), DockerError> {
        let Some(container) = self.container(id).await? else {
            return Ok(());
        };
        let connections = container.connected().filter(|one| one.network_id == network);
        for connected in connections {
            self.remember_address(&container, connected);
            let key = match self.cache.get(&connected.endpoint_id) {
                Some(endpoint) => Some(endpoint.container),
                // The endpoint is from before the start of this program.
                None => self.key(&container, connected, &self.networks().await?),
            };
            let Some(key) = key else { continue };
            self.send_labels(&key, &container).await;
            self.name_joined(&key, &container, connected).await;
            self.complete_multicast(&container, connected);
            self.limit_gateway_mtu(&container, connected).await;
            // Only now does weaved know which endpoint has the links of this container.
            self.cache.docker_state.report_soon();
        }
        Ok(())
    }

    async fn send_labels(&self, key: &ContainerId, container: &Container) {
        let labeled = match self.images.for_policies(&self.docker, container.labeled()).await {
            Ok(labeled) => labeled,
            Err(error) => {
                // An image that was removed by force does not return.
                if !error.is_not_found() {
                    self.incomplete.notify_one();
                }
                return log::warn!(
                    "policies lack the labels of {}, because those of its image are unknown; create it again, or \
                     use `weavectl policy label`: {}",
                    container.name(),
                    error_line(&error)
                );
            }
        };
        if let Err(error) = crate::labels::send(&self.weaved, key, labeled, false).await {
            self.repeat_if_away(&error);
            log::warn!(
                "policies lack the labels of {}: {}",
                container.name(),
                user_message(&error)
            );
        }
    }

    /// Inspects a container, and remembers the result; returns nothing if it does not exist
    async fn container(&self, id: &str) -> Result<Option<Arc<Container>>, DockerError> {
        let mut retries = INSPECT_RETRIES;
        loop {
            match Container::inspect(&self.docker, id).await {
                Ok(container) => {
                    let container = Arc::new(container);
                    self.cache.remember_inspection(&container);
                    return Ok(Some(container));
                }
                Err(error) if error.is_not_found() => return Ok(None),
                // Docker delays the inspection until the container has started, which may take long on a slow host.
                Err(error) if error.is_timeout() && retries > 0 => retries -= 1,
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the networks of this driver
    async fn networks(&self) -> Result<Networks, DockerError> {
        let all = self.cache.network_list.read(&self.docker).await?;
        for network in all.iter() {
            let traits = NetworkTraits {
                mtu: network.spec().mtu,
                has_multicast: network.has_multicast(),
                is_internal: network.is_internal(),
                interface_prefix: network.interface_prefix().map(str::to_owned),
                ..self.cache.network(network.id())
            };
            self.cache.set_network(network.id(), traits);
        }
        Ok(Networks::of(DRIVER, all.iter().cloned()))
    }

    /// Reports all networks to weaved
    async fn on_networks_changed(&self) {
        match self.cache.network_list.report(&self.docker, &self.weaved).await {
            Ok(()) => self.cache.docker_state.report_soon(),
            Err(ReportError::Docker(_)) => self.incomplete.notify_one(),
            Err(ReportError::Weaved(error)) => self.repeat_if_away(&error),
        }
    }

    /// Creates the network if it is missing, and reads the existing containers
    async fn load(&self) -> Result<(), DockerError> {
        let network = network::ensure(&self.docker, &self.network).await?;
        self.on_networks_changed().await;
        self.load_containers(network.as_deref()).await
    }

    /// Stores the existing containers and endpoints, and adds DNS names that may be missing
    ///
    /// `docker network prune` removes the network while no container on it runs. Containers that have the id of the
    /// removed network cannot start: they are connected to `network`, which replaces it.
    async fn load_containers(&self, network: Option<&str>) -> Result<(), DockerError> {
        let networks = self.networks().await?;
        let containers: Vec<ListedContainer> = self.docker.get("/containers/json?all=1").await?;
        let is_removed = |id: &str| containers.iter().all(|listed| listed.id != id);
        self.cache.forget_containers(is_removed);
        self.cache.last_addresses.forget(&self.weaved, is_removed).await;
        let domain = self.names_domain().await;
        for ListedContainer { id } in containers {
            let Some(container) = self.container(&id).await? else {
                continue;
            };
            if let (Some(network), Some(connected)) = (network, container.connected_to(&self.network)) {
                // A container that never started has no network id yet.
                let is_removed = !connected.network_id.is_empty() && connected.network_id != network;
                if is_removed && let Err(error) = network::reconnect(&self.docker, &self.network, &id).await {
                    log::warn!(
                        "container {} cannot start, because its network was removed: {}",
                        container.name(),
                        error_line(&error)
                    );
                }
            }
            for connected in container.connected() {
                let Some(key) = self.key_in_weaved(&container, connected, &networks).await else {
                    continue;
                };
                if let Some(domain) = &domain {
                    self.update_names(&key, &container, connected, domain).await;
                }
                if connected.endpoint_id.is_empty() {
                    continue;
                }
                self.store(connected, &key);
                self.remember_address(&container, connected);
                self.send_labels(&key, &container).await;
                self.send_options(&key, &container, connected).await;
                if !container.netns().is_empty() && self.cache.network(&connected.network_id).has_multicast {
                    self.add_multicast_interface(&container, connected);
                }
            }
        }
        Ok(())
    }
}

#[derive(Deserialize)]
struct Info {
    #[serde(rename = "DockerRootDir", default)]
    docker_root: PathBuf,
    #[serde(rename = "SecurityOptions", default)]
    security_options: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct ListedContainer {
    #[serde(rename = "Id")]
    id: String,
}

/// Waits until a time; forever without one
async fn wait_until(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;
