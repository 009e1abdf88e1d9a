//! weaved restores devices, ports and addresses that others delete, disable, rename, move or flush.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::RepairKind;
use lab::backend;
use lab::requirement::Kernel;
use lab::site::{Site, launch_and_attach, on_one_network, ping_all_pairs};
use lab::topology::{Container, ETHERNET, Lab};
use lab::wait::{Look, PATIENCE, promised_or, scaled, wait_for, wait_until};
use lab::weave::{Launch, usual_path};

use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "repairs",
    "devices, ports and addresses that others delete, disable, move or flush are restored immediately",
    act,
)
.timed(Timed::InAll)
.on(Kernel::Any);

/// Longest time without a reply for each change; without events, weaved would check only after 30 s
const SILENCE: Duration = Duration::from_secs(1);
const SILENCE_WHEN_BUSY: Duration = Duration::from_secs(15);

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let elsewhere = lab.container("elsewhere")?;
    let before = sites[0].host.namespace().devices()?;
    launch_and_attach(&sites, &Launch::plain(), usual_path())?;
    let [site1, site2] = &sites;
    site1
        .host
        .ctl(&["expose", "--without-masquerade", "10.32.0.100/24"])?;
    ping_all_pairs(&sites)?;

    let host = site1.host.namespace();
    let mac = host.mac("weave")?;
    for network in ["192.0.2.0/24", "198.51.100.0/24"] {
        host.ip(&["route", "add", network, "via", &site2.address.to_string()])?;
    }
    let witness = site2.witness(site1)?;
    host.ip(&["route", "del", "198.51.100.0/24"])?;
    for harm in harms(site1, &elsewhere)? {
        let silence = measure_silence(&sites, &harm).with_context(|| harm.clone())?;
        println!("{harm}: {silence:.0?} without a reply");
        let limit = scaled(promised_or(SILENCE, SILENCE_WHEN_BUSY));
        ensure!(silence <= limit, "{harm}: {silence:?} without a reply");
        witness.follows(&site1.host, usual_path()).context(harm)?;
    }

    // Includes state that the ping did not need.
    site1.host.namespace().ip(&["address", "flush", "dev", "weave"])?;
    wait_until("the host's own address is back", SILENCE_WHEN_BUSY, || {
        let told = site1.host.namespace().ip(&["address", "show", "dev", "weave"])?;
        Ok(told.contains("10.32.0.100/24"))
    })?;
    let has_route = || Ok(host.ip(&["route"])?.contains("192.0.2.0/24"));
    wait_until("the administrator's route is back", SILENCE_WHEN_BUSY, has_route)?;
    ensure!(
        !host.ip(&["route"])?.contains("198.51.100.0/24"),
        "a deleted route is back"
    );
    ensure!(host.mac("weave")? == mac, "the host has another MAC address");
    wait_for("the status has each repair, and no problem", PATIENCE, || {
        let status = site1.host.status()?;
        ensure!(status.problems.is_empty(), "{:?}", status.problems);
        for kind in [
            RepairKind::Switch,
            RepairKind::Tap,
            RepairKind::Port,
            RepairKind::ContainerInterface,
            RepairKind::ContainerAddress,
            RepairKind::HostAddress,
        ] {
            ensure!(
                status.repairs.contains_key(&kind),
                "no {kind} among {:?}",
                status.repairs
            );
        }
        Ok(Look::Done(()))
    })?;
    ping_all_pairs(&sites)?;

    site1.host.ctl(&["reset"])?;
    let after = site1.host.namespace().devices()?;
    ensure!(
        after == before,
        "{after:?} after a reset, {before:?} before a launch"
    );
    Ok(())
}

/// Returns the longest time without a reply from the first container during a change of its host
fn measure_silence([site1, site2]: &[Site; 2], harm: &str) -> Result<Duration> {
    let ping = site2.pinging(site1, Duration::from_millis(10))?;
    ping.wait_answers(20, PATIENCE)?;
    site1
        .host
        .namespace()
        .output(&harm.split(' ').collect::<Vec<_>>())?;
    // Far more requests than are in flight, so the last ones were sent after the change.
    ping.wait_answers(60, PATIENCE)?;
    Ok(ping.finish()?.longest_silence)
}

/// Changes of the first host and its container, one command each
fn harms(site: &Site, elsewhere: &Container) -> Result<Vec<String>> {
    let devices = site.host.namespace().devices()?;
    let port = devices.iter().find(|device| device.starts_with("vethwepl"));
    let port = port.context("the container has no port")?;
    let (inside, elsewhere) = (site.container.namespace().name(), elsewhere.namespace().name());
    let container = format!("ip -n {inside} link");
    let mut harms = vec![
        "ip link set weave down".to_owned(),
        "ip link set weave mtu 1300".to_owned(),
        "ip link set weave-sleeve down".to_owned(),
        "ip link del weave-sleeve".to_owned(),
        format!("ip link set weave-sleeve netns {elsewhere}"),
        format!("ip link set {port} down"),
        format!("ip link del {port}"),
        format!("ip link set {port} netns {elsewhere}"),
        format!("ip -n {inside} address flush dev ethwe"),
        format!("{container} set ethwe down"),
        format!("{container} del ethwe"),
        format!("{container} set ethwe netns {elsewhere}"),
        "ip link set weave name other".to_owned(),
        "ip link set weave-sleeve name other".to_owned(),
        format!("ip link set {port} name other"),
    ];
    match backend::is_openvswitch() {
        true => harms.extend([
            "ovs-dpctl del-dp weave".to_owned(),
            format!("ovs-dpctl del-if weave {port}"),
            "ovs-dpctl del-if weave weave-sleeve".to_owned(),
            "ip link set vxlan-6784 down".to_owned(),
            "ip link del vxlan-6784".to_owned(),
            "ovs-dpctl del-if weave vxlan-6784".to_owned(),
        ]),
        false => harms.extend([
            "ip link del weave".to_owned(),
            format!("ip link set {port} nomaster"),
            "ip link set weave-sleeve nomaster".to_owned(),
        ]),
    }
    Ok(harms)
}
