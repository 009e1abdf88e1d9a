//! Reads a pod from the API server when it starts before the watch has shown it.
//!
//! kubelet may follow another API server than this agent, so it can be seconds ahead.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Context as _;
use api::{PodDescription, PodLookup, routes};
use futures_util::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{ApiResource, ListParams};
use tokio::time::{sleep, timeout};

use super::pods::{RETRY, authorize, describe};
use crate::Agent;
use crate::pod_list::ListedPod;

/// weaved waits no longer than this for a pod
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn run(agent: &Agent, api: &kube::Client) -> Infallible {
    let mut answers = Vec::new();
    loop {
        answers = match agent.weaved.call_with(&routes::LOOK_UP_PODS, &answers).await {
            Ok(questions) => {
                let answers = join_all(questions.into_iter().map(|question| answer(question, api))).await;
                answers.into_iter().flatten().collect()
            }
            Err(error) => {
                log::debug!("cannot ask weaved for the pods that it waits for: {error}");
                sleep(RETRY).await;
                Vec::new()
            }
        };
    }
}

/// Returns no answer after a failure, so that weaved goes on waiting for the watch
async fn answer(mut lookup: PodLookup, api: &kube::Client) -> Option<PodLookup> {
    lookup.description = read(&lookup.pod, api)
        .await
        .inspect_err(|error| log::debug!("cannot read the pod {:?}: {error:#}", lookup.pod))
        .ok()?;
    Some(lookup)
}

async fn read(pod: &str, api: &kube::Client) -> anyhow::Result<Option<PodDescription>> {
    let (namespace, name) = pod.split_once('/').context("its name has no namespace")?;
    let pods = Api::<ListedPod>::namespaced_with(api.clone(), namespace, &ApiResource::erase::<Pod>(&()));
    // The role allows no `get`. A list without a resource version is just as current.
    let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
    let listed = timeout(LOOKUP_TIMEOUT, pods.list(&by_name)).await??;
    let mut descriptions = listed.iter().map(|found| describe(&found.metadata));
    let mut description = descriptions.find(|found| found.pod == pod);
    if let Some(description) = &mut description {
        authorize(description, api).await;
    }
    Ok(description)
}
