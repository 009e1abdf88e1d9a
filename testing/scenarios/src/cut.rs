//! Silent partitions: of VXLAN only, and of all traffic.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::fault::{self, Traffic};
use lab::judge::path::Witness;
use lab::judge::transfer;
use lab::ordinary;
use lab::requirement::Kernel;
use lab::site::{Site, full_mesh, ping_all_pairs};
use lab::topology::Lab;
use lab::wait::{PATIENCE, promised, scaled};
use lab::weave::{Launch, VXLAN_PORT};
use model::PathKind;

use crate::faults::reports::{check_names, well};
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "cut",
    "VXLAN blocked: traffic moves to the sleeve, and back; everything blocked: peers are lost, and return",
    act,
)
.timed(Timed::Always)
.on(Kernel::AnyInAll);

pub(crate) const LARGE_PACKETS: Scenario = Scenario::new(
    "large-packets-cut",
    "only large VXLAN packets are blocked: a transfer moves to the sleeve and completes, and check names the MTU",
    large_packets,
)
.timed(Timed::InAll)
.on(Kernel::AnyInAll);

const TO_THE_SLEEVE: Duration = Duration::from_secs(2);
/// Time for the measurement that follows the loss of large heartbeats
const MTU_SEARCH: Duration = Duration::from_millis(500);
const BACK_TO_FASTDP: Duration = Duration::from_secs(5);
const LOST: Duration = Duration::from_secs(3);
/// Time until the kernel of a container repeats a lost ARP request
const ARP_RETRY: Duration = Duration::from_secs(1);

fn act(lab: &mut Lab) -> Result<()> {
    let sites = ordinary::mesh(lab, ["host1", "host2", "host3"])?;
    ping_all_pairs(&sites)?;
    let [site1, site2, _site3] = &sites;
    let witness = site1.witness(site2)?;
    vxlan_alone(&sites, &witness)?;
    everything(&sites, &witness)
}

fn vxlan_alone([site1, site2, site3]: &[Site; 3], witness: &Witness) -> Result<()> {
    let (host1, host2, host3) = (&site1.host, &site2.host, &site3.host);
    let ping = site1.pinging(site2, Duration::from_millis(50))?;
    let cut = fault::cut(host1, host2, Traffic::Udp(VXLAN_PORT))?;
    let (connection, moved) = host1.wait_path(host2, PathKind::Sleeve, promised(TO_THE_SLEEVE))?;
    let reason = connection.reason.context("no reason for the sleeve in status")?;
    ensure!(!reason.is_empty(), "an empty reason");
    host2.wait_path(host1, PathKind::Sleeve, promised(TO_THE_SLEEVE))?;
    for other in [host1, host2] {
        let (connection, _took) = other.wait_path(host3, PathKind::Fastdp, Duration::ZERO)?;
        ensure!(
            connection.reason.is_none(),
            "{other} to {host3}: {:?}",
            connection.reason
        );
    }
    witness.takes(PathKind::Sleeve)?;
    site1.ping(site2, |ping| ping.count(10))?.all_answered()?;
    cut.heal()?;
    let (_connection, back) = host1.wait_path(host2, PathKind::Fastdp, promised(BACK_TO_FASTDP))?;
    host2.wait_path(host1, PathKind::Fastdp, promised(BACK_TO_FASTDP))?;
    witness.takes(PathKind::Fastdp)?;
    site1.ping(site2, |ping| ping)?.all_answered()?;
    let pings = ping.stop()?;
    println!(
        "VXLAN cut: sleeve after {moved:.1?} (\"{reason}\"), fastdp {back:.1?} after healing; longest silence {:.2?}",
        pings.longest_silence
    );
    ensure!(
        pings.longest_silence < scaled(promised(TO_THE_SLEEVE + ARP_RETRY)),
        "traffic paused for {:?}",
        pings.longest_silence
    );
    Ok(())
}

fn everything([site1, site2, site3]: &[Site; 3], witness: &Witness) -> Result<()> {
    let (host1, host2, host3) = (&site1.host, &site2.host, &site3.host);
    let cut = fault::cut(host1, host2, Traffic::All)?;
    let (state, took) = host1.wait_lost(host2, promised(LOST))?;
    println!("everything cut: lost after {took:.1?} ({state})");
    host2.wait_lost(host1, promised(LOST))?;
    // The third host is connected to both, so the overlay uses it as a relay.
    host1.wait_path(host3, PathKind::Fastdp, promised(TO_THE_SLEEVE))?;
    site1.ping(site3, |ping| ping)?.all_answered()?;
    for site in [site1, site2, site3] {
        site.host.wait_peers(3, 4, promised(LOST))?;
    }
    site1
        .ping(site2, |ping| {
            ping.count(10).patience(promised(Duration::from_secs(2)))
        })?
        .all_answered()?;
    cut.heal()?;
    let (_connection, back) = host1.wait_path(host2, PathKind::Fastdp, PATIENCE)?;
    println!("connected again {back:.1?} after healing");
    witness.follows(host2, PathKind::Fastdp)?;
    site1.ping(site2, |ping| ping)?.all_answered()?;
    Ok(())
}

fn large_packets(lab: &mut Lab) -> Result<()> {
    let sites = full_mesh(lab, ["host1", "host2"], &Launch::plain(), PathKind::Fastdp)?;
    let [site1, site2] = &sites;
    site1.ping(site2, |ping| ping)?.all_answered()?;

    let witness = site1.witness(site2)?;
    // Only a path with traffic gets large heartbeats often.
    site1
        .ping(site2, |ping| ping.count(20).every(Duration::from_millis(100)))?
        .all_answered()?;
    let cut = fault::cut(&site1.host, &site2.host, Traffic::LargeUdp(VXLAN_PORT))?;
    let bytes = transfer::pattern(1 << 20);
    let (moved, took) = std::thread::scope(|scope| -> Result<_> {
        let (from, to) = (site1.container.namespace(), site2.container.namespace());
        let transfer = scope.spawn(|| transfer::tcp(from, to, site2.address, &bytes, PATIENCE));
        let moved = site1.host.wait_path(
            &site2.host,
            PathKind::Sleeve,
            promised(TO_THE_SLEEVE + MTU_SEARCH),
        );
        let took = transfer
            .join()
            .map_err(|_panic| anyhow::anyhow!("the transfer panicked"))?;
        Ok((moved?, took?))
    })?;
    let (connection, moved) = moved;
    let reason = connection.reason.context("no reason for the sleeve in status")?;
    println!("large packets cut: sleeve after {moved:.1?} (\"{reason}\"), 1 MiB arrived within {took:.1?}");
    witness.follows(&site2.host, PathKind::Sleeve)?;
    check_names(&site1.host, &[], "path", "MTU")?;
    well(site1, site2)?;
    witness.follows(&site2.host, PathKind::Sleeve)?;
    // The next measurement of the MTU, and with it the way back, takes a minute.
    cut.heal()
}
