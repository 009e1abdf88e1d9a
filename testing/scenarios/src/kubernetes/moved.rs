//! The move from Weave Net, whose objects, files and devices are made here: its images are in no package.

use anyhow::{Result, ensure};
use lab::cluster::{Cluster, Proxy, sleeper};
use lab::judge::translated::sees;
use lab::requirement::Kernel;
use lab::topology::Lab;

use super::{LIMIT, install};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-from-weave-net",
    "after the steps of the page, pods that had waited for Weave Net run on this network",
    act,
)
.on(Kernel::Plain)
.within(LIMIT);

const OBJECTS: &str = r#"
apiVersion: v1
kind: ConfigMap
metadata:
  name: weave-net
  namespace: kube-system
  annotations: {kube-peers.weave.works/peers: '{"Peers": [{"PeerName": "7a:c0:00:00:00:01", "NodeName": "node1"}]}'}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: weave-net, namespace: kube-system}
spec:
  selector: {matchLabels: {name: weave-net}}
  template:
    metadata: {labels: {name: weave-net}}
    spec:
      hostNetwork: true
      terminationGracePeriodSeconds: 1
      tolerations: [{operator: Exists}]
      containers: [{name: weave, image: "busybox:lab"}, {name: weave-npc, image: "busybox:lab"}]
"#;

const FILES: &str = r#"mkdir -p /etc/cni/net.d /var/lib/weave
echo '{"cniVersion": "0.3.0", "name": "weave", "plugins": [{"name": "weave", "type": "weave-net", "hairpinMode": true},
    {"type": "portmap", "capabilities": {"portMappings": true}, "snat": true}]}' >/etc/cni/net.d/10-weave.conflist
cp /bin/false /opt/cni/bin/weave-plugin-2.8.1
for name in weave-net weave-ipam; do ln -s weave-plugin-2.8.1 /opt/cni/bin/$name; done
echo state >/var/lib/weave/weave-netdata.db
ip link add weave up type bridge; ip address add 10.32.0.1/12 dev weave"#;

fn act(lab: &mut Lab) -> Result<()> {
    let cluster = Cluster::start(lab, 2, 0, Proxy::Iptables)?;
    let nodes = &cluster.nodes;
    cluster.apply(OBJECTS)?;
    nodes.iter().try_for_each(|node| node.sh(FILES).map(drop))?;
    cluster.apply_all(&[sleeper("one", &nodes[0]), sleeper("two", &nodes[1])])?;
    cluster.wait_for_network()?;

    cluster.sh("kubectl --namespace kube-system delete daemonset weave-net")?;
    nodes.iter().try_for_each(|node| cluster.power_off(node))?;
    cluster.boot(nodes)?;
    install(&cluster)?;

    let (one, two) = (cluster.pod("one")?, cluster.pod("two")?);
    sees(
        &one.namespace,
        &format!("{}:80", two.address),
        &two.namespace,
        &one.address.to_string(),
    )?;
    let plugin = nodes[0].sh("/opt/cni/bin/weave-net --version")?;
    ensure!(plugin.starts_with("weave-cni"), "{plugin}");
    Ok(())
}
