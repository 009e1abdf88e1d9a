//! Tells weaved the failed starts, the health and the links of containers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use api::{AgentHealth, DockerState, routes};
use api_client::Client;
use docker::connected::Connected;
use tokio::sync::Notify;

use crate::container::Container;
use crate::endpoint_cache::EndpointCache;
use crate::failed_starts::Phase;

/// Maximum number of starts in a report; the status shows fewer
const MAX_STARTS: usize = 256;

/// The health and the links, as the latest inspections have them
#[derive(Debug, Default)]
pub(crate) struct ObservedState {
    state: Mutex<DockerState>,
    changed: Notify,
}

impl ObservedState {
    pub(crate) fn observe(&self, container: &Container) {
        self.forget(|id| id == container.id());
        let links = container.connected().flat_map(Connected::links);
        let links = BTreeMap::from_iter(links.map(|(alias, target)| (alias.to_owned(), target.to_owned())));
        if !links.is_empty() {
            self.lock().links.insert(container.id().to_owned(), links);
            self.report_soon();
        }
        if container.leaves_shared_names() {
            self.lock().unhealthy.extend(container.id().parse().ok());
            self.report_soon();
        }
    }

    pub(crate) fn forget(&self, is_removed: impl Fn(&str) -> bool) {
        let mut state = self.lock();
        state.links.retain(|id, _links| !is_removed(id));
        state.unhealthy.retain(|id| !is_removed(id.as_str()));
    }

    pub(crate) fn report_soon(&self) {
        self.changed.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, DockerState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reports until it is dropped; a state that is not empty is repeated, since weaved does not store it
pub(crate) async fn keep_reporting(cache: Arc<EndpointCache>, weaved: Client) {
    let mut is_empty_in_weaved = false;
    loop {
        let _or_due =
            tokio::time::timeout(AgentHealth::INTERVAL, cache.docker_state.changed.notified()).await;
        let state = current(&cache);
        let is_empty = state == DockerState::default();
        if !(is_empty && is_empty_in_weaved) {
            let sent = weaved.call_with(&routes::DOCKER_STATE, &state).await;
            // An earlier release lacks the route.
            is_empty_in_weaved = is_empty && sent.err().is_none_or(|error| error.is_not_found());
        }
    }
}

fn current(cache: &EndpointCache) -> DockerState {
    let mut state = cache.docker_state.lock().clone();
    let stored = cache.records.get();
    let starts = |phase| {
        let records = stored.starts.values().filter(|record| record.phase == phase);
        records
            .take(MAX_STARTS)
            .map(|record| (record.name.clone(), record.error.clone()))
            .collect()
    };
    state.pending_starts = starts(Phase::Pending);
    state.failed_starts = starts(Phase::Failed);
    state
}
