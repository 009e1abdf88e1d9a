//! Memory of weave-kube in a real cluster, most of whose Nodes exist only as objects.

use anyhow::Result;
use lab::cluster::{Cluster, Proxy};
use lab::topology::Lab;
use serde_json::json;

const NODES: usize = 1000;

/// Number of images in the status of a Node, the most that a kubelet reports
const IMAGES: usize = 50;

/// Returns the peak resident memory, in MB
pub(super) fn measure(lab: &mut Lab) -> Result<f64> {
    let cluster = Cluster::start(lab, 1, 0, Proxy::Iptables)?;
    let restart = |script| cluster.sh(script).and_then(|_printed| cluster.wait_for_network());
    restart("kubectl apply --filename $PACKAGING/weave-net.yaml")?;
    let image = |n| json!({"names": [format!("example.org/{n}@sha256:{n:064}"), format!("example.org/{n}:1")], "sizeBytes": n});
    let images: Vec<_> = (0..IMAGES).map(image).collect();
    let node = |n: usize| {
        let addresses =
            json!([{"type": "InternalIP", "address": format!("10.96.{}.{}", 100 + n / 256, n % 256)}]);
        let status = json!({"images": images, "addresses": addresses});
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": format!("paper-{n}")}, "status": status})
    };
    let list = json!({"apiVersion": "v1", "kind": "List", "items": (1..NODES).map(node).collect::<Vec<_>>()});
    std::fs::write(cluster.control.files().join("nodes.json"), list.to_string())?;
    cluster.sh("kubectl create --filename nodes.json")?;
    let peak = || {
        let status = "/proc/$(pgrep --oldest --exact weave-kube)/status";
        let kilobytes = cluster.nodes[0].sh(&format!("awk '/^VmHWM/ {{ print $2 }}' {status}"))?;
        anyhow::Ok(kilobytes.trim().parse::<f64>()? * 1024.0 / 1e6)
    };
    // One agent has seen them come, and the next one lists them.
    let watching = peak()?;
    restart("kubectl --namespace kube-system delete pods --selector name=weave-net")?;
    Ok(watching.max(peak()?))
}
