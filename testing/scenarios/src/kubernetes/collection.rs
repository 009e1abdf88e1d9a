//! Garbage collection on a node of a cluster. containerd does not call it, so libcni does, as in CRI-O.

use anyhow::{Result, ensure};
use lab::cluster::{Cluster, PluginCalls, Proxy, sleeper};
use lab::judge::ping::Ping;
use lab::requirement::Kernel;
use lab::topology::Lab;

use super::{LIMIT, install};
use crate::cni::{callers, host_ends};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-gc",
    "GC passes the whole list of a node's plugins, removes a forgotten interface, and spares the pods",
    act,
)
.on(Kernel::AnyInAll)
.within(LIMIT);

/// Prints the ids under which containerd has attached its pods
const SANDBOXES: &str =
    "ctr --namespace k8s.io containers list --quiet 'labels.\"io.cri-containerd.kind\"==sandbox'";

fn act(lab: &mut Lab) -> Result<()> {
    let caller = callers::tree()?.join("usr/bin/cni-caller");
    let caller = caller.display();
    let cluster = Cluster::start(lab, 1, 0, Proxy::Iptables)?;
    let node = &cluster.nodes[0];
    install(&cluster)?;
    cluster.apply_all(&[sleeper("a", node), sleeper("b", node)])?;
    let client = cluster.pod("a")?;
    let server = cluster.pod("b")?;
    let of_pods = host_ends(node)?;

    node.sh(&format!(
        "ip netns add forgotten; {caller} add forgotten; rm /var/lib/cni/results/*forgotten*"
    ))?;
    ensure!(host_ends(node)? != of_pods, "ADD has created no device");
    let calls = PluginCalls::record(node)?;
    node.sh(&format!("{caller} gc $({SANDBOXES})"))?;

    ensure!(calls.include("GC")?, "GC has not reached the last plugin");
    let left = host_ends(node)?;
    ensure!(
        left == of_pods,
        "the pods have {of_pods:?}, and GC has left {left:?}"
    );
    Ping::to(server.address)
        .run(&client.namespace)?
        .all_answered()
        .map(drop)
}
