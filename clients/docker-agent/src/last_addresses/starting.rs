//! Identification of the container that Docker is starting.
//!
//! Docker locks a container from before its calls of the driver until its process runs. Meanwhile the list shows it as
//! not running, and its inspection waits. So if exactly one stopped container of a network cannot be inspected, the
//! call is for that one. Among several, nothing tells whose turn it is.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyper::Method;
use serde::Deserialize;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::LastAddress;
use crate::dockerd::{Dockerd, percent_encoded};

/// Filter for the containers that Docker may be starting
const STOPPED: &str = r#"{"status":["created","exited","restarting"]}"#;
/// Time limit for the list
const LIST_TIMEOUT: Duration = Duration::from_secs(1);
/// Time without any answer after which the remaining containers count as locked; an inspection takes about 1 ms
const SILENCE: Duration = Duration::from_millis(250);
/// Shorter time for the last container: only `docker network connect` calls the driver while no stopped one is locked
const LAST_SILENCE: Duration = Duration::from_millis(50);
/// Maximum number of inspections at a time, each of which needs a connection
const PARALLEL: usize = 16;

/// Returns the candidate whose container is the only one that Docker starts on its network
pub(super) async fn find<'a>(docker: &Dockerd, candidates: &'a [LastAddress]) -> Option<&'a LastAddress> {
    if candidates.is_empty() {
        return None;
    }
    let path = format!("/containers/json?all=1&filters={}", percent_encoded(STOPPED));
    let stopped: Vec<Listed> = timeout(LIST_TIMEOUT, docker.get(&path)).await.ok()?.ok()?;
    let candidate = |id: &str| candidates.iter().find(|last| last.container == id);
    let (known, others): (Vec<_>, Vec<_>) = stopped.iter().partition(|one| candidate(&one.id).is_some());
    // The start of a new container usually ends here, as soon as all have answered.
    let mut locked_known = locked(docker, known, LAST_SILENCE).await;
    let found = candidate(&locked_known.pop_first()?).filter(|_| locked_known.is_empty())?;
    let rivals = others.into_iter().filter(|other| other.may_join(&found.network));
    let locked_rivals = locked(docker, rivals.collect(), SILENCE).await;
    locked_rivals.is_empty().then_some(found)
}

/// Returns the one of these stopped containers that Docker is starting, unless there are several
pub(crate) async fn only_starting(docker: &Dockerd, ids: &[String]) -> Option<String> {
    let containers = Vec::from_iter(ids.iter().map(|id| Listed {
        id: id.clone(),
        network_settings: None,
    }));
    let mut starting = locked(docker, containers.iter().collect(), LAST_SILENCE).await;
    starting.pop_first().filter(|_id| starting.is_empty())
}

/// Returns the ids of the containers that Docker does not inspect in time
async fn locked(docker: &Dockerd, containers: Vec<&Listed>, last_silence: Duration) -> BTreeSet<String> {
    let mut silent: BTreeSet<String> = containers.iter().map(|one| one.id.clone()).collect();
    let mut waiting = containers.into_iter();
    let mut inspections = JoinSet::new();
    while !silent.is_empty() {
        for container in waiting.by_ref().take(PARALLEL - inspections.len()) {
            let (docker, id) = (docker.clone(), container.id.clone());
            inspections.spawn(async move {
                let path = format!("/containers/{id}/json");
                let _any_answer = docker.open(Method::GET, &path, None).await;
                id
            });
        }
        let silence = if silent.len() == 1 { last_silence } else { SILENCE };
        match timeout(silence, inspections.join_next()).await {
            Ok(Some(Ok(id))) => silent.remove(&id),
            Ok(Some(Err(_)) | None) | Err(_) => break,
        };
    }
    silent
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    id: String,
    network_settings: Option<Settings>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Settings {
    networks: Option<BTreeMap<String, Option<docker::connected::Connected>>>,
}

impl Listed {
    /// Returns true if the container is on a network, or has never started, so that its networks have no ids yet
    fn may_join(&self, network: &str) -> bool {
        let networks = self
            .network_settings
            .iter()
            .flat_map(|settings| &settings.networks);
        let mut connections = networks.flat_map(BTreeMap::values).flatten();
        connections.any(|one| one.network_id.is_empty() || one.network_id == network)
    }
}
