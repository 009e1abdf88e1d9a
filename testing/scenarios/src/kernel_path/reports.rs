//! Kernel paths that are missing or only seem to work.

use anyhow::{Result, ensure};
use lab::backend::is_openvswitch;
use lab::fault::no_nftables::without_nftables;
use lab::ordinary;
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING, VXLAN_PORT};
use model::PathKind::{Fastdp, Sleeve};

use crate::faults::reports::{check_names, checks, pair, sh, status_names, well};

pub(super) fn offloads(lab: &mut Lab) -> Result<()> {
    let [near, far] = &ordinary::mesh(lab, ["host1", "host2"])?;
    let passes = || {
        wait_until("check finds that offloads work", MEETING, || {
            Ok(checks(&near.host, &[])?
                .iter()
                .any(|check| check.id == "offloads" && check.outcome == "ok"))
        })
    };
    passes()?;
    // A veth leaves packets unsegmented, so exactly those that a card would segment are this long.
    let rule = format!("-I INPUT -p udp --dport {VXLAN_PORT} -m length --length 2000:65535 -j DROP");
    sh(
        far.host.namespace(),
        &format!("iptables {rule} || iptables-legacy --wait {rule}"),
    )?;
    near.ping(far, |ping| ping.whole_packets_of(1400))?
        .all_answered()?;
    check_names(&near.host, &[], "offloads", "lost to it: on this host")?;
    check_names(&far.host, &[], "offloads", "lost from it: on that host")?;
    let card = near.host.leg_towards(&far.host)?.device;
    sh(
        near.host.namespace(),
        &format!("ethtool -K {card} tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off"),
    )?;
    passes().map(drop)
}

pub(super) fn back_ends(lab: &mut Lab) -> Result<()> {
    if is_openvswitch() {
        takes_the_bridge_if_a_datapath_has_no_tunnel(lab)?;
    }
    let [near, far] = &pair(lab)?;
    let launch = Launch::plain().peer(near.host.address()?);
    let witness = near.witness(far)?;
    far.host.stop()?;
    let on_a_bridge = launch.clone().flag("--fastdp=bridge");
    far.host.launch(&without_nftables(&far.host, &on_a_bridge)?)?;
    status_names(&far.host, "no kernel path: VXLAN on a bridge needs nftables")?;
    check_names(&far.host, &[], "kernel_path", "nftables")?;
    witness.follows(&far.host, Sleeve)?;
    let left = far.host.namespace().ip(&["link", "show", "type", "vxlan"])?;
    ensure!(left.is_empty(), "devices without a guard: {left}");
    far.host.stop()?;
    if is_openvswitch() {
        // VXLAN devices of a bridge hold the UDP port.
        far.host.launch(&on_a_bridge)?;
        witness.flows()?;
        far.host.stop()?;
    }
    far.host.launch(&launch)?;
    witness.follows(&far.host, Fastdp)?;
    well(near, far)
}

fn takes_the_bridge_if_a_datapath_has_no_tunnel(lab: &mut Lab) -> Result<()> {
    let host = lab.host("alone")?;
    // Other devices have the names of the tunnels for all free ports.
    host.namespace()
        .sysctl("ipv4/ip_local_port_range", "40000 40003")?;
    sh(
        host.namespace(),
        "for n in 0 1 2 3; do ip link add vxlan-4000$n type bridge; done",
    )?;
    host.launch(&Launch::plain())?;
    let links = host.namespace().ip_json(&["link", "show", "weave"])?;
    ensure!(links[0]["linkinfo"]["info_kind"] == "bridge", "{links}");
    let devices = host.namespace().devices()?;
    ensure!(!devices.contains("weave-probe"), "a probe left {devices:?}");
    host.stop()
}
