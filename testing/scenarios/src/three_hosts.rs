//! Three hosts with Open vSwitch: the kernel forwards frames, with the documented VNI.

use std::net::IpAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::judge::{capture, ovs};
use lab::ordinary;
use lab::requirement::Kernel;
use lab::site::{Site, ping_all_pairs};
use lab::topology::Lab;
use lab::weave::VXLAN_PORT;
use model::Vni;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "three-hosts",
    "tunnel flows in the kernel, the documented VNI on the wire, no upcalls under traffic",
    act,
)
.on(Kernel::OpenVswitch);

/// Time to count misses with and without traffic
const WINDOW: Duration = Duration::from_secs(3);
/// Number of captured echo requests
const COUNT: u32 = 5;

fn act(lab: &mut Lab) -> Result<()> {
    let sites = ordinary::mesh(lab, ["host1", "host2", "host3"])?;
    ping_all_pairs(&sites)?;

    let [site1, site2, _site3] = &sites;
    the_wire_carries_vxlan(lab, site1, site2)?;
    let near = site1.host.address_for(&site2.host)?;
    let far = site2.host.address_for(&site1.host)?;
    the_kernel_has_tunnel_flows([site1, site2], [near.into(), far.into()])?;
    steady_traffic_is_not_handed_up(site1, site2)?;
    Ok(())
}

/// Returns the VNI of frames from one host to another
fn vni(near: &Site, far: &Site) -> Result<u32> {
    Ok(Vni::new(near.host.short_id()?, far.host.short_id()?).into())
}

fn the_wire_carries_vxlan(lab: &Lab, site1: &Site, site2: &Site) -> Result<()> {
    let leg = site2.host.leg_towards(&site1.host)?;
    let capturing = capture::start(site2.host.namespace(), &leg.device, "udp", &lab.files())?;
    site1.ping(site2, |ping| ping.count(COUNT))?.all_answered()?;
    let rows = capturing.stop()?.fields(
        VXLAN_PORT,
        "icmp.type == 8",
        &["udp.dstport", "vxlan.vni", "ip.src", "ip.dst", "icmp.seq"],
    )?;
    let sender = site1.host.address_for(&site2.host)?;
    let wanted = [
        VXLAN_PORT.to_string(),
        vni(site1, site2)?.to_string(),
        format!("{sender},{}", site1.address),
        format!("{},{}", leg.address, site2.address),
    ];
    ensure!(
        rows.iter().all(|row| row.starts_with(&wanted)),
        "expected {wanted:?} on the wire, saw {rows:?}"
    );
    for request in 1..=COUNT {
        let number = request.to_string();
        let times = rows.iter().filter(|row| row.last() == Some(&number)).count();
        ensure!(
            times == 1,
            "echo request {request} was sent once, the wire carried {rows:?}"
        );
    }
    Ok(())
}

/// Checks the flows for frames from the first container to the second one, whose hosts have these addresses
pub(crate) fn the_kernel_has_tunnel_flows([site1, site2]: [&Site; 2], addresses: [IpAddr; 2]) -> Result<()> {
    let vni = vni(site1, site2)?;
    let [near, far] = addresses.map(|address| address.to_string());
    let (out, into) = (
        ovs::flows(site1.host.namespace())?,
        ovs::flows(site2.host.namespace())?,
    );
    ensure!(
        out.iter()
            .any(|flow| flow.into_tunnels.contains(&(vni, far.clone())) && flow.packets > 0),
        "no flow with packets into tunnel {vni:#x} to {far}: {out:#?}"
    );
    ensure!(
        into.iter()
            .any(|flow| flow.from_tunnel == Some((vni, near.clone())) && flow.packets > 0),
        "no flow with packets out of tunnel {vni:#x} from {near}: {into:#?}"
    );
    Ok(())
}

fn steady_traffic_is_not_handed_up(site1: &Site, site2: &Site) -> Result<()> {
    let missed =
        |site: &Site| -> Result<u64> { Ok(ovs::show(site.host.namespace())?.context("no datapath")?.missed) };
    let counts = || Ok::<_, anyhow::Error>([missed(site1)?, missed(site2)?]);
    let growth = |before: [u64; 2], after: [u64; 2]| [after[0] - before[0], after[1] - before[1]];

    let before = counts()?;
    sleep(WINDOW);
    let idle = growth(before, counts()?);
    let before = counts()?;
    let begun = Instant::now();
    let rate = site1.iperf(site2, WINDOW)?;
    let pings = site1
        .ping(site2, |ping| ping.count(100).every(Duration::from_millis(2)))?
        .all_answered()?;
    let busy = growth(before, counts()?);
    // Heartbeats are handed up for as long as a busy machine takes.
    let periods = begun.elapsed().as_secs() / (2 * WINDOW.as_secs()) + 1;
    println!(
        "handed up in {WINDOW:?}: {idle:?} idle, {busy:?} with {:.2} Gbit/s",
        rate.gigabits()
    );
    println!("round trip {:?}", pings.round_trip.unwrap_or_default());
    for (idle, busy) in idle.into_iter().zip(busy) {
        // The interval with traffic is longer, and includes the TCP connection's first packets and some ARP.
        ensure!(
            busy <= (idle * 2 + 20) * periods,
            "{busy} packets handed up under traffic, {idle} without"
        );
    }
    Ok(())
}
