//! Changes of the labels of containers.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use api::{
    ApiError, ErrorKind, InterfaceLabels, LABELS_LIMIT, LabelChange, LabelRequest, LabelWriter, Labels,
};
use model::ContainerId;

use super::container::container;
use super::error::store_error;
use super::{Attachments, InterfaceId, Record, alias, inherited_labels, not_attached};

/// Time for which labels wait for the interface of their container
const AHEAD: Duration = Duration::from_secs(120);

/// Maximum number of containers whose labels wait
const MAX_AHEAD: usize = 4096;

/// Labels of containers that are about to be attached, each with the time of its last change
pub(super) type Ahead = BTreeMap<ContainerId, (Relabeling, Instant)>;

/// Changes of one container's labels; none stands for no change
#[derive(Debug, Default)]
pub(super) struct Relabeling {
    docker_id: Option<ContainerId>,
    runtime: Option<Labels>,
    /// The inner none returns to the runtime's labels
    administrator: Option<Option<Labels>>,
}

impl Relabeling {
    fn add(&mut self, change: LabelChange) {
        self.docker_id = change.docker_id.or_else(|| self.docker_id.take());
        let labels = change.labels.map(policy::selectable);
        match change.writer {
            LabelWriter::Administrator => self.administrator = Some(labels),
            LabelWriter::Runtime | _ => self.runtime = Some(labels.unwrap_or_default()),
        }
    }
}

impl Attachments {
    /// Returns the labels of all containers that are no pods
    pub(crate) fn labels(&self) -> Vec<InterfaceLabels> {
        let view = |record: &Record| {
            let labels = record.labels.clone();
            let mut view = InterfaceLabels::new(record.host_if.clone(), labels.runtime, labels.administrator);
            view.docker_id.clone_from(&record.docker_id);
            view
        };
        let records = self.records();
        records
            .iter()
            .filter(|record| record.pod.is_none())
            .map(view)
            .collect()
    }

    /// Like [`Self::change_labels`], for a runtime
    pub(crate) async fn set_labels(&self, request: LabelRequest) -> Result<(), ApiError> {
        let mut change = LabelChange::new(request.container, LabelWriter::Runtime, Some(request.labels));
        change.ahead = request.ahead;
        self.change_labels(change).await
    }

    /// Replaces the labels of one writer; returns when they are stored and in force
    pub(crate) async fn change_labels(&self, change: LabelChange) -> Result<(), ApiError> {
        if change
            .labels
            .as_ref()
            .is_some_and(|labels| labels.len() > LABELS_LIMIT)
        {
            let text = format!("a container has at most {LABELS_LIMIT} labels");
            return Err(ApiError::new(ErrorKind::BadInput, text));
        }
        let (_netns, container) = container(&change.container)?;
        let records = self.records();
        let of_container = records.iter().filter(|record| record.id.container == container);
        let ids: Vec<InterfaceId> = of_container.map(|record| record.id.clone()).collect();
        drop(records);
        // The labels of an attach must not be in force if that fails.
        if change.ahead && (ids.is_empty() || change.writer == LabelWriter::Administrator) {
            return self.put_ahead(container, change);
        }
        if ids.is_empty() {
            return Err(not_attached(&InterfaceId::of(container)));
        }
        let mut relabeling = Relabeling::default();
        relabeling.add(change);
        for id in ids {
            self.relabel_interface(&id, &relabeling).await?;
        }
        Ok(())
    }

    async fn relabel_interface(&self, id: &InterfaceId, relabeling: &Relabeling) -> Result<(), ApiError> {
        let guard = self.0.locks.interface(id).await;
        let Some(before) = self.record(id) else {
            return Ok(());
        };
        if let Some(pod) = &before.pod {
            let text = format!("{pod} is a pod; change its labels with kubectl");
            return Err(ApiError::new(ErrorKind::Conflict, text));
        }
        let mut record = before.clone();
        self.relabel(&mut record, relabeling);
        self.keep_labels(&record);
        if record == before {
            return Ok(());
        }
        let written = self.update(&record);
        alias::write(&record, &self.0.links).await;
        drop(guard);
        let (admitted, stored) = tokio::join!(self.put_into_force(&record), written.wait());
        admitted?;
        stored.map_err(store_error)
    }

    /// Changes the labels in a record, which first gets those that are kept for its container
    pub(super) fn relabel(&self, record: &mut Record, relabeling: &Relabeling) {
        let is_new_to_docker = record.docker_id.is_none() && relabeling.docker_id.is_some();
        if let Some(docker_id) = &relabeling.docker_id {
            record.docker_id = Some(docker_id.clone());
        }
        let kept_labels = &self.0.kept_labels;
        kept_labels.restore(record);
        let has_writer = relabeling.runtime.is_some() || relabeling.administrator.is_some();
        let was_inherited = has_writer && kept_labels.set_inherited(record, false, &self.0.store);
        if let Some(labels) = &relabeling.runtime {
            if was_inherited {
                inherited_labels::settle_for_plugin(record, labels);
            } else if is_new_to_docker {
                inherited_labels::settle_for_docker(record, labels);
            }
            record.labels.runtime = Some(labels.clone());
        }
        if let Some(labels) = &relabeling.administrator {
            record.labels.administrator.clone_from(labels);
        }
    }

    /// Keeps the administrator's labels in a record for the next run of its container
    pub(super) fn keep_labels(&self, record: &Record) {
        self.0.kept_labels.keep(record, &self.records(), &self.0.store);
    }

    /// Returns the labels that have come ahead of an interface; only one request gets them, whether or not it succeeds
    pub(super) fn take_ahead(&self, container: &ContainerId) -> Relabeling {
        let waiting = self.ahead().remove(container);
        let waiting = waiting.filter(|(_relabeling, since)| since.elapsed() < AHEAD);
        waiting.map(|(relabeling, _since)| relabeling).unwrap_or_default()
    }

    fn put_ahead(&self, container: ContainerId, change: LabelChange) -> Result<(), ApiError> {
        let mut waiting = self.ahead();
        waiting.retain(|_container, (_relabeling, since)| since.elapsed() < AHEAD);
        if waiting.len() >= MAX_AHEAD {
            let text = format!("the labels of {MAX_AHEAD} containers wait already; try again");
            return Err(ApiError::new(ErrorKind::NotReady, text));
        }
        let earlier = waiting.remove(&container).map(|(relabeling, _since)| relabeling);
        let mut relabeling = earlier.unwrap_or_default();
        relabeling.add(change);
        waiting.insert(container, (relabeling, Instant::now()));
        Ok(())
    }

    fn ahead(&self) -> MutexGuard<'_, Ahead> {
        self.0.labels_ahead.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
