//! The cluster returns to a backup of its database, while the agents keep running.

use anyhow::Result;
use lab::cluster::{Cluster, PATIENCE, Pod, Proxy};
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::wait_until;

use super::{LIMIT, install, two_pods, wait_for_status, wait_reach};
use crate::policies::only;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "kubernetes-restored-etcd",
    "after a restore of etcd, lost policies and labels end, and new ones take effect",
    act,
)
.on(Kernel::Plain)
.within(LIMIT);

fn act(lab: &mut Lab) -> Result<()> {
    let mut cluster = Cluster::start(lab, 2, 0, Proxy::Iptables)?;
    install(&cluster)?;
    let [web, db] = two_pods(&cluster, ["web", "db"])?;
    cluster.apply_all(&[only("web", "db")])?;
    cluster.save_etcd()?;

    // Other writes take the revision further than a start of the API server does.
    cluster.sh("for number in $(seq 100); do etcdctl put other $number; done")?;
    cluster.sh("kubectl label pod web --overwrite app=other")?;
    cluster.apply_all(&[only("nobody", "other"), only("nobody", "web")])?;
    wait_denied(&web, &db)?;
    wait_denied(&db, &web)?;

    cluster.restore_etcd()?;
    wait_reach(&web, &db)?;
    wait_reach(&db, &web)?;
    cluster.apply_all(&[only("nobody", "db")])?;
    wait_denied(&web, &db)?;
    cluster
        .nodes
        .iter()
        .try_for_each(|node| wait_for_status(node, "ok: "))
}

fn wait_denied(from: &Pod, to: &Pod) -> Result<()> {
    let address = to.address.to_string();
    let is_denied = || {
        Ok(!from
            .namespace
            .run(&["ping", "-c1", "-W2", &address])?
            .status
            .success())
    };
    wait_until(
        &format!("a policy keeps {} from {address}", from.address),
        PATIENCE,
        is_denied,
    )
    .map(drop)
}
