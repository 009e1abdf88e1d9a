//! Established traffic does not depend on weaved.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::judge::path::carried;
use lab::site::Site;
use lab::topology::Lab;
use lab::weave::{Launch, MEETING};
use model::PathKind::Fastdp;
use nix::sys::signal::Signal;

use super::underlay::Underlay;

const INTERVAL: Duration = Duration::from_millis(20);
/// Replies during each stall: until the path is silent, and until a restart would be over
const STALLS: [usize; 2] = [80, 400];

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    // The second host has a bridge in every run. Each host is the one that stalls once.
    for (version, stalled) in [(4, 0), (6, 1)] {
        let Underlay { sites, launch, .. } = Underlay::<2>::create(lab, version)?;
        let launches = [launch.clone(), launch.clone().flag("--fastdp=bridge")];
        sites[0].host.launch(&launch)?;
        sites[1].host.launch_with_bridge(launch)?;
        sites.iter().try_for_each(Site::attach)?;
        costs_nothing(&sites[1 - stalled], &sites[stalled], &launches[stalled])
            .with_context(|| format!("IPv{version}"))?;
    }
    Ok(())
}

fn costs_nothing(near: &Site, far: &Site, launch: &Launch) -> Result<()> {
    let witness = near.witness(far)?;
    witness.follows(&far.host, Fastdp)?;
    let ping = near.pinging(far, INTERVAL)?;
    let goes_on = |replies| ping.wait_answers(replies, 2 * MEETING);
    let by_tap = || carried(near.host.namespace(), "weave-sleeve", "packets");
    let before = by_tap()?;
    for replies in STALLS {
        far.host.signal_weaved(Signal::SIGSTOP)?;
        goes_on(replies)?;
        far.host.signal_weaved(Signal::SIGCONT)?;
        witness.follows(&far.host, Fastdp)?;
    }
    far.host.kill_weaved()?;
    far.host.launch(launch)?;
    // Beyond the reconciliation of adopted state
    goes_on(200)?;
    witness.follows(&far.host, Fastdp)?;
    let (pings, by_tap) = (ping.finish()?, by_tap()? - before);
    let finding = format!(
        "{} of {} packets lost, {by_tap} on the sleeve's TAP",
        pings.lost(),
        pings.sent
    );
    // The TAP also gets the containers' few broadcasts.
    ensure!(pings.lost() == 0 && by_tap < 20, finding);
    println!("{finding}");
    Ok(())
}
