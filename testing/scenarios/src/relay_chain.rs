//! Four hosts in a line: two relays forward all traffic, in the kernel if it has Open vSwitch; a new link replaces a
//! broken one in the middle.

use std::time::Duration;

use anyhow::{Result, ensure};
use lab::fault::{self, Traffic};
use lab::judge::ovs;
use lab::judge::path::carried;
use lab::requirement::Kernel;
use lab::site::{Site, in_a_line, ping_all_pairs};
use lab::topology::{ETHERNET, Lab};
use lab::wait::{PATIENCE, promised, scaled};
use lab::weave::{Launch, openvswitch_or_sleeve};
use model::PathKind;

use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "line",
    "two relays forward all traffic, a bridge by the sleeve; a new link replaces a broken one",
    act,
)
.timed(Timed::InAll)
.on(Kernel::Any);

/// Maximum pause of traffic while another link replaces the middle one
const PAUSE: Duration = Duration::from_secs(2);

fn act(lab: &mut Lab) -> Result<()> {
    let sites = in_a_line(lab, ["a", "b", "c", "d"], &Launch::plain(), PathKind::Fastdp)?;
    let [a, b, c, d] = &sites;

    ping_all_pairs(&sites)?;
    match openvswitch_or_sleeve() {
        PathKind::Fastdp => relays_work_in_the_kernel(a, d, &[b, c])?,
        PathKind::Sleeve => only_relayed_frames_take_the_sleeve(&sites)?,
    }
    a_new_link_takes_over(lab, a, d, [b, c])
}

/// A bridge cannot forward frames between neighbors, which costs the neighbors themselves nothing
fn only_relayed_frames_take_the_sleeve([a, b, c, d]: &[Site; 4]) -> Result<()> {
    let relayed = a.witness(d)?;
    for (near, far) in [(a, b), (b, c), (d, c)] {
        near.witness(far)?.takes(PathKind::Fastdp)?;
    }
    relayed.takes(PathKind::Sleeve)?;
    relayed.finish()?.all_answered().map(drop)
}

fn relays_work_in_the_kernel(a: &Site, d: &Site, relays: &[&Site]) -> Result<()> {
    let before = relays
        .iter()
        .map(|relay| sleeve_packets(relay))
        .collect::<Result<Vec<_>>>()?;
    let rate = a.iperf(d, Duration::from_secs(1))?;
    println!("through two relays: {:.2} Gbit/s", rate.gigabits());
    a.ping(d, |ping| ping.count(20).every(Duration::from_millis(20)))?
        .all_answered()?;
    for (relay, before) in relays.iter().zip(before) {
        let flows = ovs::flows(relay.host.namespace())?;
        let passed_on = flows
            .iter()
            .filter(|flow| flow.from_tunnel.is_some() && !flow.into_tunnels.is_empty() && flow.packets > 100);
        // One per direction.
        ensure!(
            passed_on.count() >= 2,
            "{} passes nothing on from tunnel to tunnel: {flows:#?}",
            relay.host
        );
        let after = sleeve_packets(relay)?;
        // The host occasionally sends router solicitations on each of its devices.
        ensure!(
            after - before <= 5,
            "the sleeve of {} went from {before} to {after} packets",
            relay.host
        );
    }
    Ok(())
}

/// Returns the kernel's packet counts of the sleeve's device, in both directions
fn sleeve_packets(site: &Site) -> Result<u64> {
    carried(site.host.namespace(), "weave-sleeve", "packets")
}

fn a_new_link_takes_over(lab: &mut Lab, a: &Site, d: &Site, middle: [&Site; 2]) -> Result<()> {
    lab.link(&a.host, &d.host, ETHERNET)?;
    let witness = a.witness(d)?;
    let stream = a.slow_stream(d)?;
    let ping = a.pinging(d, Duration::from_millis(50))?;
    let cut = fault::cut(&middle[0].host, &middle[1].host, Traffic::All)?;
    let target = d.host.address_for(&a.host)?.to_string();
    a.host.ctl(&["connect", &target])?;
    let (_connection, took) =
        a.host
            .wait_path(&d.host, PathKind::Fastdp, promised(Duration::from_secs(5)))?;
    // Beyond the time after which the hosts of the cut link give each other up
    ping.wait_answers(80, PATIENCE)?;
    let rate = stream.stop_after(Duration::ZERO)?;
    let pings = ping.finish()?;
    println!(
        "the new link is used after {took:.1?}; longest silence {:.2?}, {} of {} lost, {:.2} Gbit/s over all",
        pings.longest_silence,
        pings.lost(),
        pings.sent,
        rate.gigabits()
    );
    ensure!(
        pings.longest_silence <= scaled(promised(PAUSE)),
        "traffic paused for {:?}",
        pings.longest_silence
    );
    witness.follows(&d.host, PathKind::Fastdp)?;
    cut.heal()
}
