//! The move from flannel, node by node, while clients call a Service.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use ipnetwork::Ipv4Network;
use lab::cluster::{Cluster, PATIENCE, Pod, Profile, Proxy, sleeper};
use lab::ipv6::IpVersion;
use lab::judge::translated::sees;
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{Look, wait_for};
use serde_json::json;

use super::caller::{Caller, call};
use super::{
    LIMIT, ipv6_of, page, recorded, wait_for_ipv6_source, wait_for_old_pods, wait_for_status, wait_reach,
    wait_reach_address, web_service,
};
use crate::policies::only;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-from-flannel",
    "three dual-stack nodes move from flannel as the page says, and no call of a Service fails",
    |lab| act(lab, Profile::DualStack, Reversals::None),
)
.on(Kernel::Any)
.within(LIMIT.saturating_mul(2));

pub(crate) const AND_BACK: Scenario = Scenario::new(
    "kubernetes-back-to-flannel",
    "each step of the move from flannel can be reverted, and no call of a Service fails",
    |lab| act(lab, Profile::PodRange, Reversals::OfEachStep),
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

/// Numbers of the Services
const WEB: u8 = 30;
const GUARDED: u8 = 31;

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
          command: [httpd, -f, -p, "80", -h, /]
          readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 2, timeoutSeconds: 10}
"#;

fn act(lab: &mut Lab, profile: Profile, reversals: Reversals) -> Result<()> {
    let [declare, move_node, move_back, end] = page::blocks(SCENARIO.name)?;
    let cluster = Cluster::start_as(profile, lab, 3, 0, Proxy::Iptables)?;
    let [node1, node2, node3] = &cluster.nodes[..] else {
        unreachable!("there are three nodes")
    };
    start_flannel(&cluster)?;

    cluster.apply(SERVERS)?;
    cluster.apply_all(&[web_service(&cluster, "web", WEB)])?;
    cluster.sh("kubectl rollout status deployment web")?;
    let old_pod = start_pod(&cluster, "old", node3)?;
    let from_node = start_calls(node2.namespace(), profile)?;
    let from_old_pod = start_calls(&old_pod.namespace, profile)?;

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
    let from_new_pod = start_calls(&new_pod.namespace, profile)?;
    wait_reach(&new_pod, &old_pod)?;
    wait_reach(&old_pod, &new_pod)?;
    if profile == Profile::DualStack {
        wait_reach_address(&new_pod, ipv6_of(&cluster, "old")?.into())?;
        wait_reach_address(&old_pod, ipv6_of(&cluster, "new")?.into())?;
    }
    cluster
        .nodes
        .iter()
        .try_for_each(|node| wait_for_status(node, "ok: "))?;
    step(&cluster, node2, &move_node, NEW_RANGE)?;
    finish_calls(from_old_pod, "a pod on flannel")?;
    cluster.sh("kubectl delete pod old")?;
    step(&cluster, node3, &move_node, NEW_RANGE)?;

    let end_move = || {
        let ranges = format!("{NEW_RANGE},{}", recorded(&cluster, "ipv6-prefix")?);
        change_proxies(&cluster, ranges.trim_end_matches(','))?;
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
        // Its rules stay until the next boot.
        node.sh("ip link delete flannel.1; ip link delete flannel-v6.1 || true; ip link delete cni0")?;
        wait_for_status(node, "ok: ")?;
    }
    keeps_sources(&cluster, &new_pod)?;
    finish_calls(from_node, "a node")?;
    finish_calls(from_new_pod, "a pod that has moved")
}

fn start_flannel(cluster: &Cluster) -> Result<()> {
    let mut columns = ":metadata.name,:status.addresses[0].address,:spec.podCIDR".to_owned();
    if cluster.profile == Profile::DualStack {
        columns.push_str(",:status.addresses[1].address,:spec.podCIDRs[1]");
    }
    let nodes = cluster.wait(&format!(
        "nodes=$(kubectl get nodes --no-headers --output custom-columns={columns})
         echo \"$nodes\"; ! echo $nodes | grep -q none"
    ))?;
    let plugins = cluster.tools().join("plugins/usr/lib/cni");
    for node in &cluster.nodes {
        // Other networks than flannel masquerade only what leaves by the underlay.
        let masqueraded = match node.name() {
            "node3" => format!("--out-interface {}", node.legs()[0].device),
            _ => String::new(),
        };
        node.sh(&format!(
            "set -e; OWN={} RANGES={} NODES='{}' PLUGINS='{}' MASQUERADED='{masqueraded}'\n{}",
            node.name(),
            cluster.profile.pod_range(),
            nodes.trim(),
            plugins.display(),
            include_str!("flannel.sh")
        ))?;
        let condition = json!({"type": "NetworkUnavailable", "status": "False", "reason": "FlannelIsUp"});
        let patch = json!({"status": {"conditions": [condition]}});
        cluster.sh(&format!(
            "kubectl patch node {} --subresource status --patch '{patch}'",
            node.name()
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

/// Starts the calls in each version of IP, once kube-proxy has written its rules
fn start_calls(client: &Namespace, profile: Profile) -> Result<Vec<Caller>> {
    let start = |version: &IpVersion| {
        let server = version.at(profile.service(WEB), 80);
        wait_for(&format!("{server} answers"), PATIENCE, || {
            client.enter(|| call(server)).map(Look::Done)
        })?;
        Ok(Caller::start(client, server))
    };
    profile.versions().iter().map(start).collect()
}

fn finish_calls(callers: Vec<Caller>, client: &str) -> Result<()> {
    callers
        .into_iter()
        .zip(IpVersion::ALL)
        .try_for_each(|(caller, version)| caller.finish(&format!("{client}, {version:?}")))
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
    let address = cluster.profile.service(GUARDED);
    cluster.apply_all(&[web_service(cluster, "guarded", GUARDED), only("new", "guarded")])?;
    let ping = format!("! ping -c1 -W2 {}", server.address);
    wait_for("the policy stops another node", PATIENCE, || {
        cluster.nodes[1].sh(&ping).map(Look::Done)
    })?;
    if cluster.profile == Profile::DualStack {
        wait_for_ipv6_source(
            client,
            IpVersion::V6.of(address),
            &server,
            ipv6_of(cluster, "new")?,
        )?;
    }
    sees(
        &client.namespace,
        &format!("{address}:80"),
        &server.namespace,
        &client.address.to_string(),
    )
}
