//! The way back to a release without routes and reservations, without and with the steps of the manual.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::requirement::Kernel;
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, Version, usual_path};

use super::{ctl, wait_listed};
use crate::faults::reports::full_status;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "upgrade-undone-with-routes",
    "other hosts report one that is back on 0.4.0 with a route or a reservation, and their advice cures it",
    act,
)
.on(Kernel::Any);

const EARLIER: Version = Version::Released(releases::V0_4_0);
const LAN: &str = "192.168.102.0/24";

/// Longer than weaved waits before it reports a host
const REPORT_DELAY: Duration = Duration::from_secs(25);

fn act(lab: &mut Lab) -> Result<()> {
    let [router, keeper, witness, far, server] =
        lab.hosts_on_segment(["router", "keeper", "witness", "far", "server"])?;
    lab.segment(&[&router, &server], ETHERNET)?;
    router.namespace().sysctl("ipv4/ip_forward", "1")?;
    // The host `far` hears of the others only through the keeper.
    let launch = Launch::plain().flag("--no-discovery");
    witness.launch(&launch)?;
    for (host, peer) in [(&router, &witness), (&keeper, &witness), (&far, &keeper)] {
        host.launch(&launch.clone().peer(peer.address()?))?;
        host.wait_path(peer, usual_path(), PATIENCE)?;
    }
    ctl(&router, &format!("route advertise {LAN}"))?;
    ctl(&keeper, "ipam reserve db")?;
    wait_listed(&far, "route ls", |routes| routes.len() == 1)?;
    wait_listed(&witness, "ipam reservations", |reservations| {
        reservations.len() == 1
    })?;
    let replace = |host: &Host, version| {
        host.restart_as(version)?;
        host.wait_path(&witness, usual_path(), PATIENCE).map(drop)
    };

    replace(&router, EARLIER)?;
    replace(&keeper, EARLIER)?;
    wait_reported(&witness, &["keeper", "router"])?;
    replace(&router, Version::This)?;
    // The keeper does not relay the router's new sections. Its own restart makes its report the later one.
    replace(&keeper, EARLIER)?;
    wait_reported(&far, &[])?;
    wait_reported(&far, &["keeper"])?;
    replace(&keeper, Version::This)?;
    wait_reported(&witness, &[])?;

    // The router goes back first, so a wrong report about it would be due before the right one about the keeper.
    ctl(&router, &format!("route withdraw {LAN}"))?;
    wait_listed(&witness, "route ls", <[_]>::is_empty)?;
    replace(&router, EARLIER)?;
    replace(&keeper, EARLIER)?;
    wait_reported(&witness, &["keeper"])?;
    ctl(&witness, "ipam release db")?;
    wait_reported(&witness, &[])
}

/// Waits until the status reports exactly these hosts
fn wait_reported(witness: &Host, expected: &[&str]) -> Result<()> {
    let look = || {
        let status = full_status(witness)?;
        let problems = status
            .found()
            .filter(|problem| problem.code == "downgrade_incomplete");
        let subjects = BTreeSet::from_iter(problems.map(|problem| &problem.subject));
        let is_named = |host: &&str| subjects.iter().any(|subject| subject.contains(host));
        ensure!(
            subjects.len() == expected.len() && expected.iter().all(is_named),
            "it reports {subjects:?}"
        );
        Ok(true)
    };
    wait_until(
        &format!("{witness} reports {expected:?}"),
        REPORT_DELAY + PATIENCE,
        look,
    )
    .map(drop)
}
