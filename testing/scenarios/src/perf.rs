//! `weavectl perf` on a link whose speed is known.

use anyhow::{Context as _, Result, ensure};
use api::{Perf, PerfLimitKind};
use lab::fault::{self, Traffic};
use lab::judge::path::carried;
use lab::ordinary;
use lab::requirement::Kernel;
use lab::site::Site;
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::{MEETING, VXLAN_PORT};
use model::PathKind::{Fastdp, Sleeve};

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "perf",
    "perf finds the rate of a shaped link through firewalls, names the sleeve and offloads, and leaves nothing behind",
    act,
)
.on(Kernel::AnyInAll);

/// Rates of the two directions in bits per second, which any machine reaches
const RATES: [u64; 2] = [20_000_000, 40_000_000];

fn act(lab: &mut Lab) -> Result<()> {
    let sites = ordinary::mesh(lab, ["host1", "host2"])?;
    let [near, far] = &sites;
    let has_interface = |site: &Site| anyhow::Ok(site.host.namespace().devices()?.contains("vethweperf"));
    for (site, rate) in sites.iter().zip(RATES) {
        let shape = format!("tc qdisc add dev eth0 root tbf rate {rate}bit burst 16k limit 400k");
        site.host.sh(&shape)?;
    }
    let shaped = measure(near, far)?;
    ensure!(shaped.path == Some(Fastdp), "{shaped:?}");
    for speed in [shaped.overlay, shaped.underlay.context("no underlay")?] {
        for (measured, rate) in [speed.sent_bits_per_s, speed.received_bits_per_s]
            .into_iter()
            .zip(RATES)
        {
            ensure!((rate / 2..rate * 11 / 10).contains(&measured), "{shaped:?}");
        }
    }

    // The host with the inbound connection, on the sleeve
    for site in &sites {
        site.host.sh("tc qdisc delete dev eth0 root")?;
    }
    near.host.sh("ethtool -K eth0 tx-udp_tnl-segmentation off")?;
    let _cut = fault::cut(&near.host, &far.host, Traffic::Udp(VXLAN_PORT))?;
    near.host.wait_path(&far.host, Sleeve, MEETING)?;
    far.host.wait_path(&near.host, Sleeve, MEETING)?;
    let slow = measure(far, near)?;
    let tap = carried(far.host.namespace(), "weave-sleeve", "bytes")?;
    ensure!(
        8 * tap >= slow.overlay.sent_bits_per_s,
        "the TAP has carried {tap} bytes: {slow:?}"
    );
    for (kind, text) in [
        (PerfLimitKind::Path, "sleeve"),
        (PerfLimitKind::Offloads, "eth0 of host1"),
    ] {
        let mut limits = slow.limits.iter();
        ensure!(
            limits.any(|it| it.kind == kind && it.message.contains(text)),
            "{slow:?}"
        );
    }
    ensure!(
        !has_interface(near)? && !has_interface(far)?,
        "an interface is left"
    );

    let _running = near.host.weavectl_beside(&["perf", "host2", "--time=10"])?;
    wait_until("the measurement runs", MEETING, || has_interface(near))?;
    let second = far.host.weavectl(&["perf", "host1"])?;
    ensure!(second.stderr.contains("another measurement"), "{second:?}");
    near.host.kill_weaved()?;
    wait_until("the interface ends with weaved", 6 * MEETING, || {
        Ok(!has_interface(near)?)
    })
    .map(drop)
}

fn measure(from: &Site, to: &Site) -> Result<Perf> {
    let line = ["perf", to.host.name(), "--time=1", "--format=json"];
    Ok(serde_json::from_str(&from.host.ctl(&line)?)?)
}
