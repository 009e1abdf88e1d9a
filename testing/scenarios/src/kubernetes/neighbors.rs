//! The agent beside others: a service mesh, Multus, the file of another network, and API servers that fail.

use anyhow::{Result, ensure};
use lab::cluster::{Cluster, PATIENCE, Pod, Proxy, sleeper};
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use serde_json::{Value, json};

use super::{
    INSTALL, LIMIT, ensure_update_has_stopped, install, kubectl, page, two_pods, undo_update, wait_for_event,
    wait_for_old_pods, wait_for_status, wait_reach,
};
use crate::policies::only;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-neighbors",
    "plugins of others and pods behind Multus stay; a winning file, stale policies and a broken plugin are reported",
    act,
)
.on(Kernel::Own)
.within(LIMIT.saturating_mul(2));

const LIST: &str = "/etc/cni/net.d/10-weave.conflist";

/// The plugin of a mesh, which notes its calls; a reference plugin gives its replies
const MESH: &str = r#"printf '%s\n' '#!/bin/sh' 'echo "$CNI_COMMAND $CNI_ARGS" >>/run/mesh-calls' \
    'exec /opt/cni/bin/bandwidth' >/opt/cni/bin/mesh
chmod +x /opt/cni/bin/mesh"#;

/// The call of CRI-O at its start, when Multus is its default network
const COLLECT_ALL: &str = r#"echo '{"cniVersion": "1.1.0", "name": "weave", "cni.dev/valid-attachments": null}' \
    | CNI_COMMAND=GC CNI_PATH=/opt/cni/bin /opt/cni/bin/weave-cni"#;

/// Drops the packets of weave-kube's present connections, as if their API server had lost its power
const SILENCE: &str = r#"ports=$(ss -Htnp | awk '/"weave-kube"/ { sub(/.*:/, "", $4); print $4 }' | paste -sd,)
nft "table ip silence { chain input { type filter hook input priority 0; tcp dport { $ports } drop; }; }""#;

fn act(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start(lab, 2, 0, Proxy::Iptables)?;
    let node = &cluster.nodes[0];
    install(&cluster)?;
    let pods = two_pods(&cluster, ["a", "b"])?;
    node.sh(COLLECT_ALL)?;
    pods[0].namespace.ip(&["link", "show", "eth0"])?;
    keeps_the_list(&cluster, node)?;
    reports_a_winning_file(&cluster, node)?;
    follows_failing_servers(&cluster, &pods)?;
    stops_at_a_broken_plugin(&cluster)?;
    leaves_the_list_alone(&cluster, node)
}

fn read_list(node: &Host) -> Result<Value> {
    Ok(serde_json::from_str(&node.sh(&format!("cat {LIST}"))?)?)
}

fn keeps_the_list(cluster: &Cluster, node: &Host) -> Result<()> {
    let mut list = read_list(node)?;
    list["plugins"][1]["snat"] = true.into();
    list["plugins"][2] = json!({"type": "mesh"});
    // With a byte order mark, as an editor may save it
    node.sh(&format!(
        "{MESH}; echo '\u{feff}{list}' >{LIST}.tmp; mv {LIST}.tmp {LIST}"
    ))?;
    kubectl(cluster, "set env daemonset/weave-net HAIRPIN_MODE=false")?;
    cluster.wait_for_network()?;
    wait_for_old_pods(cluster)?;
    list["plugins"][0]["hairpinMode"] = false.into();
    let after = read_list(node)?;
    ensure!(
        after["plugins"] == list["plugins"],
        "the list has become {after:#}"
    );
    cluster.apply_all(&[sleeper("meshed", node)])?;
    cluster.pod("meshed")?;
    node.sh("grep '^ADD .*K8S_POD_NAME=meshed' /run/mesh-calls")
        .map(drop)
}

fn leaves_the_list_alone(cluster: &Cluster, node: &Host) -> Result<()> {
    let before = read_list(node)?;
    kubectl(
        cluster,
        "set env daemonset/weave-net WRITE_CNI_CONFIG=false HAIRPIN_MODE=true STATUS_GRACE=7",
    )?;
    cluster.wait_for_network()?;
    wait_for_old_pods(cluster)?;
    let after = read_list(node)?;
    ensure!(after == before, "the list has become {after:#}");
    two_pods(cluster, ["e", "f"]).map(drop)
}

fn reports_a_winning_file(cluster: &Cluster, node: &Host) -> Result<()> {
    let [diagnose] = page::blocks(SCENARIO.name)?;
    let flannel = json!({"cniVersion": "1.0.0", "name": "cbr0", "plugins": [{"type": "flannel"}]});
    node.sh(&format!("echo '{flannel}' >/etc/cni/net.d/10-flannel.conflist"))?;
    wait_for_status(node, "10-flannel.conflist")?;
    wait_for_event(cluster, "WeaveProblem", "10-flannel.conflist")?;
    cluster.wait(&format!(
        "kubectl --namespace kube-system get {} | grep ' 0/1 '",
        Cluster::pod_of(node)
    ))?;
    let printed = cluster.sh(&diagnose)?;
    print!("{diagnose}{printed}");
    ensure!(
        printed.contains("10-flannel.conflist"),
        "the commands of the page print\n{printed}"
    );

    let ours = read_list(node)?;
    let multus =
        json!({"cniVersion": "1.0.0", "name": "multus-cni-network", "type": "multus", "delegates": [ours]});
    node.sh(&format!("echo '{multus}' >/etc/cni/net.d/00-multus.conf"))?;
    wait_for_status(node, "ok: ")?;
    node.sh("rm /etc/cni/net.d/10-flannel.conflist /etc/cni/net.d/00-multus.conf")
        .map(drop)
}

fn follows_failing_servers(cluster: &Cluster, [client, server]: &[Pod; 2]) -> Result<()> {
    let node = &cluster.nodes[1];
    cluster.apply_all(&[only("nobody", "b")])?;
    let ping = ["ping", "-c1", "-W2", &server.address.to_string()];
    wait_until("the policy is in force", PATIENCE, || {
        Ok(!client.namespace.run(&ping)?.status.success())
    })?;
    node.sh(SILENCE)?;
    cluster.apply_all(&[only("a", "b")])?;
    let begun = std::time::Instant::now();
    wait_reach(client, server)?;
    println!(
        "after its connections went silent, the agent had a new policy in {:.0?}",
        begun.elapsed()
    );
    node.sh("nft delete table ip silence")?;

    // All other requests still succeed.
    let role = "kubectl get clusterrole weave-net --output json";
    cluster.sh(&format!(
        "{role} | sed s/networkpolicies/none/ | kubectl replace --filename -"
    ))?;
    wait_for_status(node, "API server")?;
    wait_for_event(cluster, "WeaveProblem", "API server")?;
    cluster.sh(INSTALL)?;
    wait_for_status(node, "ok: ")?;
    cluster.sh("kubectl delete networkpolicies --all").map(drop)
}

fn stops_at_a_broken_plugin(cluster: &Cluster) -> Result<()> {
    let container = json!({
        "name": "weave", "env": [{"name": "HANDOVER_TIMEOUT", "value": "20"}],
        "volumeMounts": [{"name": "broken", "mountPath": "/usr/bin/weave-cni"}],
    });
    let volume = json!({"name": "broken", "hostPath": {"path": "/bin/busybox"}});
    let patch = json!({"spec": {"template": {"spec": {"containers": [container], "volumes": [volume]}}}});
    kubectl(cluster, &format!("patch daemonset weave-net --patch '{patch}'"))?;
    wait_for_event(cluster, "WeaveUpdateStopped", "a pod would not start")?;
    ensure_update_has_stopped(cluster)?;
    two_pods(cluster, ["c", "d"])?;
    undo_update(cluster)
}
