//! The record of a cluster while tools delete, replace and restore its objects, and the rights of the pods.

use anyhow::Result;
use lab::cluster::{Cluster, Profile, Proxy, sleeper};
use lab::requirement::Kernel;
use lab::topology::Lab;

use super::{
    LIMIT, install, ipv6_of, kubectl, page, two_pods, wait_for_event, wait_for_old_pods, wait_for_status,
    wait_reach, wait_reach_address, wait_until_recorded,
};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-record",
    "a new Node joins after the ConfigMap and the record were deleted; outdated ones are mended; the role is narrow",
    act,
)
.on(Kernel::Own)
.within(LIMIT.saturating_mul(2));

/// Neither is what a new node would guess
const RANGE: &str = "10.244.64.0/18";
const PREFIX: &str = "fd00:77:0:9::/96";

fn act(lab: &mut Lab) -> Result<()> {
    let [show_record] = page::blocks(SCENARIO.name)?;
    let cluster = Cluster::start_as(Profile::DualStack, lab, 2, 1, Proxy::Iptables)?;
    // These values come from a cluster that moves.
    cluster.sh(&format!(
        "helm template $PACKAGING/chart --namespace kube-system --set range={RANGE},ipv6Prefix={PREFIX} \
         --set 'move.from=10.1.0.0/16\\,fd00:1::/56' | kubectl apply --filename -"
    ))?;
    wait_for_event(&cluster, "WeaveProblem", "or remove MOVE_FROM")?;
    install(&cluster)?;
    wait_for_old_pods(&cluster)?;
    let [old_pod, _other] = two_pods(&cluster, ["a", "b"])?;
    print!(
        "{}",
        cluster.wait(&format!("{} | grep '\"is_founded\":true'", show_record.trim()))?
    );
    cluster.sh(&format!(
        "POD={}\n{}",
        Cluster::pod_of(&cluster.nodes[0]),
        include_str!("role.sh")
    ))?;

    kubectl(&cluster, "delete configmaps weave-net weave-net-record")?;
    cluster.boot(&cluster.nodes[2..])?;
    wait_for_event(
        &cluster,
        "WeaveCannotReadCluster",
        "weave-net is missing; apply the manifest",
    )?;
    install(&cluster)?;
    cluster.apply_all(&[sleeper("new", &cluster.nodes[2])])?;
    wait_reach(&old_pod, &cluster.pod("new")?)?;
    wait_reach_address(&old_pod, ipv6_of(&cluster, "new")?.into())?;
    wait_until_mended(&cluster)?;

    cluster.sh("kubectl replace --filename $PACKAGING/weave-net.yaml")?;
    wait_until_mended(&cluster)?;
    // A backup from before a change of both ranges.
    cluster.wait(&format!(
        "kubectl --namespace kube-system get configmaps weave-net weave-net-record --output json |
         sed 's,{RANGE},10.9.0.0/16,; s,{PREFIX},fd00:9::/96,' | kubectl replace --validate=false --filename -"
    ))?;
    wait_until_mended(&cluster)?;
    cluster
        .nodes
        .iter()
        .try_for_each(|node| wait_for_status(node, "ok: "))
}

fn wait_until_mended(cluster: &Cluster) -> Result<()> {
    wait_until_recorded(cluster, RANGE)?;
    wait_until_recorded(cluster, PREFIX)?;
    let entries =
        "kubectl --namespace kube-system get configmap weave-net --output yaml | grep -c ': node. '";
    cluster.wait(&format!("[ $({entries}) = 3 ]")).map(drop)
}
