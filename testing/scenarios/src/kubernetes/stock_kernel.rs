//! A node with the kernel that people have, and so with Open vSwitch.

use anyhow::{Result, ensure};
use lab::cluster::{Cluster, Proxy};
use lab::requirement::Kernel;
use lab::topology::Lab;

use super::clashes::Clashes;
use super::paths::Paths;
use super::{LIMIT, update_under_pings};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-stock-kernel",
    "a node with Open vSwitch in a virtual machine: paths and policies work in each mode of kube-proxy; updates lose nothing",
    act,
)
.on(Kernel::Plain)
.within(LIMIT.saturating_mul(4));

/// Applies the manifest with slow timers: a probe or a start of weaved takes an emulated processor many seconds
const INSTALL: &str = "helm template weave-net $PACKAGING/chart --namespace kube-system \
    --set env.WEAVE_HEARTBEAT_INTERVAL=3s --set env.WEAVE_RESTART_GRACE=60s --set env.HANDOVER_TIMEOUT=600 \
    | sed -E 's/(periodSeconds|timeoutSeconds): .*/\\1: 60/' | kubectl apply --filename -";

/// Keeps VXLAN out of conntrack
///
/// Beside the rules for IPVS, weaved leaves it tracked, and a full table may then evict the entries of the tunnel.
const UNTRACK_VXLAN: &str = "nft 'add table ip untracked
    add chain ip untracked in { type filter hook prerouting priority raw; udp dport 6784 notrack; }
    add chain ip untracked out { type filter hook output priority raw; udp dport 6784 notrack; }'";

fn act(lab: &mut Lab) -> Result<()> {
    let mut cluster = Cluster::start(lab, 1, 1, Proxy::Iptables)?;
    let (plain, guest) = (cluster.nodes[0].clone(), cluster.nodes[1].clone());
    cluster.boot_guest(&guest)?;
    cluster.on(&guest, "iptables --policy FORWARD DROP")?;
    cluster.sh(INSTALL)?;
    cluster.wait_for_network()?;
    let paths = Paths::create(&cluster, [&guest, &plain])?;
    let clashes = Clashes::create(&cluster, &paths)?;
    // The mode nftables leaves the same entries in conntrack as iptables.
    for mode in [Proxy::Iptables, Proxy::Ipvs] {
        println!("kube-proxy in the mode {mode:?}");
        cluster.change_proxy(&guest, mode)?;
        if mode == Proxy::Ipvs {
            cluster.on(&guest, UNTRACK_VXLAN)?;
        }
        paths.check()?;
        // The other node has a bridge, whose results are the standard.
        clashes.check_between_nodes()?;
        clashes.check_within_a_node()?;
        clashes.check_a_full_table()?;
        paths.with_policies(|| {
            clashes.check_between_nodes()?;
            clashes.check_a_full_table()
        })?;
    }
    let served = cluster.on(&guest, "cat /proc/net/ip_vs_stats")?;
    ensure!(
        served
            .lines()
            .nth(2)
            .and_then(|line| line.split_whitespace().next())
            != Some("0"),
        "IPVS is unused: {served}"
    );
    let flows = cluster.on(&guest, "ovs-dpctl dump-flows weave")?;
    let is_used = |part| {
        flows
            .lines()
            .any(|flow| flow.contains(part) && !flow.contains("packets:0,"))
    };
    ensure!(
        is_used("set(eth(dst=") && is_used("set(tunnel("),
        "the datapath has {flows}"
    );

    let flows = cluster.ctl(&guest, "flows dump")?;
    ensure!(flows.contains("(default/a)"), "no flow names its pod: {flows}");

    let far = cluster.sh("kubectl get pod a --output jsonpath={.status.podIP}")?;
    let pings = update_under_pings(&cluster, &cluster.pod("c")?, far.parse()?)?.all_answered()?;
    println!("a rolling update has lost 0 of {} pings", pings.sent);
    paths.check()
}
