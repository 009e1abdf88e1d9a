//! Nodes that never run weaved, one that gets another address, and one that gets a range of IPv6.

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
    "the first allocation waits only for Nodes that get the pod and exist, and a node follows its new address",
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
    let restarts = kubectl(&cluster, "get pods --output jsonpath={..restartCount}")?;
    ensure!(
        restarts.split_whitespace().all(|count| count == "0"),
        "pods have restarted: {restarts}"
    );

    let dual_stack = json!({"spec": {"podCIDRs": ["10.32.0.0/24", "fd00::/64"], "podCIDR": "10.32.0.0/24"}});
    cluster.sh(&format!("kubectl patch node node1 --patch '{dual_stack}'"))?;
    wait_for_event(&cluster, "WeaveOnlyIPv4", "only IPv4 addresses")
}
