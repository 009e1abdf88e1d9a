//! Watches of policies, namespaces and pods, whose objects are reduced to what policies need.

use std::fmt::Debug;
use std::net::IpAddr;

use api::{ClusterObject, NamedPort, PortProtocol};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::core::v1::{Namespace, Pod};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::api::{ApiResource, DynamicObject, Object, ObjectMeta};
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Resource, ResourceExt as _};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::api_server::{PodStatus, WATCH_TIMEOUT};

/// Number of whole objects in memory at a time
const PAGE: u32 = 200;

/// Annotation of a mirror pod with the uid that the runtime knows
pub(crate) const MIRROR: &str = "kubernetes.io/config.mirror";

/// Kind of an object, with the first part of its key
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Policy,
    Namespace,
    Pod,
}

impl Kind {
    pub(super) const fn prefix(self) -> &'static str {
        match self {
            Self::Policy => "policy/",
            Self::Namespace => "namespace/",
            Self::Pod => "pod/",
        }
    }

    /// Returns the path at which the API server tells its version
    pub(super) const fn collection(self) -> &'static str {
        match self {
            Self::Policy => "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies",
            Self::Namespace => "/api/v1/namespaces",
            Self::Pod => "/api/v1/namespaces/default/pods",
        }
    }
}

/// An event of a watch
#[derive(Debug)]
pub(super) enum Change {
    /// A list begins, which replaces all objects of its kind
    Begin,
    /// An object, or none if it is gone or of no interest
    Set(String, Option<ClusterObject>),
    End,
}

pub(super) type Watch = BoxStream<'static, Result<Change, watcher::Error>>;

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PodSpec {
    host_network: bool,
    containers: Vec<Container>,
    init_containers: Vec<Container>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Container {
    ports: Vec<ContainerPort>,
    restart_policy: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ContainerPort {
    name: String,
    protocol: PortProtocol,
    container_port: u16,
}

pub(super) fn watch(api: &kube::Client, kind: Kind) -> Watch {
    match kind {
        Kind::Policy => follow(api, kind, &ApiResource::erase::<NetworkPolicy>(&()), policy),
        Kind::Namespace => follow(api, kind, &ApiResource::erase::<Namespace>(&()), namespace),
        Kind::Pod => follow(api, kind, &ApiResource::erase::<Pod>(&()), pod),
    }
}

fn follow<K>(
    api: &kube::Client,
    kind: Kind,
    resource: &ApiResource,
    reduce: fn(K) -> Option<ClusterObject>,
) -> Watch
where
    K: Resource<DynamicType = ApiResource> + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let config = watcher::Config::default().page_size(PAGE).timeout(WATCH_TIMEOUT);
    let change = move |event: Event<K>| match event {
        Event::Init => Change::Begin,
        Event::InitDone => Change::End,
        Event::Apply(object) | Event::InitApply(object) => {
            Change::Set(key(kind, object.meta()), reduce(object))
        }
        Event::Delete(object) => Change::Set(key(kind, object.meta()), None),
    };
    let events = watcher(Api::<K>::all_with(api.clone(), resource), config);
    events.map_ok(change).boxed()
}

fn key(kind: Kind, meta: &ObjectMeta) -> String {
    let path: Vec<&str> = meta
        .namespace
        .iter()
        .chain(&meta.name)
        .map(String::as_str)
        .collect();
    kind.prefix().to_owned() + &path.join("/")
}

fn policy(object: DynamicObject) -> Option<ClusterObject> {
    let mut policy = policy::Policy::new(&object.data["spec"]);
    if let Some(domains) = object.annotations().get(policy::DOMAINS_ANNOTATION) {
        policy = policy.with_domains(domains);
    }
    Some(ClusterObject::Policy {
        spec: policy.spec.to_json(),
        fault: policy.fault,
    })
}

fn namespace(object: DynamicObject) -> Option<ClusterObject> {
    Some(ClusterObject::Namespace {
        labels: object.metadata.labels.unwrap_or_default(),
    })
}

fn pod(object: Object<PodSpec, PodStatus>) -> Option<ClusterObject> {
    let (meta, spec, status) = (object.metadata, object.spec, object.status.unwrap_or_default());
    // A pod that has ended keeps its address in the status, although another one may have it.
    if spec.host_network || ["Succeeded", "Failed"].contains(&status.phase.as_str()) {
        return None;
    }
    let sidecars = spec
        .init_containers
        .into_iter()
        .filter(|it| it.restart_policy == "Always");
    let ports = spec
        .containers
        .into_iter()
        .chain(sidecars)
        .flat_map(|it| it.ports);
    let ports = ports.filter(|port| !port.name.is_empty()).map(|port| NamedPort {
        name: port.name,
        protocol: port.protocol,
        port: port.container_port,
    });
    let mirrored = meta.annotations.and_then(|mut all| all.remove(MIRROR));
    Some(ClusterObject::Pod {
        uid: mirrored.or(meta.uid).unwrap_or_default(),
        labels: meta.labels.unwrap_or_default(),
        ports: ports.collect(),
        address: match status.address() {
            Some(IpAddr::V4(address)) => Some(address),
            Some(IpAddr::V6(_)) | None => None,
        },
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn reduced(object: Value) -> Value {
        json!(pod(serde_json::from_value(object).unwrap()))
    }

    #[test]
    fn pod_has_the_named_ports_of_containers_and_sidecars_and_the_uid_of_its_runtime() {
        let ports = |name, port| json!([{"name": name, "containerPort": port}, {"containerPort": 9}]);
        let spec = json!({
            "containers": [{"ports": ports("http", 80)}],
            "initContainers": [{"ports": ports("init", 1)}, {"ports": ports("side", 2), "restartPolicy": "Always"}],
        });
        let meta = json!({"uid": "of the mirror", "annotations": {MIRROR: "static"}});
        let named = |name, port| json!({"name": name, "protocol": "TCP", "port": port});
        assert_eq!(
            reduced(json!({"metadata": meta, "spec": spec, "status": {"podIP": "10.32.0.5"}}))["pod"],
            json!({"uid": "static", "labels": {}, "ports": [named("http", 80), named("side", 2)], "address": "10.32.0.5"})
        );
    }

    #[test]
    fn pod_of_the_host_network_or_after_its_end_has_no_address() {
        for (spec, phase) in [
            (json!({"hostNetwork": true}), "Running"),
            (json!({}), "Succeeded"),
            (json!({}), "Failed"),
        ] {
            let status = json!({"phase": phase, "podIP": "10.32.0.5"});
            assert_eq!(
                reduced(json!({"metadata": {}, "spec": spec, "status": status})),
                Value::Null
            );
        }
    }

    #[test]
    fn pod_has_its_ipv4_address_in_a_cluster_that_prefers_ipv6() {
        let status = json!({"podIP": "fd00::5", "podIPs": [{"ip": "fd00::5"}, {"ip": "10.32.0.5"}]});
        let pod = reduced(json!({"metadata": {}, "spec": {}, "status": status}));
        assert_eq!(pod["pod"]["address"], "10.32.0.5");
    }
}
