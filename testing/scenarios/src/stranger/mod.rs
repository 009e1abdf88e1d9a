//! An attacker on the underlay who knows the VNIs, sees every datagram, and can use any source address: traffic of
//! containers continues, and none of the attacker's frames reaches them.
//!
//! One attack is left out, because hosts cannot detect it: in a network without a password, VXLAN with the source
//! address of a neighbor. See docs/security.md.

mod attack;
mod network;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use api::DropReason;
use lab::judge::cpu;
use lab::judge::ping::Ping;
use lab::judge::sockets;
use lab::requirement::Kernel;
use lab::site::{Site, full_mesh, ping_all_pairs};
use lab::topology::Lab;
use lab::wait::{is_alone, wait_until};
use lab::weave::{Launch, VXLAN_PORT, usual_path};

use self::attack::{Stranger, capture_heartbeats};
use self::network::Network;
use crate::scenario::{Scenario, Timed};

pub(crate) const CLEAR: Scenario = Scenario::new(
    "stranger-clear",
    "an attacker without keys cannot inject frames or change paths in a network without a password",
    clear,
)
.on(Kernel::AnyInAll);

pub(crate) const PASSWORD: Scenario = Scenario::new(
    "stranger-password",
    "with a password there is no VXLAN port, and unencrypted frames are never delivered",
    password,
)
.on(Kernel::Any);

pub(crate) const TRUSTED: Scenario = Scenario::new(
    "stranger-trusted",
    "trusted subnets disable encryption only for their own hosts, also under attack",
    trusted,
)
.on(Kernel::Any);

pub(crate) const MIXED: Scenario = Scenario::new(
    "stranger-mixed",
    "the same with fastdp disabled on one host",
    mixed,
)
.on(Kernel::Any);

pub(crate) const FLOOD: Scenario = Scenario::new(
    "stranger-flood",
    "11,000 forged heartbeats a second do not affect the control plane or the paths of neighbors",
    flood,
)
.timed(Timed::InAll)
.on(Kernel::Any);

pub(crate) const MOVED: Scenario = Scenario::new(
    "stranger-moved-address",
    "a change of a host's underlay address is detected",
    moved,
)
.on(Kernel::Any);

/// Duration of the flood of forged heartbeats
const FLOOD_TIME: Duration = Duration::from_secs(5);
/// Time limit to replace a connection whose other end has vanished
const FOLLOWED: Duration = Duration::from_secs(60);

fn clear(lab: &mut Lab) -> Result<()> {
    let network = Network::launch(lab, [Launch::plain(), Launch::plain(), Launch::plain()], &[])?;
    attacked(lab, &network, None)
}

/// Sends VXLAN, also with this neighbor's address, guesses sessions and replays heartbeats
fn attacked(lab: &mut Lab, network: &Network, neighbor: Option<&Site>) -> Result<()> {
    let stranger = Stranger::new(lab, network)?;
    network.undisturbed("VXLAN", || stranger.sends_vxlan(network, None))?;
    if neighbor.is_some() {
        network.undisturbed("VXLAN as a neighbor", || stranger.sends_vxlan(network, neighbor))?;
    }
    network.undisturbed("guesses", || stranger.guesses_sessions(network))?;
    let heartbeats = capture_heartbeats(lab, network)?;
    network.undisturbed("frames in a captured session", || {
        stranger.takes_over_session(&heartbeats, network)
    })?;
    network.undisturbed("replays", || stranger.replays_heartbeats(&heartbeats, network))
}

fn password(lab: &mut Lab) -> Result<()> {
    let launch = || Launch::plain().password("long enough for a scenario");
    let network = Network::launch(lab, [launch(), launch(), launch()], &[])?;
    for site in network.sites() {
        ensure!(
            !sockets::is_bound(site.host.namespace(), VXLAN_PORT)?,
            "{} listens on UDP {VXLAN_PORT}, and no neighbor may use it",
            site.host
        );
    }
    let [site1, ..] = network.sites();
    attacked(lab, &network, Some(site1))
}

fn trusted(lab: &mut Lab) -> Result<()> {
    let launch = || Launch::plain().password("long enough for a scenario");
    // Only the first two hosts trust each other's addresses.
    let network = Network::launch(lab, [launch(), launch(), launch()], &[0, 1])?;
    let [site1, site2, site3] = network.sites();
    for (near, far, encrypted) in [
        (site1, site2, false),
        (site2, site1, false),
        (site1, site3, true),
        (site3, site2, true),
    ] {
        let connection = near.host.connection_to(&far.host)?.context("no connection")?;
        ensure!(
            connection.encrypted == Some(encrypted),
            "{} to {}: encrypted {:?}",
            near.host,
            far.host,
            connection.encrypted
        );
    }
    ensure!(
        !sockets::is_bound(site3.host.namespace(), VXLAN_PORT)?,
        "{} listens on UDP {VXLAN_PORT}, and trusts nobody",
        site3.host
    );
    // The third host's connections are encrypted, so no unencrypted frame can be from it.
    attacked(lab, &network, Some(site3))
}

fn mixed(lab: &mut Lab) -> Result<()> {
    let third = Launch::plain().flag("--no-fastdp");
    let network = Network::launch(lab, [Launch::plain(), Launch::plain(), third], &[])?;
    let [.., site3] = network.sites();
    // The third host never proves its address over fastdp, so its address is not trusted there.
    attacked(lab, &network, Some(site3))
}

fn flood(lab: &mut Lab) -> Result<()> {
    let network = Network::launch(lab, [Launch::plain(), Launch::plain(), Launch::plain()], &[])?;
    let stranger = Stranger::new(lab, &network)?;
    let [_, site2, _] = network.sites();
    let pid = site2.host.weaved_pid()?;
    network.undisturbed("a flood of heartbeats", || {
        let (begun, before) = (Instant::now(), cpu::time_of_control_thread(pid)?);
        let all_before = cpu::time_of(pid)?;
        let sent = stranger.floods_heartbeats(site2, &network, FLOOD_TIME)?;
        let share = |ran: Duration| ran.as_secs_f64() / begun.elapsed().as_secs_f64() * 100.0;
        let control = share(cpu::time_of_control_thread(pid)?.saturating_sub(before));
        let all = share(cpu::time_of(pid)?.saturating_sub(all_before));
        println!(
            "{sent} forged heartbeats: the control thread ran {control:.1} % of the time, weaved {all:.1} %"
        );
        ensure!(
            control < 5.0 || !is_alone(),
            "control ran {control:.1} % of the time"
        );
        Ok(1)
    })?;
    let drops = site2.host.status()?.drops;
    ensure!(
        drops.contains_key(&DropReason::SleeveHeartbeatForged)
            || drops.contains_key(&DropReason::FastdpHeartbeatForged)
            || drops.contains_key(&DropReason::SwitchUnprovedAddress),
        "nothing is counted as forged: {drops:?}"
    );
    let log = std::fs::read_to_string(site2.host.log_file())?;
    ensure!(
        !log.contains("keeping its routes for"),
        "a neighbor was held: see {}",
        site2.host.log_file().display()
    );
    Ok(())
}

fn moved(lab: &mut Lab) -> Result<()> {
    let sites = full_mesh(lab, ["host1", "host2"], &Launch::plain(), usual_path())?;
    ping_all_pairs(&sites)?;
    let [site1, site2] = &sites;
    let leg = site2.host.leg_towards(&site1.host)?;
    let [a, b, c, _] = leg.address.octets();
    let namespace = site2.host.namespace();
    let witness = site1.witness(site2)?;
    // The old address first: with a network's first address the kernel removes the others of that network as well.
    let (old, new) = (format!("{}/24", leg.address), format!("{a}.{b}.{c}.77/24"));
    namespace.ip(&["address", "del", &old, "dev", &leg.device])?;
    namespace.ip(&["address", "add", &new, "dev", &leg.device])?;
    wait_until("the new address of the host is used", FOLLOWED, || {
        let pings = Ping::to(site2.address).count(3).run(site1.container.namespace());
        Ok(pings.is_ok_and(|pings| pings.lost() == 0))
    })?;
    // The sleeve follows at once, VXLAN only with the next control connection.
    site1.host.wait_path(&site2.host, usual_path(), FOLLOWED)?;
    witness.follows(&site2.host, usual_path())?;
    ping_all_pairs(&sites)?;
    Ok(())
}
