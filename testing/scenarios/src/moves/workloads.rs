//! The containers and pods that use advertised routes.

use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::Result;
use api::routes::{DESCRIBE_PODS, UPDATE_CLUSTER};
use lab::namespace::Namespace;
use lab::topology::{Host, Lab};
use lab::wait::PATIENCE;
use serde_json::{Value, json};

use super::OPEN_PORT;
use crate::cni::Runtime;

/// The clients' ranges of source ports; they lie below the kernel's default, which all other containers have
const FIRST_CLIENT_PORT: u16 = 2000;
const PORTS_PER_CLIENT: u16 = 1000;
const PORT_RANGES: u16 = 30;

/// A container and a pod of one app
pub(super) struct Workloads {
    /// Attached by `weavectl`, without a default route
    pub(super) container: Namespace,
    /// Added by CNI, with its host as the gateway
    pub(super) pod: Namespace,
}

impl Workloads {
    pub(super) fn new(lab: &mut Lab, host: &Host, name: &str, app: &str) -> Result<Self> {
        let container = lab.container(&format!("{host}-{name}"))?;
        host.attach(&container, &[&format!("--label=app={app}")])?;
        let pod = lab.container(&format!("{host}-{name}-pod"))?;
        let runtime = Runtime {
            arguments: &format!("K8S_POD_NAMESPACE=shop;K8S_POD_NAME={name};K8S_POD_UID={name}"),
            ..Runtime::new(host)?
        };
        runtime.ok("ADD", (&pod, "eth0"), &json!({}))?;
        let workloads = Self {
            container: container.namespace().clone(),
            pod: pod.namespace().clone(),
        };
        workloads.both().into_iter().try_for_each(give_own_ports)?;
        Ok(workloads)
    }

    pub(super) const fn both(&self) -> [&Namespace; 2] {
        [&self.container, &self.pod]
    }
}

/// Gives a client source ports that no other client of the scenario uses
///
/// A router replaces a port that another client has used lately, and such a connection does not survive a failover.
pub(super) fn give_own_ports(client: &Namespace) -> Result<()> {
    static CLIENTS: AtomicU16 = AtomicU16::new(0);
    let range = CLIENTS.fetch_add(1, Ordering::Relaxed) % PORT_RANGES;
    let first = FIRST_CLIENT_PORT + range * PORTS_PER_CLIENT;
    let last = first + PORTS_PER_CLIENT - 1;
    client.sysctl("ipv4/ip_local_port_range", &format!("{first} {last}"))
}

/// Tells weaved about its pods and their policy, in place of weave-kube
pub(super) fn describe_pods(host: &Host) -> Result<()> {
    let mut objects = json!({"policy/shop/clients": {"policy": {"spec": only_open_port()}}});
    let mut pods = Vec::new();
    for (name, app) in [("billing", "billing"), ("late", "billing"), ("other", "other")] {
        objects[format!("pod/shop/{name}")] = json!({"pod": {"uid": name, "labels": {"app": app}}});
        pods.push(json!({"pod": format!("shop/{name}"), "uid": name, "labels": {"app": app}}));
    }
    send(host, &UPDATE_CLUSTER, &json!({"objects": objects}))?;
    send(host, &DESCRIBE_PODS, &pods.into())
}

fn send<Request, Reply>(host: &Host, route: &api::Route<Request, Reply>, body: &Value) -> Result<()> {
    let request = format!("{} {}", route.method, route.path);
    lab::http::call(&host.socket(), &request, Some(body), PATIENCE).map(drop)
}

/// Returns the rules of a policy that allows nothing but egress to [`OPEN_PORT`]
pub(super) fn only_open_port() -> Value {
    let ports = ["TCP", "UDP"].map(|protocol| json!({"protocol": protocol, "port": OPEN_PORT}));
    json!({"podSelector": {}, "policyTypes": ["Ingress", "Egress"], "egress": [{"ports": ports}]})
}
