//! Facts about the cluster beside its Nodes: its identity, its ranges, and this installation.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use ipnetwork::{Ipv4Network, Ipv6Network};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{ConfigMap, Namespace};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::Api;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use serde::Deserialize;
use tokio::time::sleep;

use crate::Agent;
use crate::notices::Reason;
use crate::record::Stored;
use crate::registry;
use crate::supervisor::Run;

/// The namespace that lives as long as its cluster
const SYSTEM: &str = "kube-system";

/// Interval of the surveys once the node has addresses
const REFRESH: Duration = Duration::from_secs(600);

/// The cluster at one time
#[derive(Debug, Clone, Default)]
pub(crate) struct Survey {
    /// The uid of the namespace kube-system
    pub(crate) cluster: Option<String>,
    pub(crate) stored: Stored,
    /// Ranges of Services; Kubernetes tells them from 1.33 on
    pub(crate) services: Vec<Ipv4Network>,
    /// Addresses behind the Service of the API server
    pub(crate) api_servers: Vec<IpAddr>,
    /// The ConfigMap of kube-proxy, which kubeadm makes
    pub(crate) proxy: Option<Proxy>,
    /// Number of Nodes that get a pod of the DaemonSet
    pub(crate) scheduled: Option<usize>,
}

/// Settings of kube-proxy
#[derive(Debug, Clone, Copy)]
pub(crate) struct Proxy {
    /// It masquerades the clients of Services that are outside this range
    pub(crate) pod_range: Option<Ipv4Network>,
    pub(crate) ipv6_pod_range: Option<Ipv6Network>,
    /// It takes only the podCIDR of its Node for pods, whatever these ranges are
    pub(crate) goes_by_node_range: bool,
}

/// Keeps the survey current
pub(crate) async fn follow(agent: &Agent, api: kube::Client) -> Infallible {
    let mut is_failing = false;
    loop {
        let surveyed = Instant::now();
        let survey = take(&api).await;
        let was_failing = std::mem::replace(&mut is_failing, survey.is_err());
        // A single failure is usual while a node boots.
        let failure = survey.as_ref().err().filter(|_error| was_failing);
        agent.notices.set(Reason::ClusterUnread, failure.map(with_cure));
        if let Ok(survey) = survey {
            agent.survey.send_replace(Some(Arc::new(survey)));
        }
        sleep(agent.spread_pause()).await;
        while !is_failing && is_settled(agent) && surveyed.elapsed() < REFRESH {
            sleep(agent.spread_pause()).await;
        }
    }
}

fn with_cure(error: &anyhow::Error) -> String {
    match error.downcast_ref() {
        Some(kube::Error::Api(status)) if status.code == 403 => {
            format!("{error}: the API server forbids it; apply the whole manifest, which has the roles")
        }
        Some(kube::Error::Api(_)) | None => format!("{error:#}"),
        Some(_transport) => format!(
            "the API server does not answer ({}); check that it runs, and that kube-proxy runs on this node",
            error.root_cause()
        ),
    }
}

/// Returns false while the start of weaved or its first allocation depends on the survey
fn is_settled(agent: &Agent) -> bool {
    *agent.run.borrow() != Run::Starting && !agent.awaits_allocation.load(Ordering::Relaxed)
}

async fn take(api: &kube::Client) -> Result<Survey> {
    let (cluster, stored, services, api_servers, proxy, scheduled) = tokio::try_join!(
        identity(api),
        Stored::read(api),
        service_ranges(api),
        api_servers(api),
        proxy(api),
        scheduled(api)
    )?;
    Ok(Survey {
        cluster,
        stored,
        services,
        api_servers,
        proxy,
        scheduled,
    })
}

async fn identity(api: &kube::Client) -> Result<Option<String>> {
    let by_name = ListParams::default().fields(&format!("metadata.name={SYSTEM}"));
    let listed = Api::<Namespace>::all(api.clone()).list(&by_name).await;
    let namespaces = listed.context("cannot read the namespace kube-system")?.items;
    let system = namespaces
        .into_iter()
        .find(|it| it.metadata.name.as_deref() == Some(SYSTEM));
    Ok(system.and_then(|system| system.metadata.uid))
}

async fn service_ranges(api: &kube::Client) -> Result<Vec<Ipv4Network>> {
    let kind = GroupVersionKind::gvk("networking.k8s.io", "v1", "ServiceCIDR");
    let resource = ApiResource::from_gvk_with_plural(&kind, "servicecidrs");
    let listed = Api::<DynamicObject>::all_with(api.clone(), &resource)
        .list(&ListParams::default())
        .await;
    let objects = if_offered(listed).context("cannot list the ranges of Services")?;
    let ranges = objects
        .iter()
        .flatten()
        .filter_map(|object| object.data["spec"]["cidrs"].as_array())
        .flatten();
    Ok(ranges.filter_map(|range| range.as_str()?.parse().ok()).collect())
}

async fn api_servers(api: &kube::Client) -> Result<Vec<IpAddr>> {
    let of_service = ListParams::default().labels("kubernetes.io/service-name=kubernetes");
    let listed = Api::<EndpointSlice>::namespaced(api.clone(), "default")
        .list(&of_service)
        .await;
    let slices = if_offered(listed).context("cannot list the endpoints of the API server")?;
    let endpoints = slices.into_iter().flatten().flat_map(|slice| slice.endpoints);
    let addresses = endpoints.flat_map(|endpoint| endpoint.addresses);
    Ok(addresses.filter_map(|address| address.parse().ok()).collect())
}

async fn proxy(api: &kube::Client) -> Result<Option<Proxy>> {
    let map = Api::<ConfigMap>::namespaced(api.clone(), SYSTEM)
        .get("kube-proxy")
        .await;
    let map = if_offered(map).context("cannot read the ConfigMap kube-proxy")?;
    Ok(map.and_then(|map| Proxy::parse(map.data?.get("config.conf")?)))
}

async fn scheduled(api: &kube::Client) -> Result<Option<usize>> {
    let set = Api::<DaemonSet>::default_namespaced(api.clone())
        .get(registry::NAME)
        .await;
    let set = if_offered(set).context("cannot read the DaemonSet weave-net")?;
    let count = set.and_then(|set| usize::try_from(set.status?.desired_number_scheduled).ok());
    // Its controller has not counted yet.
    Ok(count.filter(|count| *count > 0))
}

/// Returns none for what the cluster lacks, or the roles of an earlier manifest forbid
pub(crate) fn if_offered<T>(response: kube::Result<T>) -> kube::Result<Option<T>> {
    match response {
        Err(kube::Error::Api(status)) if [403, 404].contains(&status.code) => Ok(None),
        response => response.map(Some),
    }
}

impl Proxy {
    fn parse(yaml: &str) -> Option<Self> {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Configuration {
            #[serde(rename = "clusterCIDR")]
            ranges: String,
            #[serde(rename = "detectLocalMode")]
            detection: String,
        }
        let configuration: Configuration = yaml_serde::from_str(yaml).ok()?;
        let mut ranges = configuration.ranges.split(',');
        Some(Self {
            goes_by_node_range: configuration.detection == "NodeCIDR",
            ipv6_pod_range: ranges.clone().find_map(|range| range.trim().parse().ok()),
            pod_range: ranges.find_map(|range| range.trim().parse().ok()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notices_a_kube_proxy_that_goes_by_the_ranges_of_nodes() {
        for (mode, expected) in [("NodeCIDR", true), ("ClusterCIDR", false), ("''", false)] {
            let proxy = Proxy::parse(&format!("detectLocalMode: {mode}")).unwrap();
            assert_eq!(proxy.goes_by_node_range, expected, "{mode}");
        }
    }

    #[test]
    fn finds_the_ipv4_range_in_the_configuration_of_kube_proxy() {
        for (yaml, expected) in [
            (
                "mode: ''\nclusterCIDR: 10.244.0.0/16\n",
                "10.244.0.0/16".parse().ok(),
            ),
            (
                "clusterCIDR: fd00::/56,10.244.0.0/16\n",
                "10.244.0.0/16".parse().ok(),
            ),
            ("clusterCIDR: \"\"\n", None),
            ("mode: nftables\n", None),
        ] {
            assert_eq!(Proxy::parse(yaml).unwrap().pod_range, expected, "{yaml}");
        }
    }
}
