//! Garbage collection on a node of a cluster. containerd does not call it, so libcni does, as in CRI-O.

use anyhow::{Result, ensure};
use lab::cluster::{Cluster, PATIENCE, PluginCalls, Proxy, sleeper};
use lab::judge::ping::Ping;
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::wait_until;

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
    let cluster = Cluster::start(lab, 2, 0, Proxy::Iptables)?;
    // Only the list of a node with containerd 2 offers the version that has GC.
    let node = &cluster.nodes[1];
    // Runtimes call GC and STATUS only if all plugins are of 1.6 or later, which no frozen suite has.
    let plugins = callers::tree()?.join("usr/lib/cni");
    for node in &cluster.nodes {
        node.sh(&format!(
            "cd '{}'; cp portmap bandwidth /opt/cni/bin/",
            plugins.display()
        ))?;
    }
    install(&cluster)?;
    runtime_asks_for_status(node)?;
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

/// containerd 2 reads the list of plugins in its newest version, which has STATUS
fn runtime_asks_for_status(node: &Host) -> Result<()> {
    let calls = PluginCalls::record(node)?;
    wait_until("containerd's STATUS passes weave-cni", PATIENCE, || {
        calls.include("STATUS")
    })
    .map(drop)
}
