//! The chart, with the other choices: a password, and kube-proxy with nftables.

use std::time::Duration;

use anyhow::{Result, ensure};
use lab::cluster::{Cluster, Proxy};
use lab::judge::ping::Ping;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::promised;

use super::paths::Paths;
use super::{LIMIT, update_under_pings};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-helm",
    "the chart with a password and kube-proxy's nftables: all paths work, and an update pauses them for less than 1 s",
    act,
).timed(Timed::InAll)
.on(Kernel::Plain)
.within(LIMIT);

const INSTALL: &str = "head -c 24 /dev/urandom | base64 >password
kubectl --namespace kube-system create secret generic weave-passwd --from-file weave-passwd=password
helm install weave-net $PACKAGING/chart --namespace kube-system --set env.WEAVE_MTU=1300";

fn act(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start(lab, 2, 0, Proxy::Nftables)?;
    let nodes = [&cluster.nodes[0], &cluster.nodes[1]];
    cluster.sh(INSTALL)?;
    cluster.wait_for_network()?;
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

    // The old pods go on when the new ones cannot run.
    cluster.sh("helm upgrade weave-net $PACKAGING/chart --namespace kube-system --set env.WEAVE_MTU=3")?;
    cluster.wait("kubectl --namespace kube-system get pods | grep -e CrashLoopBackOff -e Error")?;
    paths.check()
}
