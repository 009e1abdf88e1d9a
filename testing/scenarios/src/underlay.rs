//! Changes of the underlay, and underlays with IPv6.

use std::net::Ipv6Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::{Connection, ConnectionState};
use lab::backend;
use lab::fault::{self, Traffic};
use lab::requirement::Kernel;
use lab::site::{Site, launch_and_attach, on_one_network, ping_all_pairs};
use lab::topology::{ETHERNET, Lab};
use lab::wait::{promised, scaled};
use lab::weave::{Launch, MEETING, usual_path};
use model::PathKind;

use crate::mtu::every_size_arrives;
use crate::scenario::{Scenario, Timed};
use crate::three_hosts::the_kernel_has_tunnel_flows;

pub(crate) const CHANGES: Scenario = Scenario::new(
    "underlay-changes",
    "addresses and devices of the underlay change: the path follows",
    changes,
)
.timed(Timed::InAll)
.on(Kernel::AnyInAll);

pub(crate) const IPV6: Scenario = Scenario::new(
    "underlay-ipv6",
    "hosts without IPv4 addresses connect without options, by the usual path",
    ipv6,
)
.on(Kernel::AnyInAll);

pub(crate) const DUAL_STACK: Scenario = Scenario::new(
    "underlay-dual-stack",
    "IPv4 fails between hosts with both IP versions: traffic continues over IPv6",
    dual_stack,
)
.timed(Timed::InAll)
.on(Kernel::AnyInAll);

/// IPv6 addresses of both hosts
const IPV6_ADDRESSES: [Ipv6Addr; 2] = [
    Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1),
    Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 2),
];

/// Outer IPv6, UDP and VXLAN headers, and the inner Ethernet header
const FASTDP_OVERHEAD: u16 = 70;

/// Longest time without a reply after a change: shorter than the timeout of a peer with a reconnection
const SILENCE: Duration = Duration::from_secs(4);

/// Longest time without a reply after the loss of IPv4: hosts notice it after 3 s, and do not wait for IPv4 dials
///
/// The host that notices it first is refused by the other one, and dials again about a second later.
const FAILOVER: Duration = Duration::from_millis(7500);

/// Another address, a device that is removed and added, another device: the path follows each change
fn changes(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let [site1, site2] = &sites;
    lab.segment(&[&site1.host, &site2.host], ETHERNET)?;
    launch_and_attach(&sites, &Launch::plain(), usual_path())?;
    ping_all_pairs(&sites)?;
    let used = site2.host.leg_towards(&site1.host)?;
    let spare = site2.host.legs().into_iter().find(|leg| *leg != used);
    let spare = spare.context("host2 has one device")?;
    let [a, b, c, _] = used.address.octets();
    let (device, near) = (used.device.as_str(), format!("{a}.{b}.{c}"));
    // It is used once the current device is down.
    let route = format!(
        "ip route add {near}.0/24 dev {} src {} metric 500",
        spare.device, spare.address
    );
    let removed = format!("{}:", used.address);
    let witness = site1.witness(site2)?;
    for (change, line) in [
        (
            "another address",
            format!("ip address flush dev {device}; ip address add {near}.77/24 dev {device}"),
        ),
        (
            "a device that is off for 1 s",
            format!("ip link set {device} down; sleep 1; ip link set {device} up"),
        ),
        ("another device", format!("{route}; ip link set {device} down")),
    ] {
        let ping = site1.pinging(site2, Duration::from_millis(100))?;
        ping.wait_answers(5, MEETING)?;
        site2.host.namespace().output(&["sh", "-ec", &line])?;
        ping.wait_answers(30, MEETING * 2)?;
        let silence = ping.finish()?.longest_silence;
        println!("{change}: {silence:.1?} without a reply");
        ensure!(
            silence < scaled(promised(SILENCE)),
            "{change}: {silence:.1?} without a reply"
        );
        // The path follows at once, but the connection from the removed address ends by a timeout, which would
        // otherwise coincide with a later change.
        let is_current = |connection: &Connection| {
            let address = connection.address.to_string();
            connection.state == ConnectionState::Established && !address.starts_with(&removed)
        };
        site1
            .host
            .wait_connection(&site2.host, "to a current address", 4 * MEETING, is_current)?;
        // A bridge follows a new address only with the control connection, and each failure doubles the hold-off.
        site1.host.wait_path(&site2.host, usual_path(), 4 * MEETING)?;
        witness.follows(&site2.host, usual_path()).context(change)?;
    }
    Ok(())
}

/// Hosts without IPv4 addresses, launched without options
fn ipv6(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    for site in &sites {
        let device = site.host.leg_towards(&site.host)?.device;
        let line = ["-4", "address", "flush", "dev", &device];
        site.host.namespace().ip(&line)?;
    }
    add_ipv6_addresses(&sites)?;
    let [site1, site2] = &sites;
    site1.host.launch(&Launch::plain())?;
    site2.host.launch(&Launch::plain())?;
    connect_by_ipv6(&sites)?;
    let mtu = mtu_by_ipv6(&sites, usual_path())?;
    sites.iter().try_for_each(Site::attach)?;
    for (near, far) in [(site1, site2), (site2, site1)] {
        every_size_arrives(near, far, mtu.into())?;
    }
    frames_take_ipv6(&sites)?;
    let witness = site1.witness(site2)?;
    measures_a_narrow_route(site1, site2)?;
    witness.follows(&site2.host, usual_path())
}

/// Heartbeats measure the path although IPv6 has no bit that forbids fragments
fn measures_a_narrow_route(near: &Site, far: &Site) -> Result<()> {
    let device = near.host.leg_towards(&far.host)?.device;
    let [_own, to] = IPV6_ADDRESSES.map(|address| address.to_string());
    let mtu = ETHERNET - 100;
    let route = ["route", "add", &to, "dev", &device, "mtu", &mtu.to_string()];
    near.host.namespace().ip(&route)?;
    near.host
        .wait_mtu(&far.host, PathKind::Fastdp, mtu - FASTDP_OVERHEAD, MEETING)?;
    every_size_arrives(near, far, (mtu - FASTDP_OVERHEAD).into())
}

/// Hosts with both IP versions, connected by IPv4 until it fails
fn dual_stack(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    add_ipv6_addresses(&sites)?;
    launch_and_attach(&sites, &Launch::plain().flag("--host=::"), usual_path())?;
    connect_by_ipv6(&sites)?;
    let [site1, site2] = &sites;
    let ping = site1.pinging(site2, Duration::from_millis(100))?;
    ping.wait_answers(5, MEETING)?;
    let witness = site1.witness(site2)?;
    // In place until the lab ends.
    let _cut = fault::cut(&site1.host, &site2.host, Traffic::All)?;
    // Containers keep the MTU of the path over IPv4.
    let mtu = mtu_by_ipv6(&sites, usual_path())?;
    ping.wait_answers(30, MEETING)?;
    let silence = ping.finish()?.longest_silence;
    println!("IPv4 cut: {silence:.1?} without a reply");
    ensure!(
        silence < promised(FAILOVER),
        "IPv4 cut: {silence:.1?} without a reply"
    );
    witness.follows(&site2.host, usual_path())?;
    for (near, far) in [(site1, site2), (site2, site1)] {
        every_size_arrives(near, far, mtu.into())?;
    }
    frames_take_ipv6(&sites)
}

fn add_ipv6_addresses(sites: &[Site; 2]) -> Result<()> {
    for (site, address) in sites.iter().zip(IPV6_ADDRESSES) {
        let device = site.host.leg_towards(&site.host)?.device;
        let line = [
            "address",
            "add",
            &format!("{address}/64"),
            "dev",
            &device,
            "nodad",
        ];
        site.host.namespace().ip(&line)?;
    }
    Ok(())
}

fn connect_by_ipv6([_site1, site2]: &[Site; 2]) -> Result<()> {
    let [target, _own] = IPV6_ADDRESSES.map(|address| address.to_string());
    site2.host.ctl(&["connect", &target]).map(drop)
}

/// Waits until both hosts know the MTU of their path over IPv6, and returns it
fn mtu_by_ipv6([site1, site2]: &[Site; 2], path: PathKind) -> Result<u16> {
    let overhead = match path {
        PathKind::Fastdp => FASTDP_OVERHEAD,
        PathKind::Sleeve => 82,
    };
    let mtu = ETHERNET - overhead;
    for (near, far) in [(site1, site2), (site2, site1)] {
        near.host.wait_mtu(&far.host, path, mtu, MEETING)?;
    }
    Ok(mtu)
}

fn frames_take_ipv6([site1, site2]: &[Site; 2]) -> Result<()> {
    if backend::is_openvswitch() {
        return the_kernel_has_tunnel_flows([site1, site2], IPV6_ADDRESSES.map(Into::into));
    }
    let [_own, far] = IPV6_ADDRESSES.map(|address| address.to_string());
    let before = sent_by_vxlan(site1, &far)?;
    let count = 20;
    let often = Duration::from_millis(10);
    site1
        .ping(site2, |ping| ping.count(count).every(often))?
        .all_answered()?;
    let sent = sent_by_vxlan(site1, &far)? - before;
    ensure!(
        sent >= count.into(),
        "{count} requests, but {sent} frames to {far} by VXLAN"
    );
    Ok(())
}

/// Returns the number of frames that the VXLAN device to this address has sent
fn sent_by_vxlan(site: &Site, remote: &str) -> Result<u64> {
    let namespace = site.host.namespace();
    let links = namespace.ip_json(&["-s", "link", "show", "type", "vxlan"])?;
    for link in links.as_array().into_iter().flatten() {
        let name = link["ifname"].as_str().context("a device without a name")?;
        let entries = namespace.output(&["bridge", "fdb", "show", "dev", name])?;
        if entries.contains(&format!("dst {remote} ")) {
            return link["stats64"]["tx"]["packets"].as_u64().context("no counters");
        }
    }
    anyhow::bail!("{} has no VXLAN device to {remote}", site.host)
}
