//! Nodes that reboot, are replaced, or lose the API server.

use anyhow::{Result, ensure};
use api::IpamStatus;
use lab::cluster::{Cluster, PATIENCE, Proxy, sleeper};
use lab::judge::translated::sees;
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{Look, wait_for};

use super::{LIMIT, install};
use crate::scenario::Scenario;

pub(crate) const REPLACED: Scenario = Scenario::new(
    "kubernetes-replaced-nodes",
    "the addresses of deleted Nodes return once, also if most go at once, or a name comes back; a silent one keeps its own",
    replaced,
)
.on(Kernel::Plain)
.within(LIMIT);

pub(crate) const WITHOUT_API: Scenario = Scenario::new(
    "kubernetes-without-api-server",
    "traffic and CNI calls go on without the API server, also after a restart of the agent",
    without_api,
)
.on(Kernel::Plain)
.within(LIMIT);

/// Calls our plugin as the runtime would, which starts no pod without the API server
pub(super) const CALL: &str = r#"echo '{"cniVersion": "1.0.0", "name": "weave"}' \
    | CNI_CONTAINERID=added CNI_NETNS=/run/netns/added CNI_IFNAME=eth0 /opt/cni/bin/weave-cni"#;

fn replaced(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start(lab, 3, 1, Proxy::Iptables)?;
    let [node1, node2, node3, node4] = &cluster.nodes[..] else {
        unreachable!("there are four hosts")
    };
    install(&cluster)?;
    wait_for_owners(node3, &[("node1", true), ("node2", true), ("node3", true)])?;
    cluster.wait("[ $(kubectl --namespace kube-system get configmap weave-net --output json | grep -c ': \"node. ') = 3 ]")?;
    [node1, node2]
        .iter()
        .try_for_each(|node| cluster.power_off(node))?;
    wait_for_owners(node3, &[("node1", false), ("node2", false), ("node3", true)])?;

    cluster.sh("kubectl delete node node1")?;
    cluster.wait("kubectl get events --field-selector reason=AddressesReclaimed | grep node1")?;
    ensure!(
        node3.sh("weavectl status ipam")?.contains("node2"),
        "a Node that is only down has lost its addresses"
    );
    // Another machine takes the name.
    cluster.sh("kubectl delete node node2")?;
    node2.sh(&format!(
        "find {}/disk -mindepth 1 -delete",
        node2.files().display()
    ))?;
    cluster.boot(&[node2.clone(), node4.clone()])?;
    let expected = [("node2", true), ("node3", true), ("node4", true)];
    [node2, node3, node4]
        .iter()
        .try_for_each(|node| wait_for_owners(node, &expected))?;

    let events = "kubectl get events --field-selector reason=AddressesReclaimed --output jsonpath={..involvedObject.name}";
    let reclaimed = cluster.wait(&format!("names=$({events}); echo $names | grep node2"))?;
    ensure!(
        reclaimed.trim() == "node1 node2",
        "there are Events for {reclaimed}"
    );
    cluster.apply_all(&[sleeper("new", node4), sleeper("reused", node2)])?;
    let (new, reused) = (cluster.pod("new")?, cluster.pod("reused")?);
    sees(
        &new.namespace,
        &format!("{}:80", reused.address),
        &reused.namespace,
        &new.address.to_string(),
    )
}

/// Waits until these hosts, reachable or not, own the whole range
fn wait_for_owners(node: &Host, expected: &[(&str, bool)]) -> Result<()> {
    let look = || {
        let ipam: IpamStatus = serde_json::from_str(&node.sh("weavectl status ipam --format json")?)?;
        let owners = ipam
            .owners
            .iter()
            .map(|owner| (owner.peer.nickname.to_string(), owner.reachable));
        let mut owners: Vec<_> = owners.collect();
        owners.sort();
        let total: u32 = ipam.owners.iter().map(|owner| owner.addresses).sum();
        let is_right = owners
            .iter()
            .map(|(name, is_up)| (name.as_str(), *is_up))
            .eq(expected.iter().copied());
        ensure!(
            is_right && total == ipam.range.size(),
            "{owners:?} own {total} addresses"
        );
        Ok(Look::Done(()))
    };
    wait_for(&format!("{node} has the owners {expected:?}"), PATIENCE, look).map(drop)
}

fn without_api(lab: &mut Lab) -> Result<()> {
    let mut cluster = Cluster::start(lab, 2, 0, Proxy::Iptables)?;
    let (node1, node2) = (cluster.nodes[0].clone(), cluster.nodes[1].clone());
    install(&cluster)?;
    cluster.apply_all(&[sleeper("server", &node2)])?;
    let server = cluster.pod("server")?;
    cluster.kill_api_server()?;
    let call = |command: &str| {
        let line = format!("export CNI_COMMAND={command}; {CALL}");
        wait_for(&line, PATIENCE, || node1.sh(&line).map(Look::Done)).map(drop)
    };
    node1.sh("ip netns add added")?;
    for restart in [false, true] {
        if restart {
            node1.sh("kill -KILL $(pgrep --oldest --exact weave-kube)")?;
        }
        call("ADD")?;
        call("CHECK")?;
        node1.sh(&format!("ip netns exec added ping -c1 -w15 {}", server.address))?;
        call("DEL")?;
    }
    cluster.start_api_server()?;

    // A problem of weaved becomes an Event.
    node1.sh("weavectl attach 10.99.0.1/24 added")?;
    node2.sh("ip netns add twin; weavectl attach 10.99.0.1/24 twin")?;
    cluster.wait("kubectl get events --field-selector reason=WeaveProblem | grep 10.99.0.1")?;
    Ok(())
}
