//! The rolling update from the image and the manifest of 0.3.0.

use anyhow::{Context as _, Result, ensure};
use lab::cluster::{Cluster, PATIENCE, Profile, Proxy};
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::Version;

use super::{
    LIMIT, install, page, recorded, start_pings, two_pods, wait_for_event, wait_for_old_pods,
    wait_for_status, wait_reach,
};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-upgrade",
    "an update from 0.3.0 keeps one network with its range, loses no packet, and can take a name of its own",
    act,
)
.on(Kernel::Any)
.within(LIMIT.saturating_mul(2));

/// Neither the default nor the cluster's range, so only the nodes know it after the update
const RANGE: &str = "10.64.0.0/16";

/// A collision, which must not stop the update
const SERVICES_IN_RANGE: &str = "
apiVersion: networking.k8s.io/v1
kind: ServiceCIDR
metadata: {name: more}
spec: {cidrs: [10.64.200.0/24]}
";

fn act(lab: &mut Lab) -> Result<()> {
    let [rename] = page::blocks(SCENARIO.name)?;
    let manifest = Version::Released(releases::V0_3_0).program("weave-net.yaml")?;
    let cluster = Cluster::start_as(Profile::PodRange, lab, 2, 0, Proxy::Iptables)?;
    cluster.add_image(
        "0.3.0",
        manifest.parent().context("the release has no directory")?,
    )?;
    cluster.sh(&format!(
        "sed s,10.32.0.0/12,{RANGE}, '{}' | kubectl apply --filename -",
        manifest.display()
    ))?;
    cluster.wait_for_network()?;
    let [client, server] = two_pods(&cluster, ["a", "b"])?;

    cluster.apply(SERVICES_IN_RANGE)?;

    let pinging = start_pings(&client, server.address)?;
    install(&cluster)?;
    wait_for_old_pods(&cluster)?;
    println!(
        "the update has lost 0 of {} pings",
        pinging.finish()?.all_answered()?.sent
    );
    let [_new_client, new_server] = two_pods(&cluster, ["c", "d"])?;
    wait_reach(&client, &new_server)?;
    wait_until("new nodes would get the range", PATIENCE, || {
        Ok(recorded(&cluster, "range")? == RANGE)
    })?;
    let name = recorded(&cluster, "network")?;
    ensure!(name == "weave", "the network has become {name}");
    wait_for_event(&cluster, "WeavePodRangeDiffers", "10.64.0.0/16.*10.244.0.0/16")?;

    wait_for_status(&cluster.nodes[0], "overlaps 10.64.200.0/24 of the Services")?;
    cluster.sh("kubectl delete servicecidr more")?;

    cluster.sh(&rename)?;
    wait_for_old_pods(&cluster)?;
    wait_reach(&client, &server)?;
    wait_until("new nodes would get the name", PATIENCE, || {
        Ok(recorded(&cluster, "network")? == "production")
    })?;
    cluster
        .nodes
        .iter()
        .try_for_each(|node| wait_for_status(node, "ok: "))
}
