//! The chart with a password, installed as its page tells it, and kube-proxy with nftables.

use std::time::Duration;

use anyhow::{Result, ensure};
use lab::cluster::{Cluster, Proxy};
use lab::judge::ping::Ping;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::{only_promises, promised};

use super::paths::Paths;
use super::{LIMIT, ensure_update_has_stopped, page, update_under_pings, wait_for_event, wait_for_old_pods};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    NAME,
    "the chart with a password and kube-proxy's nftables: all paths work, and an update pauses them for less than 1 s",
    act,
).timed(Timed::InAll)
.on(Kernel::Plain)
.within(LIMIT);

const NAME: &str = "kubernetes-helm";

/// Succeeds if a Secret that the user names is required
const NAMED_SECRET_IS_REQUIRED: &str =
    "helm template weave-net chart --set password.secret=other | grep 'other.*optional: false'";

fn act(lab: &mut Lab) -> Result<()> {
    let [create_password, install, set_mtu] = page::blocks(NAME)?;
    let cluster = Cluster::start(lab, 2, 0, Proxy::Nftables)?;
    let nodes = [&cluster.nodes[0], &cluster.nodes[1]];
    page::copy_packaging(&cluster)?;
    cluster.sh(NAMED_SECRET_IS_REQUIRED)?;
    cluster.sh(include_str!("chart_values.sh"))?;
    cluster.sh(&create_password)?;
    cluster.sh(&install)?;
    cluster.sh(&set_mtu)?;
    wait_for_old_pods(&cluster)?;
    let paths = Paths::create(&cluster, nodes)?;
    paths.check()?;
    let (a, c) = (cluster.pod("a")?, cluster.pod("c")?);
    let mtu = &a.namespace.ip_json(&["link", "show", "eth0"])?[0]["mtu"];
    ensure!(mtu == 1300, "the pod has the MTU {mtu}");

    // The payload of a ping counts upwards, in letters as well.
    let capture = nodes[0].namespace().start(&[
        "tcpdump",
        "-Ali",
        &nodes[0].legs()[0].device,
        "--immediate-mode",
        "udp",
    ])?;
    let pinging = Ping::to(c.address).payload(200).start(&a.namespace)?;
    lab::wait::wait_until("tcpdump has the pings", lab::cluster::PATIENCE, || {
        Ok(capture.printed().matches("UDP, length").count() > 40)
    })?;
    pinging.finish()?;
    ensure!(
        !capture.printed().contains("ABCDEFGH"),
        "the underlay shows the pings"
    );
    drop(capture);

    let pings = update_under_pings(&cluster, &a, c.address)?;
    println!(
        "an update has lost {} of {} pings, longest gap {:?}",
        pings.lost(),
        pings.sent,
        pings.longest_silence
    );
    ensure!(
        pings.longest_silence < promised(Duration::from_secs(1)),
        "the gap is too long"
    );
    if only_promises() {
        return Ok(());
    }

    // The old pods go on when the new ones cannot run.
    let upgrade = "helm upgrade weave-net chart --namespace kube-system --reuse-values";
    cluster.sh(&format!("{upgrade} --set env.WEAVE_MTU=3"))?;
    wait_for_event(
        &cluster,
        "WeaveUpdateStopped",
        "weaved has ended with exit status: 2",
    )?;
    ensure_update_has_stopped(&cluster)?;
    cluster.sh(&format!(
        "{upgrade} --set env.WEAVE_MTU=1300,resources.requests.memory=64Mi,resources.limits.memory=64Mi"
    ))?;
    wait_for_event(&cluster, "WeaveNotStarted", "may use 64Mi")?;
    paths.check()
}
