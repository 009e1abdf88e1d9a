//! The labels and annotations of this node's pods, which weave-kube tells and CNI does not.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{CodedProblem, InterfaceRequest, Labels, POD_NAMESPACE_LABEL, PodDescription, catalog};
use endpoints::Record;
use store::{Slot, Store, StoreError};
use tokio::sync::watch;

use super::Attachments;
use super::pod_lookups::PodLookups;

/// A static pod starts also without the API server, when weave-kube can tell nothing about it
const WAIT_FOR_POD: Duration = Duration::from_secs(1);
const WAIT_FOR_FIRST_LIST: Duration = Duration::from_secs(5);

type ByName = Option<BTreeMap<String, PodDescription>>;

#[derive(Debug)]
pub(super) struct PodDescriptions {
    /// An earlier run has got them
    were_known: bool,
    all: watch::Sender<ByName>,
    lookups: PodLookups,
}

impl PodDescriptions {
    pub(super) fn open(store: &Store) -> Result<Self, StoreError> {
        Ok(Self {
            were_known: store.value(Slot::DESCRIBED_PODS)?.unwrap_or(false),
            all: watch::Sender::default(),
            lookups: PodLookups::default(),
        })
    }

    fn are_expected(&self) -> bool {
        self.were_known || self.all.borrow().is_some()
    }

    fn of(&self, record: &Record) -> Option<PodDescription> {
        find(
            &self.all.borrow(),
            record.pod.as_ref()?,
            record.pod_uid.as_deref(),
        )
        .cloned()
    }

    /// Waits until a list of weave-kube has the pod
    async fn await_listed(&self, pod: &str, uid: Option<&str>) -> Option<PodDescription> {
        let mut all = self.all.subscribe();
        let known = all.wait_for(|all| find(all, pod, uid).is_some()).await.ok()?;
        find(&known, pod, uid).cloned()
    }
}

impl Attachments {
    pub(crate) fn pod_lookups(&self) -> &PodLookups {
        &self.0.pods.lookups
    }

    pub(crate) async fn describe_pods(&self, pods: Vec<PodDescription>) {
        let inner = &*self.0;
        if !inner.pods.are_expected() {
            inner.store.put(Slot::DESCRIBED_PODS, &true).later();
        }
        inner
            .pods
            .all
            .send_replace(Some(pods.into_iter().map(|pod| (pod.pod.clone(), pod)).collect()));
        for found in self
            .records()
            .iter()
            .filter(|record| self.pod_labels(record, None) != record.pod_labels)
        {
            let _guard = inner.locks.interface(&found.id).await;
            if let Some(mut record) = self.record(&found.id) {
                record.pod_labels = self.pod_labels(&record, None);
                self.update(&record).later();
            }
        }
    }

    /// Returns the description of a pod that starts
    pub(crate) async fn await_pod(&self, request: &InterfaceRequest) -> Option<PodDescription> {
        let pods = &self.0.pods;
        let pod = request.pod.as_deref()?;
        let uid = request.pod_uid.as_deref();
        if request.interface.as_str() != POD_INTERFACE || !pods.are_expected() {
            return None;
        }
        let patience = if pods.all.borrow().is_some() {
            WAIT_FOR_POD
        } else {
            WAIT_FOR_FIRST_LIST
        };
        tokio::select! {
            // A pod that is already listed costs the API server no request.
            biased;
            listed = pods.await_listed(pod, uid) => listed,
            found = pods.lookups.ask(pod) => found.filter(|found| has_uid(found, uid)),
            () = tokio::time::sleep(patience) => None,
        }
    }

    /// Returns the labels by which routes select a pod
    ///
    /// `at_start` is the description with which a pod starts; the list may not have that pod yet.
    pub(super) fn pod_labels(&self, record: &Record, at_start: Option<PodDescription>) -> Option<Labels> {
        let pod = record.pod.as_ref()?;
        let mut labels = match self.0.pods.of(record).or(at_start) {
            Some(description) => description.labels,
            // A deleted pod keeps its route until it has ended.
            None if self.0.pods.are_expected() => return record.pod_labels.clone(),
            None => Labels::new(),
        };
        labels.insert(POD_NAMESPACE_LABEL.to_owned(), pod.split('/').next()?.to_owned());
        Some(labels)
    }

    /// Reports the pods that have started before their annotations were known
    pub(crate) fn unmet_annotations(&self) -> Vec<CodedProblem> {
        let problem = |record: &Record| {
            let pod = self
                .0
                .pods
                .of(record)
                .filter(|_pod| record.id.name.as_str() == POD_INTERFACE)?;
            let is_met = pod.owner.is_none()
                || !record.reserved.is_empty() && pod.address.is_none_or(|address| record.has(address));
            let message = "runs without the reserved address that its annotation asks for; delete the pod";
            (!is_met).then(|| catalog::RUNTIME_MISMATCH.problem(pod.pod, message))
        };
        self.records().iter().filter_map(problem).collect()
    }
}

/// The interface to which the annotations of a pod apply
const POD_INTERFACE: &str = "eth0";

fn find<'a>(all: &'a ByName, pod: &str, uid: Option<&str>) -> Option<&'a PodDescription> {
    all.as_ref()?.get(pod).filter(|found| has_uid(found, uid))
}

/// Returns true also if the runtime has told no uid
fn has_uid(description: &PodDescription, uid: Option<&str>) -> bool {
    uid.is_none_or(|uid| description.uid == uid)
}
