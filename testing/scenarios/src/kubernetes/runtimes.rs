//! Runtimes whose pods take another way than the agent's trial: other files, Multus, or namespaces elsewhere.

use anyhow::Result;
use lab::cluster::{Cluster, PATIENCE, Proxy};
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{Look, wait_for, wait_until};
use serde_json::{Value, json};

use super::{LIMIT, install, kubectl, two_pods, wait_for_old_pods, wait_for_status, wait_reach};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-runtimes",
    "pods of containerd 1 and 2 start after damage to the plugins, behind Multus, and with namespaces outside /run/netns",
    act,
)
.on(Kernel::Plain)
.within(LIMIT);

const MULTUS_LIST: &str = "/etc/cni/net.d/00-multus.conflist";

/// Has containerd mount the namespaces of new pods in its own directory
const MOVE_NAMESPACES: &str = "echo 'netns_mounts_under_state_dir = true' >>/run/containerd.toml
    pid=$(cat /run/containerd.pid); kill $pid; while kill -0 $pid; do sleep 0.2; done";

fn act(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start(lab, 2, 0, Proxy::Iptables)?;
    install(&cluster)?;
    mends_files(&cluster)?;
    behind_multus(&cluster)?;
    with_other_mounts(&cluster)?;
    cluster
        .nodes
        .iter()
        .try_for_each(|node| wait_for_status(node, "ok: "))
}

fn mends_files(cluster: &Cluster) -> Result<()> {
    let [node, other] = [&cluster.nodes[0], &cluster.nodes[1]];
    // The report takes half a minute, in which the other node is damaged.
    other.sh(
        "sed -i s,/etc/cni/net.d,/etc/cni/other, /run/containerd.toml; kill $(cat /run/containerd.pid)",
    )?;
    for damage in [
        "chmod -x weave-cni loopback",
        "cp portmap weave-cni",
        "rm loopback weave-ipam",
        // Right after its repair, this leaves the same files as before that.
        "rm loopback weave-ipam",
        "cd ..; mv bin old; mkdir bin; cp old/bandwidth bin",
    ] {
        node.sh(&format!("cd /opt/cni/bin; {damage}"))?;
        let check = "for name in weave-cni weave-ipam loopback; do
                         /opt/cni/bin/$name --version | grep ^weave-cni || exit
                     done";
        wait_for(damage, PATIENCE, || node.sh(check).map(Look::Done))?;
    }
    wait_for_status(node, "the CNI plugin \"portmap\", which this node lacks")?;
    node.sh("cp /opt/cni/old/portmap /opt/cni/bin")?;
    wait_for_status(other, "has not found the CNI configuration")?;
    other.sh(
        "sed -i s,/etc/cni/other,/etc/cni/net.d, /run/containerd.toml; kill $(cat /run/containerd.pid)",
    )?;
    two_pods(cluster, ["first", "second"]).map(drop)
}

fn behind_multus(cluster: &Cluster) -> Result<()> {
    let mut ours = Value::Null;
    for node in &cluster.nodes {
        ours = serde_json::from_str(&node.sh("cat /etc/cni/net.d/10-weave.conflist")?)?;
        install_multus(node, &ours)?;
    }
    two_pods(cluster, ["a", "b"])?;

    // Release 0.4.0 has offered all versions on each node.
    ours["cniVersions"] = json!(["0.3.1", "0.4.0", "1.0.0", "1.1.0"]);
    install_multus(&cluster.nodes[0], &ours)?;
    two_pods(cluster, ["c", "d"]).map(drop)
}

fn install_multus(node: &Host, default_network: &Value) -> Result<()> {
    let script = node.files().join("multus");
    std::fs::write(&script, include_str!("multus.sh"))?;
    node.sh(&format!("install '{}' /opt/cni/bin/", script.display()))?;
    let plugin = json!({"type": "multus", "delegates": [default_network]});
    let list = json!({"cniVersion": default_network["cniVersion"], "name": "multus-cni-network", "plugins": [plugin]});
    node.sh(&format!(
        "echo '{list}' >{MULTUS_LIST}.new; mv {MULTUS_LIST}.new {MULTUS_LIST}"
    ))
    .map(drop)
}

fn with_other_mounts(cluster: &Cluster) -> Result<()> {
    for node in &cluster.nodes {
        node.sh(MOVE_NAMESPACES)?;
    }
    let [client, server] = two_pods(cluster, ["e", "f"])?;
    wait_second_mounts(cluster, 1)?;

    // The weaved of another pod still enters the namespace.
    kubectl(cluster, "rollout restart daemonset weave-net")?;
    cluster.wait_for_network()?;
    wait_for_old_pods(cluster)?;
    client.namespace.ip(&["link", "delete", "eth0"])?;
    wait_reach(&client, &server)?;

    cluster.sh("kubectl delete pod e f")?;
    wait_second_mounts(cluster, 0)
}

fn wait_second_mounts(cluster: &Cluster, count: usize) -> Result<()> {
    for node in &cluster.nodes {
        let has_them = || Ok(node.sh("ls /run/netns")?.matches(link::HOST_END_PREFIX).count() == count);
        wait_until(
            &format!("{node} has {count} mounts of the plugin"),
            PATIENCE,
            has_them,
        )?;
    }
    Ok(())
}
