//! Pods that come and go while programs are killed, and a reboot.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use api::IpamStatus;
use lab::cluster::{Cluster, PATIENCE, Pod, Proxy, sleeper};
use lab::judge::stream::Noise;
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{Look, wait_for};

use super::{INSTALL, LIMIT};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-kills",
    "after 50 kills of weaved, the plugin or containerd, and a reboot, no address is lost or shared, and no veth is left",
    act,
)
.on(Kernel::Plain)
.within(LIMIT.saturating_mul(2));

const ROUNDS: usize = 50;

/// Waits for a call of the plugin, and kills the victim `$0` after `$1` more turns of a loop; these are the node's own
/// processes
const KILL: &str = "victim=$(pgrep --oldest --exact \"$0\") || true
timeout 20 bash -c 'until plugin=$(pgrep --oldest --exact weave-cni); do :; done
    for ((turn = 0; turn < $1; turn++)); do :; done; kill -KILL ${0:-$plugin}' \"$victim\" \"$1\" 2>/dev/null && echo hit || true";

fn act(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start(lab, 2, 0, Proxy::Iptables)?;
    let (node, other) = (&cluster.nodes[0], &cluster.nodes[1]);
    cluster.sh(INSTALL)?;
    cluster.sh("kubectl --namespace kube-system set env daemonset/weave-net WEAVE_IPALLOC_HOLD=1s")?;
    cluster.wait_for_network()?;
    cluster.apply_all(&[sleeper("witness", other)])?;
    let (mut noise, mut hits) = (Noise::new(37), 0);
    for round in 0..ROUNDS {
        let victim = ["weaved", "weave-cni", "containerd"][round % 3];
        let mut command = node.command("sh");
        command.args(["-c", KILL, victim, &(noise.number() % 1000).to_string()]);
        let killer = lab::command::Background::start(command)?;
        cluster.apply_all(&[0, 1].map(|n| sleeper(&format!("pod-{round}-{n}"), node)))?;
        if let Some(old) = round.checked_sub(3) {
            cluster.sh(&format!(
                "kubectl delete pods pod-{old}-0 pod-{old}-1 --wait=false"
            ))?;
        }
        hits += usize::from(killer.wait(PATIENCE)?.stdout.contains("hit"));
        cluster.sh(&format!(
            "kubectl wait pod pod-{round}-0 pod-{round}-1 --for condition=Ready --timeout 170s"
        ))?;
    }
    println!("{hits} of {ROUNDS} kills have hit during a call of the plugin");
    ensure!(hits > ROUNDS / 2, "too few kills have hit");
    let witness = cluster.pod("witness")?;
    all_fits(&cluster, node, &witness)?;
    cluster.power_off(node)?;
    cluster.boot(std::slice::from_ref(node))?;
    all_fits(&cluster, node, &witness)
}

/// Waits until the six pods of a node answer at different addresses, and nothing else has an address or a device
fn all_fits(cluster: &Cluster, node: &Host, witness: &Pod) -> Result<()> {
    let look = || {
        let listed = cluster.sh("kubectl get pods --output jsonpath={.items[*].status.podIP}")?;
        let addresses: BTreeSet<&str> = listed.split_whitespace().collect();
        ensure!(addresses.len() == 7, "the pods have {listed}");
        let devices = node.namespace().devices()?;
        let ends = devices
            .iter()
            .filter(|device| device.starts_with(link::HOST_END_PREFIX));
        ensure!(ends.count() == 6, "the node has {devices:?}");
        for address in addresses {
            witness.namespace.output(&["ping", "-c1", "-w2", address])?;
        }
        let ipam: IpamStatus = serde_json::from_str(&node.sh("weavectl status ipam --format json")?)?;
        ensure!(
            ipam.active == 7,
            "{} addresses are in use for six pods and the node",
            ipam.active
        );
        Ok(Look::Done(()))
    };
    wait_for("pods, devices and addresses fit", PATIENCE, look).map(drop)
}
