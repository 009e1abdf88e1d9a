//! Hosts without Open vSwitch use a Linux bridge, and VXLAN devices to their neighbors.

use std::time::Duration;

use anyhow::{Result, ensure};
use api::{Datapath, PathReason, RepairKind};
use lab::fault::program::precede;
use lab::fault::table_lock::TableLock;
use lab::judge::transfer::Ear;
use lab::ordinary;
use lab::requirement::Kernel;
use lab::site::{Site, launch_and_attach, on_one_network, ping_all_pairs};
use lab::topology::{ETHERNET, Lab};
use lab::wait::{PATIENCE, only_promises, promised_or, wait_until};
use lab::weave::{Launch, MEETING, VXLAN_PORT, launch_mesh};
use model::PathKind;

use crate::faults::reports::status_names;
use crate::scenario::{Scenario, Timed};

pub(crate) const ALL_HOSTS: Scenario = Scenario::new(
    "bridge",
    "hosts without Open vSwitch reach each other by VXLAN devices on a bridge",
    all_hosts,
)
.timed(Timed::InAll)
.on(Kernel::Plain);

pub(crate) const ONE_HOST: Scenario = Scenario::new(
    "bridge-among-datapaths",
    "one host without Open vSwitch among hosts with it",
    one_host,
)
.on(Kernel::OpenVswitch);

pub(crate) const MIXED: Scenario = Scenario::new(
    "bridge-with-datapaths",
    "a host with VXLAN devices on a bridge and hosts with Open vSwitch share the path through the kernel",
    mixed,
)
.on(Kernel::OpenVswitch);

pub(crate) const PORT_IN_USE: Scenario = Scenario::new(
    "vxlan-port-in-use",
    "another program has the UDP port of VXLAN: the status says so, and the path returns with the port",
    port_in_use,
)
.on(Kernel::AnyInAll);

pub(crate) const RULES_REFUSED: Scenario = Scenario::new(
    "vxlan-rules-refused",
    "nftables refuses the rules for VXLAN devices: the status says so, and the path returns with the rules",
    rules_refused,
)
.on(Kernel::Plain);

/// Search path of most systems
const USUAL_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Time limit for weaved to revert a change
const HAIRPIN: Duration = Duration::from_secs(2);
/// The same on a busy machine; without events, weaved would check only later
const HAIRPIN_WHEN_BUSY: Duration = Duration::from_secs(20);

fn all_hosts(lab: &mut Lab) -> Result<()> {
    let sites = ordinary::mesh(lab, ["host1", "host2", "host3"])?;
    ping_all_pairs(&sites)?;

    let [site1, site2, site3] = &sites;
    for site in &sites {
        let Datapath::Bridge {
            name, fastdp: true, ..
        } = site.host.status()?.datapath
        else {
            anyhow::bail!(
                "{} has no bridge but {:?}",
                site.host,
                site.host.status()?.datapath
            );
        };
        let ports = site
            .host
            .namespace()
            .ip_json(&["link", "show", "master", name.as_str()])?;
        let all = ports.as_array().into_iter().flatten();
        let count = all.filter(|port| port["ifname"] != "vethwe-probe").count();
        // The container, the sleeve's device, and the devices to both neighbors.
        ensure!(
            count == 4,
            "{} ports on the bridge of {}: {ports}",
            count,
            site.host
        );
    }
    weaved_reads_no_broadcast(site1)?;
    hairpin_stays_off(site1)?;
    if only_promises() {
        return Ok(());
    }

    ping_all_pairs(&sites)?;

    let rate = site1.iperf(site2, Duration::from_secs(1))?;
    let back = site3.iperf(site1, Duration::from_secs(1))?;
    println!(
        "over VXLAN devices: {:.2} and {:.2} Gbit/s",
        rate.gigabits(),
        back.gigabits()
    );
    Ok(())
}

/// The sleeve has no neighbor, so weaved need not read frames to all
pub(crate) fn weaved_reads_no_broadcast(site: &Site) -> Result<()> {
    wait_until("the bridge floods no frames to the sleeve", MEETING, || {
        let line = ["-d", "link", "show", "dev", "weave-sleeve"];
        let port = &site.host.namespace().ip_json(&line)?[0]["linkinfo"]["info_slave_data"];
        Ok(["flood", "mcast_flood", "bcast_flood"]
            .iter()
            .all(|option| port[option] == false))
    })
    .map(drop)
}

/// Enables an option that other programs enable on every bridge port
fn hairpin_stays_off(site: &Site) -> Result<()> {
    let namespace = site.host.namespace();
    let port = "weave-sleeve";
    namespace.output(&["bridge", "link", "set", "dev", port, "hairpin", "on"])?;
    wait_until(
        "hairpin mode is off again",
        promised_or(HAIRPIN, HAIRPIN_WHEN_BUSY),
        || {
            let told = namespace.ip_json(&["-d", "link", "show", "dev", port])?;
            Ok(told[0]["linkinfo"]["info_slave_data"]["hairpin"] == false)
        },
    )?;
    wait_until("the repair is counted", PATIENCE, || {
        Ok(site.host.status()?.repairs.contains_key(&RepairKind::Port))
    })
    .map(drop)
}

fn port_in_use(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let [site1, site2] = &sites;
    let program = Ear::open(site2.host.namespace(), VXLAN_PORT)?;
    launch_and_attach(&sites, &Launch::plain(), PathKind::Sleeve)?;
    let what = "the port as the reason";
    let (connection, took) = site2
        .host
        .wait_connection(&site1.host, what, MEETING, |connection| {
            connection.reason_id == Some(PathReason::PortInUse)
        })?;
    println!("{:?} after {took:.1?}", connection.reason.unwrap_or_default());
    ping_all_pairs(&sites)?;
    let witness = site1.witness(site2)?;
    status_names(&site2.host, "no kernel path to host1")?;
    drop(program);
    witness.follows(&site2.host, PathKind::Fastdp)?;
    ping_all_pairs(&sites).map(drop)
}

fn rules_refused(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let [site1, site2] = &sites;
    let lock = TableLock::take(site2.host.namespace(), "inet weave")?;
    // As slow as one that waits for a lock
    precede(&site2.host, "iptables", "sleep 0.3")?;
    let path = format!("{}:{USUAL_PATH}", site2.host.files().display());

    site1.host.launch(&Launch::plain())?;
    let launch = Launch::plain().path(path.as_ref());
    site2.host.launch(&launch.peer(site1.host.address()?))?;
    let what = "the rules as the reason";
    site2
        .host
        .wait_connection(&site1.host, what, MEETING, |connection| {
            connection.path == Some(PathKind::Sleeve) && connection.reason_id == Some(PathReason::NoFilter)
        })?;
    let filter_error = || anyhow::Ok(site2.host.status()?.host.and_then(|host| host.filter_error));
    let error = filter_error()?;
    ensure!(
        error
            .as_ref()
            .is_some_and(|error| error.contains("another program has locked the table")),
        "the status has no cause: {error:?}"
    );
    sites.iter().try_for_each(Site::attach)?;
    let witness = site1.witness(site2)?;
    status_names(&site2.host, "no kernel path: nftables refuses")?;
    drop(lock);
    witness.follows(&site2.host, PathKind::Fastdp)?;
    let error = filter_error()?;
    ensure!(error.is_none(), "the status keeps the cause: {error:?}");
    Ok(())
}

fn mixed(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let [site1, site2, site3] = &sites;
    launch_mesh(&[&site1.host, &site2.host], &Launch::plain(), PathKind::Fastdp)?;
    let late = Launch::plain().peer(site1.host.address()?);
    site3.host.launch_with_bridge(late.peer(site2.host.address()?))?;
    for (near, far) in [(site1, site3), (site3, site1), (site2, site3), (site3, site2)] {
        near.host.wait_path(&far.host, PathKind::Fastdp, MEETING)?;
    }
    sites.iter().try_for_each(Site::attach)?;
    ping_all_pairs(&sites)?;
    for (from, to) in [(site1, site3), (site3, site1)] {
        let rate = from.iperf(to, Duration::from_secs(1))?;
        println!("{} to {}: {:.2} Gbit/s", from.host, to.host, rate.gigabits());
    }
    site3.witness(site1)?.takes(PathKind::Fastdp)?;
    let flows = site3.host.ctl(&["flows", "dump"])?;
    ensure!(
        flows.lines().filter(|line| line.contains("tunnel(")).count() == 4,
        "two lines for each neighbor are expected: {flows}"
    );
    Ok(())
}

fn one_host(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let [site1, site2, site3] = &sites;
    launch_mesh(&[&site1.host, &site2.host], &Launch::plain(), PathKind::Fastdp)?;
    let late = Launch::plain().flag("--no-fastdp").peer(site1.host.address()?);
    site3.host.launch(&late.peer(site2.host.address()?))?;
    for (near, far) in [(site1, site3), (site3, site1), (site2, site3), (site3, site2)] {
        let (connection, _took) = near.host.wait_path(&far.host, PathKind::Sleeve, MEETING)?;
        ensure!(
            connection.reason.is_some(),
            "{} says no reason for the sleeve to {}",
            near.host,
            far.host
        );
    }
    site1.host.wait_path(&site2.host, PathKind::Fastdp, MEETING)?;
    sites.iter().try_for_each(|site| site.attach())?;

    ping_all_pairs(&sites)?;

    for (from, to) in [(site1, site3), (site3, site1), (site1, site2)] {
        let rate = from.iperf(to, Duration::from_secs(1))?;
        println!("{} to {}: {:.2} Gbit/s", from.host, to.host, rate.gigabits());
    }
    Ok(())
}
