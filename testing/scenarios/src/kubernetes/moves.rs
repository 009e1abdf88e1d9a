//! The annotations for reserved addresses and for an egress address.

use anyhow::{Context as _, Result, ensure};
use ipnetwork::Ipv4Network;
use lab::cluster::{Cluster, Pod, Proxy, sleeper};
use lab::judge::translated::{sees, try_source};
use lab::requirement::Kernel;
use lab::topology::Lab;
use serde_json::json;

use super::nodes::CALL;
use super::{
    LIMIT, install, kubectl, page, two_pods, wait_for_event, wait_for_old_pods, wait_for_status, wait_reach,
    web_service,
};
use crate::ipv6::wait_output;
use crate::policies::only;
use crate::scenario::Scenario;

pub(crate) const RESERVATIONS: Scenario = Scenario::new(
    "kubernetes-reservations",
    "a pod keeps its address through a drain and a boot, a Namespace limits fixed addresses, and both end with their owners",
    reservations,
)
.on(Kernel::OwnFirst)
.within(LIMIT.saturating_mul(2));

pub(crate) const EGRESS: Scenario = Scenario::new(
    "kubernetes-egress",
    "an annotation of two Nodes gives selected pods an egress address, which outlasts its first router",
    egress,
)
.on(Kernel::Own)
.within(LIMIT);

const FIXED_ADDRESS: &str = "10.32.5.7";
const UNSEEN_ADDRESS: &str = "10.32.5.8";
const EGRESS_ADDRESS: &str = "192.168.101.100";

const DATABASE: &str = r#"
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}, annotations: {weave.works/keep-address: "true"}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: "busybox:lab"}]
"#;

fn reservations(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start(lab, 2, 0, Proxy::Iptables)?;
    install(&cluster)?;
    let [client, _other] = two_pods(&cluster, ["web", "other"])?;
    cluster.ctl(&cluster.nodes[0], "ipam reserve default/by-hand")?;
    guards_fixed_address(&cluster, &client).context("a fixed address")?;
    gives_address_ahead_of_watch(&cluster).context("a pod that the watch has not shown")?;
    keeps_address(&cluster, &client).context("a drain")?;
    keeps_addresses_through_boot(&cluster).context("a boot")?;
    avoids_range(&cluster, &client).context("the range of another Namespace")?;

    // The StatefulSet owns its address also while it has no pod.
    cluster.sh("kubectl scale statefulset db --replicas 0; kubectl wait --for delete pod/db-0 pod/db-1")?;
    cluster.sh("kubectl delete pod fixed")?;
    wait_reserved(&cluster, "default/by-hand default/db-0 default/db-1")?;
    cluster.sh("kubectl delete statefulset db")?;
    wait_reserved(&cluster, "default/by-hand")
}

fn guards_fixed_address(cluster: &Cluster, client: &Pod) -> Result<()> {
    let mut pod = sleeper("fixed", &cluster.nodes[1]);
    pod["metadata"]["annotations"] = json!({"weave.works/ip-address": FIXED_ADDRESS});
    cluster.sh("kubectl annotate namespace default weave.works/address-ranges=10.32.6.0/24")?;
    cluster.apply_all(&[pod])?;
    wait_for_event(cluster, "FailedCreatePodSandBox", "address-ranges")?;
    cluster.sh(
        "kubectl annotate --overwrite namespace default weave.works/address-ranges=10.32.6.0/24,10.32.5.0/24",
    )?;
    let fixed = cluster.pod("fixed")?;
    ensure!(
        fixed.address.to_string() == FIXED_ADDRESS,
        "the pod has {}",
        fixed.address
    );
    wait_reach(client, &fixed)
}

/// A pod that no scheduler takes is in no node's watch, like one that a late watch has yet to show
fn gives_address_ahead_of_watch(cluster: &Cluster) -> Result<()> {
    let node = &cluster.nodes[0];
    let mut pod = sleeper("unseen", node);
    pod["metadata"]["annotations"] = json!({"weave.works/ip-address": UNSEEN_ADDRESS});
    pod["spec"]["schedulerName"] = json!("none");
    cluster.apply_all(&[pod])?;
    node.sh("ip netns add added")?;
    let arguments = "CNI_ARGS='K8S_POD_NAMESPACE=default;K8S_POD_NAME=unseen'";
    // On a busy machine, the answer of the API server can come too late for one start.
    wait_output(UNSEEN_ADDRESS, || {
        node.sh(&format!(
            "export {arguments} CNI_COMMAND=ADD; {CALL} >/dev/null
            ip -n added -4 -brief address show eth0 | grep -oE '[0-9.]+/' | tr -d /
            export CNI_COMMAND=DEL; {CALL}"
        ))
    })?;
    cluster.sh("kubectl delete pod unseen").map(drop)
}

fn keeps_address(cluster: &Cluster, client: &Pod) -> Result<()> {
    cluster.apply_all(&[only("web", "db")])?;
    cluster.sh("kubectl cordon node1")?;
    cluster.apply(DATABASE)?;
    let before = cluster.pod("db-0")?;
    serves(&before, client)?;
    let moved = follows_drain(cluster, &before, ["node2", "node1"])?;
    serves(&moved, client)?;

    let [add_password, _rotate] = page::blocks(super::passwords::SCENARIO.name)?;
    cluster.sh(&add_password)?;
    wait_for_old_pods(cluster)?;
    let returned = follows_drain(cluster, &moved, ["node1", "node2"]).context("with a password")?;
    serves(&returned, client).context("with a password")
}

/// Without kube-proxy, weave-kube does not reach the API server, but kubelet does
fn keeps_addresses_through_boot(cluster: &Cluster) -> Result<()> {
    let node = &cluster.nodes[1];
    cluster.sh("kubectl scale statefulset db --replicas 2")?;
    let address_of = |pod: &str| {
        cluster.wait(&format!(
            "kubectl exec {pod} -- ip -4 route get 10.47.0.1 | grep src"
        ))
    };
    let addresses = || {
        ["db-0", "db-1", "fixed"]
            .into_iter()
            .map(address_of)
            .collect::<Result<Vec<_>>>()
    };
    let before = addresses()?;
    node.sh("touch /etc/proxy-waits")?;
    cluster.power_off(node)?;
    cluster.boot(std::slice::from_ref(node))?;
    wait_for_event(cluster, "FailedCreatePodSandBox", "is reserved as default/db-0")?;
    // A pod of another namespace has no reservation to wait for.
    let mut bystander = sleeper("bystander", node);
    bystander["metadata"]["namespace"] = json!("kube-public");
    cluster.apply_all(&[bystander])?;
    cluster.pod_in("kube-public", "bystander")?;

    node.sh("rm /etc/proxy-waits")?;
    let after = addresses()?;
    ensure!(before == after, "the pods had {before:?}, and have {after:?}");
    wait_for_status(node, "ok: ")
}

fn avoids_range(cluster: &Cluster, older: &Pod) -> Result<()> {
    let range = Ipv4Network::new(older.address, 23)?;
    cluster.sh(&format!(
        "kubectl annotate namespace kube-public weave.works/address-ranges={}/23",
        range.network()
    ))?;
    wait_for_event(cluster, "WeaveAddressRangeUsed", "of the Namespace kube-public")?;
    cluster.sh("kubectl uncordon node1")?;
    for pod in two_pods(cluster, ["job1", "job2"])? {
        ensure!(!range.contains(pod.address), "a new pod has {}", pod.address);
    }
    Ok(())
}

/// Drains the database from one node; returns its successor on the other one, which has its MAC address
fn follows_drain(cluster: &Cluster, before: &Pod, [from, to]: [&str; 2]) -> Result<Pod> {
    let mac = before.namespace.mac("eth0")?;
    cluster.sh(&format!(
        "kubectl uncordon {to}; kubectl drain {from} --pod-selector app=db"
    ))?;
    cluster.wait(&format!(
        "kubectl get pod db-0 --output wide | grep 'Running.*{to}'"
    ))?;
    let link = cluster.wait("kubectl exec db-0 -- readlink /proc/self/ns/net")?;
    let after = Pod {
        address: before.address,
        namespace: cluster
            .control
            .namespace()
            .adopt_printed(&format!("db-{to}"), &link)?,
    };
    ensure!(after.namespace.mac("eth0")? == mac, "the pod has lost {mac}");
    Ok(after)
}

fn serves(server: &Pod, client: &Pod) -> Result<()> {
    sees(
        &client.namespace,
        &format!("{}:80", server.address),
        &server.namespace,
        &client.address.to_string(),
    )
}

/// Waits until each node lists exactly these reservations
fn wait_reserved(cluster: &Cluster, names: &str) -> Result<()> {
    for node in &cluster.nodes {
        wait_output(names, || {
            node.sh("weavectl ipam reservations | grep -o '^default/[^ ]*' | sort | xargs")
        })?;
    }
    Ok(())
}

fn egress(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start(lab, 2, 0, Proxy::Iptables)?;
    install(&cluster)?;
    kubectl(
        &cluster,
        "set env daemonset/weave-net WEAVE_ACCEPT_ROUTES=0.0.0.0/0",
    )?;
    cluster.wait_for_network()?;
    wait_for_old_pods(&cluster)?;
    let [billing, other] = two_pods(&cluster, ["billing", "other"])?;
    cluster.apply_all(&[web_service(&cluster, "other", 80)])?;
    let outside = format!("{}:80", cluster.outside.address()?);
    let leaves_as =
        |pod: &Pod, source: &str| sees(&pod.namespace, &outside, cluster.outside.namespace(), source);

    cluster.sh(r#"kubectl annotate node node1 'weave.works/routes=[{"prefix": "0.0.0.0/0"}]'"#)?;
    wait_for_event(&cluster, "WeaveRouteRefused", "selector")?;
    for (priority, node) in (1..).zip(&cluster.nodes) {
        let selector = json!({"app": "billing", "io.kubernetes.pod.namespace": "default"});
        let routes = json!([
            {"prefix": "0.0.0.0/0", "source": EGRESS_ADDRESS, "selector": selector, "priority": priority},
        ]);
        cluster.sh(&format!(
            "kubectl annotate --overwrite node {node} 'weave.works/routes={routes}'"
        ))?;
    }
    let service = format!("{}:80", cluster.profile.service(80));
    for router in cluster.nodes.iter().rev() {
        wait_output(EGRESS_ADDRESS, || {
            router.sh(&format!("ip -brief address | grep -oF {EGRESS_ADDRESS}"))
        })?;
        leaves_as(&billing, EGRESS_ADDRESS)?;
        leaves_as(&other, &cluster.nodes[1].address()?.to_string())?;
        serves(&other, &billing)?;
        sees(
            &billing.namespace,
            &service,
            &other.namespace,
            &billing.address.to_string(),
        )?;
        cluster.sh(&format!("kubectl annotate node {router} weave.works/routes-"))?;
    }
    leaves_as(&billing, &cluster.nodes[0].address()?.to_string())?;

    // The variable of the chart's value needs no other, and its route outlasts the last router.
    let routes = json!([{
        "prefix": "0.0.0.0/0", "source": EGRESS_ADDRESS, "selector": {"app": "billing"},
        "nodeSelector": {"role": "router"},
    }]);
    cluster.sh("kubectl label node node2 role=router")?;
    kubectl(
        &cluster,
        &format!("set env daemonset/weave-net WEAVE_ACCEPT_ROUTES- 'KUBE_ROUTES={routes}'"),
    )?;
    cluster.wait_for_network()?;
    wait_for_old_pods(&cluster)?;
    leaves_as(&billing, EGRESS_ADDRESS)?;
    cluster.sh("kubectl label node node2 role-")?;
    wait_output("nodeSelector", || {
        cluster.nodes[0].sh("weavectl status | grep -om1 nodeSelector")
    })?;
    let leaked = try_source(&billing.namespace, &outside, cluster.outside.namespace());
    ensure!(leaked.is_err(), "without a router, the pod leaves as {leaked:?}");
    Ok(())
}
