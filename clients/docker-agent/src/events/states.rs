//! Starts, stops and the health of containers.

use super::DockerWatcher;
use crate::dockerd::Event;

impl DockerWatcher {
    pub(super) async fn on_state_changed(&self, event: &Event) {
        let id = &event.actor.id;
        let records = &self.cache.records;
        match event.action.as_str() {
            "stop" => records.cancel_start(id, event.unix_ns.into()),
            "start" => {
                records.end_start(id);
                // Others may have waited for this container.
                if records.has_pending_starts() {
                    self.cache.request_recovery();
                }
            }
            // It may have lost its restart policy.
            "update" if records.phase_of(id).is_some() => self.cache.request_recovery(),
            _other => {}
        }
        // An event has the labels of its container, so the others cost no inspection.
        if event.actor.attributes.contains_key(api::HEALTHY_ONLY_LABEL) && self.container(id).await.is_err() {
            self.incomplete.notify_one();
        }
        self.cache.docker_state.report_soon();
    }
}
