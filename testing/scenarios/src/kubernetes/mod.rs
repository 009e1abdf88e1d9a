//! Kubernetes: the manifest on real clusters.

mod clashes;
pub(crate) mod collection;
pub(crate) mod first_steps;
pub(crate) mod helm;
pub(crate) mod kills;
pub(crate) mod moved;
pub(crate) mod nodes;
mod page;
mod paths;
pub(crate) mod replies;
pub(crate) mod stock_kernel;

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Result;
use lab::cluster::{Cluster, Pod};
use lab::judge::ping::{Ping, Pings};

/// Time limit of a scenario with a cluster
pub(crate) const LIMIT: Duration = Duration::from_secs(900);

const INSTALL: &str = "kubectl apply --filename $PACKAGING/weave-net.yaml";

/// Applies the manifest, and waits for its pods
pub(crate) fn install(cluster: &Cluster) -> Result<()> {
    cluster.sh(INSTALL)?;
    cluster.wait_for_network()
}

/// Replaces the pods of the DaemonSet, while one pod pings another every 10 ms
fn update_under_pings(cluster: &Cluster, from: &Pod, to: Ipv4Addr) -> Result<Pings> {
    let pinging = Ping::to(to)
        .every(Duration::from_millis(10))
        .start(&from.namespace)?;
    pinging.wait_answers(10, lab::cluster::PATIENCE)?;
    cluster.sh("kubectl --namespace kube-system rollout restart daemonset weave-net")?;
    cluster.wait_for_network()?;
    wait_for_old_pods(cluster)?;
    pinging.finish()
}

fn wait_for_old_pods(cluster: &Cluster) -> Result<()> {
    let script = "pods=$(kubectl --namespace kube-system get pods --selector name=weave-net --no-headers)
                  echo \"$pods\"; ! echo \"$pods\" | grep -v ' 1/1 *Running '";
    cluster.wait(script).map(drop)
}
