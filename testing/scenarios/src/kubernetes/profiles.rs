//! The unedited manifest on clusters whose ranges are not weaved's. The main job has kubeadm's defaults.

use anyhow::{Result, ensure};
use ipnetwork::Ipv4Network;
use lab::cluster::{Cluster, Profile, Proxy};
use lab::requirement::Kernel;
use lab::topology::Lab;

use super::paths::Paths;
use super::{LIMIT, install, kubectl, page, wait_for_event, wait_for_status};
use crate::scenario::Scenario;

pub(crate) const POD_RANGE: Scenario = Scenario::new(
    "kubernetes-pod-range",
    "with kubeadm's --pod-network-cidr, the manifest takes that range, and all paths and policies work",
    pod_range,
)
.on(Kernel::Own)
.within(LIMIT);

pub(crate) const K3S: Scenario = Scenario::new(
    "kubernetes-k3s",
    "with the ranges and plugins of k3s, a range that covers the Services is refused, and the manifest's own works",
    k3s,
)
.on(Kernel::Own)
.within(LIMIT);

fn pod_range(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start_as(Profile::PodRange, lab, 2, 0, Proxy::Iptables)?;
    install(&cluster)?;
    all_works(&cluster)
}

fn k3s(lab: &mut Lab) -> Result<()> {
    let [apply] = page::blocks(K3S.name)?;
    let cluster = Cluster::start_as(Profile::K3s, lab, 2, 0, Proxy::Iptables)?;
    page::copy_packaging(&cluster)?;
    cluster.sh(
        "helm template chart --namespace kube-system --set range=10.32.0.0/12 | kubectl apply --filename -",
    )?;
    wait_for_event(&cluster, "WeaveNotStarted", "10.32.0.0/12 .* 10.43.0.0/16")?;
    let pods = kubectl(&cluster, "get pods --no-headers")?;
    ensure!(!pods.contains("1/1"), "a pod is ready with that range:\n{pods}");
    cluster.sh(&apply)?;
    wait_for_event(&cluster, "WeaveRangeGuessed", "10.42.0.0/16 .* only 10.42.0.0/23")?;
    all_works(&cluster)
}

fn all_works(cluster: &Cluster) -> Result<()> {
    let paths = Paths::create(cluster, [&cluster.nodes[0], &cluster.nodes[1]])?;
    let range: Ipv4Network = cluster.profile.pod_range().parse()?;
    for pod in paths.pods() {
        ensure!(
            range.contains(pod.address),
            "a pod has {}, outside {range}",
            pod.address
        );
    }
    paths.check()?;
    paths.check_policies()?;
    cluster
        .nodes
        .iter()
        .try_for_each(|node| wait_for_status(node, "ok: "))
}
