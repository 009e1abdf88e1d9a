//! Nodes that never run weaved, those that get other addresses, and one that gets a range of IPv6.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use lab::cluster::{Cluster, Proxy};
use lab::requirement::Kernel;
use lab::topology::Lab;
use serde_json::{Value, json};

use super::{INSTALL, LIMIT, kubectl, two_pods, wait_for_event, wait_for_status, wait_reach};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-changing-nodes",
    "the first allocation waits only for Nodes that get the pod and exist, and nodes follow their new addresses",
    act,
)
.on(Kernel::Own)
.within(LIMIT);

fn paper_node(name: &str, labels: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}})
}

fn act(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start(lab, 1, 1, Proxy::Iptables)?;
    cluster.apply_all(&[
        paper_node("dead", &json!({"kubernetes.io/os": "linux"})),
        paper_node(
            "virtual",
            &json!({"kubernetes.io/os": "linux", "type": "virtual-kubelet"}),
        ),
        paper_node("unselected", &json!({})),
    ])?;
    cluster.sh(INSTALL)?;
    wait_for_event(
        &cluster,
        "WeaveProblem",
        "allocates no addresses.*delete their Nodes",
    )?;
    // A Node whose kubelet reports no address, as before a cloud's controller has run
    cluster.wait(
        r#"ready='{"type": "Ready", "status": "True", "lastHeartbeatTime": "'$(date --utc +%FT%TZ)'"}'
           kubectl patch node dead --subresource status --patch "{\"status\": {\"conditions\": [$ready]}}"
           kubectl get events --field-selector reason=WeaveNodesUnreachable | grep 'no InternalIP .* dead'"#,
    )?;
    cluster.sh("kubectl delete node dead")?;
    wait_for_status(&cluster.nodes[0], "ok: ")?;
    cluster.boot(&cluster.nodes[1..])?;
    let [client, server] = two_pods(&cluster, ["a", "b"])?;

    let node = &cluster.nodes[1];
    let old = node.address()?;
    let new = Ipv4Addr::from_bits(old.to_bits() + 100);
    let leg = &node.legs()[0].device;
    let router = cluster.control.address_for(node)?;
    node.sh(&format!(
        "ip address delete {old}/24 dev {leg}; ip address add {new}/24 dev {leg}; ip route replace default via {router}
         echo {new} >/run/node-address; kill $(cat /run/kubelet.pid)"
    ))?;
    wait_reach(&client, &server)?;
    cluster
        .nodes
        .iter()
        .try_for_each(|node| wait_for_status(node, "ok: "))?;
    meets_by_external_addresses(&cluster, [cluster.nodes[0].address()?, new])?;
    wait_reach(&client, &server)?;
    let restarts = kubectl(&cluster, "get pods --output jsonpath={..restartCount}")?;
    ensure!(
        restarts.split_whitespace().all(|count| count == "0"),
        "pods have restarted: {restarts}"
    );

    let dual_stack = json!({"spec": {"podCIDRs": ["10.32.0.0/24", "fd00::/64"], "podCIDR": "10.32.0.0/24"}});
    cluster.sh(&format!("kubectl patch node node1 --patch '{dual_stack}'"))?;
    wait_for_event(&cluster, "WeaveOnlyIPv4", "only IPv4 addresses")
}

/// Gives each node an InternalIP that the other cannot reach, as the controllers of two clouds would
fn meets_by_external_addresses(cluster: &Cluster, external: [Ipv4Addr; 2]) -> Result<()> {
    for ((site, node), external) in (1..).zip(&cluster.nodes).zip(external) {
        let internal = Ipv4Addr::new(172, 31, site, 1);
        node.sh(&format!(
            "ip address add {internal}/32 dev lo; ip route add unreachable 172.31.0.0/16
             echo external >/run/cloud-provider; pid=$(cat /run/kubelet.pid)
             kill $pid; while kill -0 $pid; do sleep 0.2; done"
        ))?;
        let patch = json!({"status": {"addresses": [
            {"type": "InternalIP", "address": internal},
            {"type": "ExternalIP", "address": external},
        ]}});
        cluster.sh(&format!(
            "kubectl patch node {node} --subresource status --type merge --patch '{patch}'"
        ))?;
    }
    for node in &cluster.nodes {
        wait_for_event(cluster, "WeaveUsesExternalIP", &format!("the Node {node},"))?;
        wait_for_status(node, "ok: 1 other host: 1 direct")?;
    }
    Ok(())
}
