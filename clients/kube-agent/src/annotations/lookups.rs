//! Reads a pod from the API server when it starts before the watch has shown it.
//!
//! kubelet may follow another API server than this agent, so it can be seconds ahead.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Context as _;
use api::{PodDescription, PodLookup, routes};
use futures_util::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{ApiResource, ListParams};
use tokio::time::{sleep, timeout};

use super::pods::{RETRY, authorize, describe};
use crate::Agent;
use crate::pod_list::ListedPod;

/// weaved waits no longer than this for a pod
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Number of reads of one pod; they fit into the second that weaved usually waits
const ATTEMPTS: usize = 4;

pub(super) async fn run(agent: &Agent, api: &kube::Client) -> Infallible {
    // Each pod has its own deadline, so a slow read must not hold up the others.
    stream::repeat(())
        .then(|()| next_questions(agent))
        .flat_map(stream::iter)
        .for_each_concurrent(None, |question| async move {
            let pod = question.pod.clone();
            // Without an answer, weaved goes on waiting for the watch.
            if let Err(error) = answer(agent, api, question).await {
                log::warn!("the pod {pod:?} may start without its annotations: {error:#}");
            }
        })
        .await;
    std::future::pending().await
}

async fn next_questions(agent: &Agent) -> Vec<PodLookup> {
    match agent.weaved.call(&routes::AWAIT_POD_LOOKUPS).await {
        Ok(questions) => questions,
        Err(error) => {
            log::debug!("cannot ask weaved for the pods that it waits for: {error}");
            sleep(RETRY).await;
            Vec::new()
        }
    }
}

async fn answer(agent: &Agent, api: &kube::Client, mut lookup: PodLookup) -> anyhow::Result<()> {
    lookup.description = timeout(LOOKUP_TIMEOUT, read_with_retries(&lookup.pod, api)).await??;
    Ok(agent
        .weaved
        .call_with(&routes::ANSWER_POD_LOOKUP, &lookup)
        .await?)
}

async fn read_with_retries(pod: &str, api: &kube::Client) -> anyhow::Result<Option<PodDescription>> {
    for _attempt in 1..ATTEMPTS {
        match read(pod, api).await {
            Ok(description) => return Ok(description),
            Err(_passing) => sleep(RETRY).await,
        }
    }
    read(pod, api).await
}

async fn read(pod: &str, api: &kube::Client) -> anyhow::Result<Option<PodDescription>> {
    let (namespace, name) = pod.split_once('/').context("its name has no namespace")?;
    let pods = Api::<ListedPod>::namespaced_with(api.clone(), namespace, &ApiResource::erase::<Pod>(&()));
    // The role allows no `get`. A list without a resource version is just as current.
    let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
    let listed = pods.list(&by_name).await?;
    let mut descriptions = listed.iter().map(|found| describe(&found.metadata));
    let mut description = descriptions.find(|found| found.pod == pod);
    if let Some(description) = &mut description {
        authorize(description, api).await;
    }
    Ok(description)
}
