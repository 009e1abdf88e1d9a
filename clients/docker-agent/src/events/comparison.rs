//! Has weaved compare Docker's running containers with its endpoints, which shows what the events have missed.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use api::{Agent, RuntimeContainer, RuntimeList, routes};
use docker::connected::Networks;
use serde::Deserialize;

use super::DockerWatcher;
use crate::container::Container;

/// Pause between two lists without a difference
const INTERVAL: Duration = Duration::from_secs(30);

/// The descriptions of containers; an inspection costs Docker far more than a line of its list
type Described = BTreeMap<Listed, Vec<RuntimeContainer>>;

/// The parts of that line that change with the description
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Listed {
    id: String,
    state: String,
    names: Option<Vec<String>>,
    network_settings: Option<ListedNetworks>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedNetworks {
    networks: Option<BTreeMap<String, ListedEndpoint>>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct ListedEndpoint {
    #[serde(rename = "EndpointID", default)]
    id: String,
}

impl DockerWatcher {
    pub(super) async fn compare_forever(&self) -> Infallible {
        let mut described = Described::new();
        let mut agree = true;
        loop {
            tokio::time::sleep(if agree { INTERVAL } else { RuntimeList::RECHECK }).await;
            agree = self.compare(&mut described).await.unwrap_or_else(|error| {
                log::debug!("cannot compare the containers with the endpoints: {error:#}");
                true
            });
        }
    }

    async fn compare(&self, described: &mut Described) -> anyhow::Result<bool> {
        let running: Vec<Listed> = self.docker.get("/containers/json").await?;
        let networks = self.networks().await?;
        let domain = self.policies.try_names_domain().await?;
        let mut earlier = std::mem::take(described);
        for listed in running {
            // It has been started without the proxy since its start was canceled.
            if listed.state == "running" && earlier.contains_key(&listed) {
                self.cache.records.start_anew(&listed.id);
            }
            let description = match earlier.remove(&listed) {
                Some(description) => description,
                None => match Container::inspect(&self.docker, &listed.id).await {
                    Err(error) if error.is_not_found() => continue,
                    inspected => self.describe(&inspected?, &networks, domain.as_deref()).await,
                },
            };
            described.insert(listed, description);
        }
        let list = RuntimeList::new(
            Agent::WeaveDocker,
            described.values().flatten().cloned().collect(),
        );
        let agree = self.weaved.call_with(&routes::COMPARE_CONTAINERS, &list).await?;
        if !agree {
            // No problem may rest on an old description, as after a change of the domain.
            described.clear();
        }
        Ok(agree)
    }

    /// Returns the container itself, and once more for each of its networks of this driver
    async fn describe(
        &self,
        container: &Container,
        networks: &Networks,
        domain: Option<&str>,
    ) -> Vec<RuntimeContainer> {
        let mut plain = RuntimeContainer::default();
        container.name().clone_into(&mut plain.name);
        plain.docker_id = container.id().parse().ok();
        let mut all = vec![plain.clone()];
        for connected in container.connected() {
            if !container.runs()
                || connected.endpoint_id.is_empty()
                || connected.container_key(networks).is_none()
            {
                continue;
            }
            let mut on_network = plain.clone();
            on_network.address = connected.address().map(|address| address.ip().into());
            on_network.dns_name = domain.and_then(|domain| self.names_of(container, connected, domain).own);
            let labeled = self.images.for_policies(&self.docker, container.labeled()).await;
            on_network.labels = labeled.ok().map(|labeled| labeled.labels.unwrap_or_default());
            all.push(on_network);
        }
        all
    }
}
