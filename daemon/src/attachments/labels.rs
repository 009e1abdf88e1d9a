//! The labels of containers, and their interfaces as policies see them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::{ApiError, ErrorKind, LABELS_LIMIT, LabelRequest, Labels, ipv4_addresses};
use model::ContainerId;
use policy::{Claim, Identity};

use super::container::container;
use super::error::store_error;
use super::{Attachments, InterfaceId, Record, not_attached};
use crate::policies::{Interface, Policies};

/// Time for which labels wait for the interface of their container
const AHEAD: Duration = Duration::from_secs(120);

/// Maximum number of containers whose labels wait
const MAX_AHEAD: usize = 4096;

/// Labels of containers that are about to be attached
#[derive(Debug, Default)]
pub(super) struct Ahead(BTreeMap<ContainerId, (Labels, Instant)>);

impl Record {
    fn identity(&self) -> Identity {
        match &self.pod {
            Some(pod) => Identity::Pod {
                pod: pod.clone(),
                uid: self.pod_uid.clone(),
            },
            None => {
                let name = self
                    .name
                    .as_ref()
                    .or_else(|| Some(&self.names.as_ref()?.first()?.0));
                let host = name.and_then(|name| name.split('.').next());
                Identity::Container {
                    container: host
                        .unwrap_or_else(|| api::short_id(self.id.container.as_str()))
                        .to_owned(),
                    labels: (!self.awaits_labels).then(|| self.labels.clone()),
                }
            }
        }
    }
}

impl Attachments {
    /// Has policies apply to the interfaces from now on
    pub(crate) fn guard_by(&self, policies: Policies) {
        self.0.policies.get_or_init(|| policies);
    }

    /// Returns all interfaces
    pub(crate) fn for_policies(&self) -> Vec<Interface> {
        let interface = |record: &Record| Interface {
            device: record.host_if.to_string(),
            mac: record.mac,
            claim: Claim {
                addresses: ipv4_addresses(&record.addresses),
                identity: record.identity(),
            },
        };
        self.records().values().map(interface).collect()
    }

    /// Replaces the labels of a container; returns when they are stored and in force
    pub(crate) async fn set_labels(&self, request: LabelRequest) -> Result<(), ApiError> {
        if request.labels.len() > LABELS_LIMIT {
            return Err(ApiError::new(
                ErrorKind::BadInput,
                format!("a container has at most {LABELS_LIMIT} labels"),
            ));
        }
        let ((_netns, container), labels) =
            (container(&request.container)?, policy::selectable(request.labels));
        let ids: Vec<InterfaceId> = self
            .records()
            .keys()
            .filter(|id| id.container == container)
            .cloned()
            .collect();
        if ids.is_empty() {
            return match request.ahead {
                true => self.keep_labels(container, labels).await,
                false => Err(not_attached(&InterfaceId::of(container))),
            };
        }
        for id in ids {
            let guard = self.0.locks.interface(&id).await;
            let Some(mut record) = self
                .record(&id)
                .filter(|it| it.awaits_labels || it.labels != labels)
            else {
                continue;
            };
            if let Some(pod) = &record.pod {
                let text = format!("{pod} is a pod; change its labels with kubectl");
                return Err(ApiError::new(ErrorKind::Conflict, text));
            }
            (record.labels, record.awaits_labels) = (labels.clone(), false);
            let written = self.update(&record);
            record.write_label(&self.0.links).await;
            drop(guard);
            let (admitted, stored) = tokio::join!(self.admit(&record), written.wait());
            admitted?;
            stored.map_err(store_error)?;
        }
        Ok(())
    }

    async fn keep_labels(&self, container: ContainerId, labels: Labels) -> Result<(), ApiError> {
        let Ahead(waiting) = &mut *self.0.labels_ahead.lock().await;
        waiting.retain(|_container, (_labels, since)| since.elapsed() < AHEAD);
        if waiting.len() >= MAX_AHEAD {
            let text = format!("the labels of {MAX_AHEAD} containers wait already; try again");
            return Err(ApiError::new(ErrorKind::NotReady, text));
        }
        waiting.insert(container, (labels, Instant::now()));
        Ok(())
    }

    /// Gives a record the labels that have come ahead of it, and waits until a new port would be closed
    pub(super) async fn prepare_policies(&self, record: &mut Record) {
        let ahead = self.0.labels_ahead.lock().await.0.remove(&record.id.container);
        if let Some((labels, _since)) = ahead.filter(|(_labels, since)| since.elapsed() < AHEAD) {
            (record.labels, record.awaits_labels) = (labels, false);
        }
        if let Some(policies) = self.0.policies.get() {
            policies.started().await;
        }
    }

    /// Returns once the policies for a published record are in force
    pub(super) async fn admit(&self, record: &Record) -> Result<(), ApiError> {
        match self.0.policies.get() {
            Some(policies) => policies.admit(record.host_if.as_str(), &record.identity()).await,
            None => Ok(()),
        }
    }

    pub(super) fn report_to_policies(&self) {
        self.0
            .policies
            .get()
            .into_iter()
            .for_each(Policies::interfaces_changed);
    }
}
