//! Restarts that containers do not notice.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::requirement::Kernel;
use lab::site::{self, Site};
use lab::topology::Lab;
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, MEETING};
use model::PathKind;

use crate::scenario::{Scenario, Timed};

pub(crate) const BESIDE_A_STOPPED_PEER: Scenario = Scenario::new(
    "restart-beside-a-stopped-peer",
    "a restarted weaved keeps the traffic with a stopped peer, unless it has got a password",
    beside_a_stopped_peer,
)
.on(Kernel::Any);

pub(crate) const OF_THE_SLEEVE: Scenario = Scenario::new(
    "restart-of-the-sleeve",
    "weavectl restart loses no encrypted packet in either direction",
    of_the_sleeve,
)
.on(Kernel::Any)
.timed(Timed::Always);

const INTERVAL: Duration = Duration::from_millis(50);

/// Number of pings that outlast the grace time of a restart and the reconciliation after it
const BEYOND_THE_GRACE: usize = 160;

fn beside_a_stopped_peer(lab: &mut Lab) -> Result<()> {
    let [near, far] = &site::full_mesh(lab, ["host1", "host2"], &Launch::plain(), PathKind::Fastdp)?;
    let pinging = near.pinging(far, INTERVAL)?;
    pinging.wait_answers(40, PATIENCE)?;
    far.host.stop()?;
    near.host.restart_with(&[])?;
    pinging
        .wait_answers(BEYOND_THE_GRACE, PATIENCE)
        .context("after a restart")?;
    near.host.kill_weaved()?;
    near.host.restart_with(&[])?;
    pinging
        .wait_answers(BEYOND_THE_GRACE, PATIENCE)
        .context("after a kill")?;
    pinging.finish()?.all_answered()?;
    // ARP needs the flood tree, which no record describes.
    near.container.namespace().ip(&["neighbor", "flush", "all"])?;
    let pings = near.ping(far, |ping| ping.patience(PATIENCE))?;
    ensure!(pings.received > 0, "the stopped host gets no broadcast");

    far.host.restart_with(&[])?;
    near.host.wait_path(&far.host, PathKind::Fastdp, MEETING)?;
    let pinging = near.pinging(far, INTERVAL)?;
    pinging
        .wait_answers(BEYOND_THE_GRACE, PATIENCE)
        .context("after the peer's return")?;
    pinging.finish()?.all_answered()?;
    near.host.wait_path(&far.host, PathKind::Fastdp, MEETING)?;
    far.host.stop()?;
    near.host
        .restart_with(&["--password=another network", "--trusted-subnets=192.168.0.0/16"])?;
    wait_until("a peer without the password is cut off", PATIENCE, || {
        Ok(!reaches(near, far)?)
    })
    .map(drop)
}

fn reaches(near: &Site, far: &Site) -> Result<bool> {
    Ok(near
        .ping(far, |ping| ping.patience(Duration::from_secs(2)))?
        .received
        > 0)
}

fn of_the_sleeve(lab: &mut Lab) -> Result<()> {
    let launch = Launch::plain().password("a password for both hosts");
    let [near, far] = &site::full_mesh(lab, ["host1", "host2"], &launch, PathKind::Sleeve)?;
    let both = [near.pinging(far, INTERVAL)?, far.pinging(near, INTERVAL)?];
    let go_on = || {
        both.iter()
            .try_for_each(|pinging| pinging.wait_answers(40, PATIENCE))
    };
    go_on()?;
    for site in [near, far] {
        site.host.restart_with(&[])?;
        go_on()?;
    }
    both.into_iter()
        .try_for_each(|pinging| pinging.finish()?.all_answered().map(drop))
}
