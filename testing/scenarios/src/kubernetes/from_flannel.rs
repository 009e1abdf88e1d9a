//! The move from flannel, node by node, while clients call a Service.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Result, ensure};
use ipnetwork::Ipv4Network;
use lab::cluster::{Cluster, PATIENCE, Pod, Profile, Proxy, sleeper};
use lab::judge::translated::sees;
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{Look, wait_for};
use serde_json::json;

use super::caller::{Caller, call};
use super::paths::service;
use super::{LIMIT, page, wait_for_old_pods, wait_for_status, wait_reach};
use crate::policies::only;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-from-flannel",
    "three nodes move from flannel as the page says, and no call of a Service fails",
    |lab| act(lab, Reversals::None),
)
// On a bridge, the next scenario has the same steps.
.on(Kernel::OpenVswitch)
.within(LIMIT.saturating_mul(2));

pub(crate) const AND_BACK: Scenario = Scenario::new(
    "kubernetes-back-to-flannel",
    "each step of the move from flannel can be reverted, and no call of a Service fails",
    |lab| act(lab, Reversals::OfEachStep),
)
.on(Kernel::Plain)
.within(LIMIT.saturating_mul(2));

/// Steps that are taken back, and then repeated
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reversals {
    None,
    OfEachStep,
}

const OLD_RANGE: &str = "10.244.0.0/16";
const NEW_RANGE: &str = "10.32.0.0/12";

/// One server on each node; it ignores SIGTERM, and so serves until kube-proxy has long stopped using it
const SERVERS: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 12
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: web}}}
      containers:
        - name: web
          image: busybox:lab
          command: [httpd, -f, -p, "0.0.0.0:80", -h, /]
          readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 2, timeoutSeconds: 10}
"#;

fn act(lab: &mut Lab, reversals: Reversals) -> Result<()> {
    let [declare, move_node, move_back, end] = page::blocks(SCENARIO.name)?;
    let cluster = Cluster::start_as(Profile::PodRange, lab, 3, 0, Proxy::Iptables)?;
    let [node1, node2, node3] = &cluster.nodes[..] else {
        unreachable!("there are three nodes")
    };
    start_flannel(&cluster)?;
    let web = SocketAddr::from((cluster.profile.service(30), 80));
    cluster.apply(SERVERS)?;
    cluster.apply_all(&[service(
        "web",
        "web",
        json!({"clusterIP": web.ip(), "ports": [{"port": 80}]}),
    )])?;
    cluster.sh("kubectl rollout status deployment web")?;
    let old_pod = start_pod(&cluster, "old", node3)?;
    let from_node = start_calls(node2.namespace(), web)?;
    let from_old_pod = start_calls(&old_pod.namespace, web)?;

    page::copy_packaging(&cluster)?;
    cluster.sh(&declare)?;
    if reversals == Reversals::OfEachStep {
        change_chart(&cluster, "uninstall=true")?;
        cluster.sh("helm uninstall weave-net --namespace kube-system --wait")?;
        cluster.sh(&declare)?;
    }
    step(&cluster, node1, &move_node, NEW_RANGE)?;
    // It stands for the plugin of a mesh.
    node1.sh("grep tuning /etc/cni/net.d/00-weave.conflist")?;
    let new_pod = start_pod(&cluster, "new", node1)?;
    let from_new_pod = start_calls(&new_pod.namespace, web)?;
    wait_reach(&new_pod, &old_pod)?;
    wait_reach(&old_pod, &new_pod)?;
    cluster
        .nodes
        .iter()
        .try_for_each(|node| wait_for_status(node, "ok: "))?;
    step(&cluster, node2, &move_node, NEW_RANGE)?;
    from_old_pod.finish("a pod on flannel")?;
    cluster.sh("kubectl delete pod old")?;
    step(&cluster, node3, &move_node, NEW_RANGE)?;

    let end_move = || {
        change_proxies(&cluster, NEW_RANGE)?;
        cluster.sh(&end)?;
        wait_for_old_pods(&cluster)
    };
    end_move()?;
    if reversals == Reversals::OfEachStep {
        change_chart(&cluster, &format!("move.from={OLD_RANGE}"))?;
        change_proxies(&cluster, OLD_RANGE)?;
        step(&cluster, node2, &move_back, OLD_RANGE)?;
        step(&cluster, node2, &move_node, NEW_RANGE)?;
        end_move()?;
    }
    for node in &cluster.nodes {
        node.sh("ip link delete flannel.1; ip link delete cni0")?;
        wait_for_status(node, "ok: ")?;
    }
    keeps_sources(&cluster, &new_pod)?;
    from_node.finish("a node")?;
    from_new_pod.finish("a pod that has moved")
}

fn start_flannel(cluster: &Cluster) -> Result<()> {
    let columns = ":metadata.name,:status.addresses[0].address,:spec.podCIDR";
    let nodes = cluster.wait(&format!(
        "nodes=$(kubectl get nodes --no-headers --output custom-columns={columns})
         echo \"$nodes\"; ! echo $nodes | grep -q none"
    ))?;
    let plugins = cluster.tools().join("plugins/usr/lib/cni");
    for node in &cluster.nodes {
        // Other networks than flannel masquerade only what leaves by the underlay.
        let masqueraded = match node.name() {
            "node3" => format!("--out-interface {}", node.legs()[0].device),
            _ => "! --destination 224.0.0.0/4".to_owned(),
        };
        node.sh(&format!(
            "set -e; OWN={} NODES='{}' PLUGINS='{}' MASQUERADED='{masqueraded}'\n{}",
            node.name(),
            nodes.trim(),
            plugins.display(),
            include_str!("flannel.sh")
        ))?;
    }
    Ok(())
}

fn change_chart(cluster: &Cluster, value: &str) -> Result<()> {
    cluster.sh(&format!(
        "helm upgrade weave-net chart --namespace kube-system --reuse-values --set {value}"
    ))?;
    cluster.wait_for_network()?;
    wait_for_old_pods(cluster)
}

/// Starts each kube-proxy again with this clusterCIDR
fn change_proxies(cluster: &Cluster, range: &str) -> Result<()> {
    let restart = format!("echo {range} >/run/pod-range; kill $(cat /run/proxy.pid)");
    cluster
        .nodes
        .iter()
        .try_for_each(|node| node.sh(&restart).map(drop))
}

fn start_pod(cluster: &Cluster, name: &str, node: &Host) -> Result<Pod> {
    cluster.apply_all(&[sleeper(name, node)])?;
    cluster.pod(name)
}

/// Starts the calls once kube-proxy has written its rules
fn start_calls(client: &Namespace, server: SocketAddr) -> Result<Caller> {
    wait_for("the Service answers", PATIENCE, || {
        client.enter(|| call(server)).map(Look::Done)
    })?;
    Ok(Caller::start(client, server))
}

/// Runs commands of the page for a node, after which its server has an address of this range
fn step(cluster: &Cluster, node: &Host, commands: &str, range: &str) -> Result<()> {
    cluster.sh(&format!("node={}\n{commands}", node.name()))?;
    cluster.sh("kubectl rollout status deployment web")?;
    let address = cluster.wait(&format!(
        "kubectl get pods --selector app=web --field-selector spec.nodeName={} --output jsonpath={{..podIP}} | grep .",
        node.name()
    ))?;
    let address: Ipv4Addr = address.trim().parse()?;
    ensure!(
        range.parse::<Ipv4Network>()?.contains(address),
        "the server on {node} has {address}"
    );
    Ok(())
}

/// After the move, a policy recognizes the client of a Service, and stops another one
fn keeps_sources(cluster: &Cluster, client: &Pod) -> Result<()> {
    let server = start_pod(cluster, "guarded", &cluster.nodes[2])?;
    let address = cluster.profile.service(31);
    let spec = json!({"clusterIP": address, "ports": [{"port": 80}]});
    cluster.apply_all(&[service("guarded", "guarded", spec), only("new", "guarded")])?;
    let ping = format!("! ping -c1 -W2 {}", server.address);
    wait_for("the policy stops another node", PATIENCE, || {
        cluster.nodes[1].sh(&ping).map(Look::Done)
    })?;
    sees(
        &client.namespace,
        &format!("{address}:80"),
        &server.namespace,
        &client.address.to_string(),
    )
}
