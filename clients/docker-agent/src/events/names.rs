//! DNS names of containers: Docker's name, which may change, and aliases.

use api::{ContainerSpec, ErrorKind, NameRequest, RenameRequest, routes};
use api_client::ClientError;
use docker::connected::Connected;
use docker::names::alias_in_domain;
use model::ContainerId;

use super::DockerWatcher;
use crate::container::Container;
use crate::dockerd::DockerError;
use crate::endpoint_cache::DockerNames;
use crate::labels::Joiner;
use crate::weaved::user_message;

impl DockerWatcher {
    /// Returns the domain of the containers' names; nothing if they have none, or if it is not known yet
    pub(super) async fn names_domain(&self) -> Option<String> {
        let domain = self.policies.try_names_domain().await;
        domain
            .inspect_err(|error| self.repeat_if_away(error))
            .ok()
            .flatten()
    }

    pub(super) fn repeat_if_away(&self, error: &ClientError) {
        if !matches!(error, ClientError::Refused(_) | ClientError::Status { .. }) {
            self.incomplete.notify_one();
        }
    }

    /// Changes the DNS name of a renamed container, on every network and for its next start
    pub(super) async fn on_container_renamed(&self, id: &str, former: &str) -> Result<(), DockerError> {
        let Some(domain) = self.names_domain().await else {
            return Ok(());
        };
        let Some(container) = self.container(id).await? else {
            return Ok(());
        };
        let networks = self.networks().await?;
        for connected in container.connected() {
            if let Some(key) = self.key(&container, connected, &networks) {
                self.update_name(&key, &container, connected, &domain).await;
                if !connected.endpoint_id.is_empty() {
                    // An alias may equal the previous name.
                    self.add_aliases(&key, &container, connected, &domain).await;
                }
            }
        }
        if container.connected().any(Connected::is_by_proxy) {
            return Ok(());
        }
        // A container attached with `weavectl attach` has its Docker id in weaved.
        let names = (
            container.with_name(former).name_in(&domain),
            container.name_in(&domain),
        );
        if let (Ok(key), (Some(former), Some(name))) = (id.parse(), names) {
            self.rename(key, Some(former), name).await;
        }
        Ok(())
    }

    /// Sets the DNS name of a container on a network to Docker's name, unless the client chose another
    pub(super) async fn update_name(
        &self,
        key: &ContainerId,
        container: &Container,
        connected: &Connected,
        domain: &str,
    ) {
        let Some(name) = self.own_name(container, connected, domain) else {
            return;
        };
        if connected.is_by_proxy() {
            // Docker sends the original name to the driver at every start.
            let renamed = is_renamed(container, connected).then(|| name.clone());
            self.cache.set_renamed(key, renamed);
        }
        if !connected.endpoint_id.is_empty() {
            self.rename(key.clone(), None, name).await;
        }
    }

    /// Returns the full name of a container on a network; none if it is invalid, or the client of the proxy chose one
    pub(super) fn own_name(
        &self,
        container: &Container,
        connected: &Connected,
        domain: &str,
    ) -> Option<String> {
        if connected.is_by_proxy() && connected.docker_name().is_none() {
            None
        } else if connected.is_by_proxy() || container.derived_hostname().is_some() {
            self.policies.name_in(container.name(), domain)
        } else {
            container.name_in(domain)
        }
    }

    /// Returns true if weaved has accepted the name
    async fn rename(&self, container: ContainerId, former: Option<String>, name: String) -> bool {
        let request = RenameRequest {
            container,
            former,
            name,
        };
        match self.weaved.call_with(&routes::RENAME, &request).await {
            Ok(()) => true,
            Err(ClientError::Refused(refusal)) if refusal.kind == ErrorKind::NotFound => false,
            Err(error) => {
                self.repeat_if_away(&error);
                log::warn!(
                    "cannot change the DNS name of {} to {}: {}",
                    request.container,
                    request.name,
                    user_message(&error)
                );
                false
            }
        }
    }

    /// Adds the names of a container that is about to start, as far as an earlier inspection has them
    pub(crate) async fn name_joining(&self, key: &ContainerId, joiner: &Joiner) -> Option<()> {
        let join = &joiner.call;
        let joining = joiner.names(&self.docker).await?;
        let container = self.cache.inspection(&joining.container)?;
        // A running container joins by `docker network connect`, whose aliases no inspection has yet.
        if container.netns() == join.sandbox_key {
            return None;
        }
        let connected = container.connected_to(&joining.network)?;
        let domain = match self.policies.last_names_domain() {
            Some(domain) => domain,
            None => self.names_domain().await?,
        };
        let names = docker_names(&container, connected);
        // The caller may give up at any of the requests.
        self.cache
            .set_early_names(&join.endpoint_id, names.clone(), false);
        let has_name = match self.own_name(&container, connected, &domain) {
            Some(name) => self.rename(key.clone(), None, name).await,
            None => false,
        };
        let has_aliases = self.add_aliases(key, &container, connected, &domain).await;
        self.cache
            .set_early_names(&join.endpoint_id, names, has_name && has_aliases);
        Some(())
    }

    /// Sets the names of a container that has joined a network, unless it has got the same ones before its start
    pub(super) async fn name_joined(&self, key: &ContainerId, container: &Container, connected: &Connected) {
        let endpoint = self.cache.get(&connected.endpoint_id);
        let early = endpoint.and_then(|endpoint| endpoint.early_names);
        let names = docker_names(container, connected);
        if early
            .as_ref()
            .is_some_and(|early| early.are_complete && early.names == names)
        {
            return;
        }
        let Some(domain) = self.names_domain().await else {
            return;
        };
        // The driver options contain the name that the proxy chose, unless Docker renamed the container since.
        if !connected.is_by_proxy() || is_renamed(container, connected) {
            self.update_name(key, container, connected, &domain).await;
        }
        let own = self.own_name(container, connected, &domain);
        let dropped = early
            .iter()
            .flat_map(|early| &early.names.aliases - &names.aliases);
        let dropped = Vec::from_iter(dropped.filter_map(|alias| alias_in_domain(&alias, &domain)));
        for name in dropped {
            if own.as_ref() != Some(&name) {
                self.remove_alias(key, &name).await;
            }
        }
        self.add_aliases(key, container, connected, &domain).await;
    }

    async fn remove_alias(&self, key: &ContainerId, name: &str) {
        if let Err(error) = self
            .weaved
            .call_with(&routes::REMOVE_NAMES, &name_request(key, name))
            .await
        {
            log::warn!(
                "{key} keeps its former alias {name} until its next start: {}",
                user_message(&error)
            );
        }
    }

    /// Adds the aliases of a container on a network; returns true if weaved has accepted all valid ones
    pub(super) async fn add_aliases(
        &self,
        key: &ContainerId,
        container: &Container,
        connected: &Connected,
        domain: &str,
    ) -> bool {
        let own = self.own_name(container, connected, domain);
        let mut has_all = true;
        for alias in docker_names(container, connected).aliases {
            let Some(name) = alias_in_domain(&alias, domain) else {
                log::debug!("alias {} is not a valid DNS name", alias.escape_debug());
                continue;
            };
            // Docker 20.10 adds the hostname as an alias, which the proxy derived from the container's name.
            if connected.docker_name().is_some() && connected.name() == Some(&name) {
                continue;
            }
            // Compose makes the container's own name an alias.
            if !connected.is_by_proxy() && own.as_ref() == Some(&name) {
                continue;
            }
            let request = name_request(key, &name);
            if let Err(error) = self.weaved.call_with(&routes::ADD_NAMES, &request).await {
                has_all = false;
                self.repeat_if_away(&error);
                log::warn!(
                    "cannot add the DNS name {name} to {key}: {}",
                    user_message(&error)
                );
            }
        }
        has_all
    }
}

fn name_request(key: &ContainerId, name: &str) -> NameRequest {
    NameRequest {
        force: false,
        container: Some(ContainerSpec::Name(key.to_string())),
        addresses: Vec::new(),
        name: Some(name.to_owned()),
    }
}

fn docker_names(container: &Container, connected: &Connected) -> DockerNames {
    // Docker lists the host name among the aliases only up to version 24.
    let hostname = container.given_hostname().filter(|_| !connected.is_by_proxy());
    let derived = container.derived_hostname();
    let aliases = connected
        .aliases(container.id())
        .chain(hostname)
        .filter(|alias| Some(*alias) != derived);
    DockerNames {
        own: container.name().to_owned(),
        aliases: aliases.map(str::to_owned).collect(),
    }
}

/// Returns true if Docker renamed the container after the proxy connected it
fn is_renamed(container: &Container, connected: &Connected) -> bool {
    connected
        .docker_name()
        .is_some_and(|name| name != container.name())
}
