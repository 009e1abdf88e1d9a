//! The life of the manifest on a cluster, as its page tells it. This is also the demonstration.

use anyhow::{Result, ensure};
use lab::cluster::{Cluster, Proxy};
use lab::judge::ping::Ping;
use lab::requirement::Kernel;
use lab::topology::Lab;

use super::paths::Paths;
use super::{INSTALL, LIMIT, install, update_under_pings, wait_for_old_pods};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-first-steps",
    "one kubectl apply gives a cluster its network; an update loses no packet, and the removal leaves nothing",
    act,
)
.on(Kernel::Plain)
.within(LIMIT);

const UNINSTALL: &str = "kubectl --namespace kube-system set env daemonset/weave-net UNINSTALL=true
kubectl --namespace kube-system rollout status daemonset weave-net";

fn act(lab: &mut Lab) -> Result<()> {
    println!("starting Kubernetes with two nodes");
    let cluster = Cluster::start(lab, 2, 0, Proxy::Iptables)?;
    let nodes = [&cluster.nodes[0], &cluster.nodes[1]];
    cluster.sh(
        "helm template weave-net $PACKAGING/chart --namespace kube-system | diff - $PACKAGING/weave-net.yaml",
    )?;
    println!("{INSTALL}");
    install(&cluster)?;
    cluster.sh("kubectl wait nodes --all --for condition=NetworkUnavailable=False --timeout 2m")?;
    let paths = Paths::create(&cluster, nodes)?;
    print!(
        "{}",
        cluster.sh("kubectl get nodes --output wide; kubectl get pods --all-namespaces --output wide")?
    );
    paths.check()?;

    let (a, c) = (cluster.pod("a")?, cluster.pod("c")?);
    let pinging = Ping::to(c.address).start(&a.namespace)?;
    for (line, expected) in [
        ("ps", "default/a"),
        ("why default/a default/c", "default/c"),
        ("ps --all-hosts", "default/c"),
        ("top --count 1", "default/a"),
        ("check", ""),
    ] {
        let printed = cluster.ctl(nodes[0], line)?;
        println!("weavectl {line}\n{printed}");
        ensure!(
            printed.contains(expected),
            "weavectl {line} does not name {expected}"
        );
    }
    pinging.finish()?;
    let exec = format!(
        "kubectl --namespace kube-system exec {} --container weave",
        Cluster::pod_of(nodes[0])
    );
    cluster.sh(&format!(
        "{exec} -- /home/weave/weave --local status | grep 'Status: ready'"
    ))?;
    nodes[0].sh("curl --noproxy '*' --silent --fail http://127.0.0.1:6784/status")?;

    let pings = update_under_pings(&cluster, &a, c.address)?.all_answered()?;
    println!("a rolling update has lost 0 of {} pings", pings.sent);

    cluster.sh("kubectl delete pods --all; kubectl --namespace kube-system delete pod coredns")?;
    cluster.sh(UNINSTALL)?;
    wait_for_old_pods(&cluster)?;
    cluster.sh("kubectl delete --filename $PACKAGING/weave-net.yaml")?;
    let conditions = cluster.sh("kubectl get nodes --output jsonpath={..conditions[*].type}")?;
    ensure!(
        !conditions.contains("NetworkUnavailable"),
        "a condition is left: {conditions}"
    );
    for node in nodes {
        let left = node.sh(
            "(ip -brief link; nft list ruleset; iptables-save; find /etc/cni /opt/cni; find /var/lib/weave -mindepth 1) \
             | grep -e weave -e vethwe -e loopback || true",
        )?;
        ensure!(left.is_empty(), "{node} still has {left}");
    }
    println!("the removal has left nothing");
    Ok(())
}
