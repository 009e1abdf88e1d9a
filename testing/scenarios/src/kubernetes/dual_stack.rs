//! The unedited manifest on a dual-stack cluster, and a running installation that gets IPv6 on request.

use anyhow::{Context, Result, ensure};
use lab::cluster::{Cluster, Profile, Proxy, sleeper};
use lab::ipv6::IpVersion;
use lab::requirement::Kernel;
use lab::topology::Lab;

use super::paths::Paths;
use super::{LIMIT, install, kubectl, two_pods, wait_for_old_pods, wait_for_status};
use crate::scenario::Scenario;

pub(crate) const PATHS: Scenario = Scenario::new(
    "kubernetes-dual-stack",
    "on a dual-stack cluster, all paths and policies work over both versions; IPVS only on Open vSwitch",
    paths,
)
.on(Kernel::Any)
.within(LIMIT.saturating_mul(2));

pub(crate) const ON_REQUEST: Scenario = Scenario::new(
    "kubernetes-ipv6-on-request",
    "a running installation keeps IPv4 until it is asked, and then names the pods that are older than the \
     prefix",
    on_request,
)
.on(Kernel::Plain)
.within(LIMIT);

fn paths(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start_as(Profile::DualStack, lab, 2, 0, Proxy::Iptables)?;
    install(&cluster)?;
    let paths = Paths::create(&cluster, [&cluster.nodes[0], &cluster.nodes[1]])?;
    // A kernel without Open vSwitch may lack IPVS too.
    let ipvs = lab::backend::is_openvswitch().then_some(Proxy::Ipvs);
    for mode in [Proxy::Iptables, Proxy::Nftables].into_iter().chain(ipvs) {
        cluster
            .nodes
            .iter()
            .try_for_each(|node| cluster.change_proxy(node, mode))?;
        paths
            .check()
            .and_then(|()| paths.check_policies())
            .with_context(|| format!("with {mode:?}"))?;
    }
    cluster
        .nodes
        .iter()
        .try_for_each(|node| wait_for_status(node, "ok: "))
}

fn on_request(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start_as(Profile::DualStack, lab, 2, 0, Proxy::Iptables)?;
    let set = |variable: &str| {
        kubectl(&cluster, &format!("set env daemonset weave-net {variable}"))?;
        cluster.wait_for_network()?;
        wait_for_old_pods(&cluster)
    };
    cluster.sh(
        "helm template $PACKAGING/chart --namespace kube-system --set ipv6Prefix=none | kubectl apply \
         --filename -",
    )?;
    cluster.wait_for_network()?;
    set("WEAVE_IPV6_PREFIX-")?;
    super::wait_for_event(&cluster, "WeaveOnlyIPv4", "WEAVE_IPV6_PREFIX=auto")?;
    let [old, _other] = two_pods(&cluster, ["old", "other"])?;
    let addresses = super::published_addresses(&cluster, "old")?;
    ensure!(
        addresses == old.address.to_string(),
        "without a request for IPv6, a pod has {addresses}"
    );

    set("WEAVE_IPV6_PREFIX=auto")?;
    wait_for_status(&cluster.nodes[0], "when you recreate them: default/old")?;
    cluster.sh("kubectl delete pod old --now")?;
    cluster.apply_all(&[sleeper("new", &cluster.nodes[0])])?;
    let new = cluster.pod("new")?.address;
    let addresses = super::published_addresses(&cluster, "new")?;
    ensure!(
        addresses == format!("{new} {}", IpVersion::V6.of(new)),
        "a new pod has {addresses}"
    );
    wait_for_status(&cluster.nodes[0], "ok: ")
}
