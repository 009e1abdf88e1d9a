//! Frames follow the chosen path, whatever the switch has learned.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::TraceCauseKind;
use lab::backend::is_openvswitch;
use lab::fault::{self, Traffic};
use lab::ordinary;
use lab::site::Site;
use lab::topology::{Container, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING, VXLAN_PORT};
use model::PathKind::{Fastdp, Sleeve};

use crate::faults::reports::{check_names, sh, status_names, verdict, well, why_names};

pub(super) fn join(lab: &mut Lab) -> Result<()> {
    let [near, far] = &ordinary::sites(lab, ["host1", "host2"])?;
    for site in [near, far] {
        site.host.launch(&Launch::plain().flag("--ipalloc-range="))?;
        site.attach()?;
    }
    // No broadcast of ARP corrects the switches later.
    for (from, to) in [(near, far), (far, near)] {
        let entry = format!(
            "ip neighbor add {} lladdr {} dev {}",
            to.address,
            to.container.mac()?,
            Container::INTERFACE
        );
        sh(from.container.namespace(), &entry)?;
    }
    let witness = near.early_witness(far)?;
    near.host.ctl(&["connect", &far.host.address()?.to_string()])?;
    witness.follows(&far.host, Fastdp)?;
    if !is_openvswitch() {
        one_side_stays_on_the_sleeve(near, far)?;
    }
    witness.takes(Fastdp)
}

/// A static entry is the administrator's: it stays and is reported, and the neighbor does not follow it
fn one_side_stays_on_the_sleeve(near: &Site, far: &Site) -> Result<()> {
    // The sleeve learns the stations.
    let cut = fault::cut(&near.host, &far.host, Traffic::Udp(VXLAN_PORT))?;
    let witness = far.early_witness(near)?;
    witness.follows(&near.host, Sleeve)?;
    let first = verdict(&near.host)?;
    ensure!(first.contains("no kernel path"), "{first}");
    let entry = format!("{} dev weave-sleeve master", far.container.mac()?);
    sh(
        near.host.namespace(),
        &format!("bridge fdb replace {entry} static sticky"),
    )?;
    cut.heal()?;
    status_names(&near.host, "frames keep leaving by the sleeve")?;
    check_names(&near.host, &[], "path", "frames keep leaving by the sleeve")?;
    why_names(near, far, TraceCauseKind::WrongPath, "sleeve")?;

    far.host.wait_path(&near.host, Fastdp, MEETING)?;
    let before = sent_to_tap(far)?;
    far.ping(near, |ping| ping.count(100).every(Duration::from_millis(10)))?
        .all_answered()?;
    let followed = sent_to_tap(far)? - before;
    ensure!(
        followed < 10,
        "{} sent {followed} frames by the sleeve too",
        far.host
    );

    sh(near.host.namespace(), &format!("bridge fdb del {entry}"))?;
    wait_until("stations may move again", MEETING, || {
        let entries = far.host.namespace().output(&["bridge", "fdb"])?;
        // The steering address of each other host has a static entry, which is always sticky.
        let mut learned = entries.lines().filter(|entry| !entry.contains("static"));
        Ok(!learned.any(|entry| entry.contains("sticky")))
    })?;
    well(near, far)
}

fn sent_to_tap(site: &Site) -> Result<u64> {
    let links = site
        .host
        .namespace()
        .ip_json(&["-s", "link", "show", "weave-sleeve"])?;
    links[0]["stats64"]["tx"]["packets"]
        .as_u64()
        .context("no counter")
}
