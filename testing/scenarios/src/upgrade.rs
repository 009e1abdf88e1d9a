//! Hosts change between this version and a release, one after the other; state, addresses and neighbors stay.

pub(crate) mod every_feature;
mod features;
pub(crate) mod migration;
pub(crate) mod stored;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::backend;
use lab::command::run_here;
use lab::judge::netstat::Netstat;
use lab::judge::{iperf, stream};
use lab::requirement::{Kernel, Skip};
use lab::site::{Site, on_one_network, ping_all_pairs};
use lab::topology::{ETHERNET, Lab};
use lab::weave::{Launch, MEETING, Version};
use model::PathKind;

use crate::restart::LOST;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "upgrade",
    "three hosts are upgraded from each release since 0.2.0, and one is downgraded again: traffic continues",
    |lab| with_each_release(lab, upgrade),
)
.on(Kernel::Any);

pub(crate) const ENCRYPTED: Scenario = Scenario::new(
    "upgrade-encrypted",
    "encrypted streams pass intact between two hosts of this version, and through one of them to each release",
    |lab| with_each_release(lab, encrypted),
)
.on(Kernel::Any);

/// An address that the last of three hosts owns, as each has a third of the range
const OF_ANOTHER: &str = "10.47.255.250/24";

/// Acts once for each release whose hosts stay members, each time in an empty lab
///
/// It begins with the latest, so that the others have run if the oldest is skipped.
fn with_each_release(lab: &mut Lab, act: fn(&mut Lab, Version) -> Result<()>) -> Result<()> {
    for &release in releases::ROLLING.iter().rev() {
        *lab = Lab::new()?;
        act(lab, Version::Released(release)).with_context(|| format!("with release {}", release.version))?;
    }
    Ok(())
}

/// Returns the reason if a version cannot have fastdp here
fn lacks_fastdp(version: Version) -> Result<Option<&'static str>> {
    let needs_port_type = version == Version::Released(releases::V0_2_0) && backend::is_openvswitch();
    let probe = ["modprobe", "--dry-run", "vport-vxlan"];
    let is_lacking = needs_port_type && !run_here(&probe)?.status.success();
    Ok(is_lacking
        .then_some("Open vSwitch of this kernel lacks the VXLAN port type, which 0.2.0 needs for fastdp"))
}

fn upgrade(lab: &mut Lab, released: Version) -> Result<()> {
    if let Some(reason) = lacks_fastdp(released)? {
        return Err(Skip(format!("later releases have passed; {reason}")).into());
    }
    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let hosts = sites.iter().map(|site| site.host.address());
    let peers = hosts.collect::<Result<Vec<_>>>()?;
    let launch = |version| {
        let launch = Launch::plain().version(version);
        peers.iter().fold(launch, |launch, peer| launch.peer(*peer))
    };
    for site in &sites {
        site.host.launch(&launch(released))?;
    }
    for site in &sites {
        meet(site, &sites)?;
        let container = site.container.namespace().name();
        let attach = ["attach", &site.cidr(), container];
        site.host.weavectl_of(released, &attach)?.ok()?;
    }
    ping_all_pairs(&sites)?;
    let [first, .., last] = &sites;
    let witness = first.witness(last)?;
    let stream = iperf::start_slow(
        first.container.namespace(),
        last.container.namespace(),
        last.address,
        1,
    )?;
    for site in &sites {
        change(site, &sites, &launch(Version::This), (released, Version::This))?;
    }
    witness.takes(PathKind::Fastdp)?;
    stream
        .stop_after(Duration::ZERO)
        .context("a connection from before the upgrade")?;
    first.host.attach(&first.container, &[OF_ANOTHER])?;
    ping_all_pairs(&sites)?;
    change(last, &sites, &launch(released), (Version::This, released))?;
    witness.takes(PathKind::Fastdp)
}

/// Hosts since 0.3.0 leave inner checksums partial, so the relay has to complete them for an earlier one
fn encrypted(lab: &mut Lab, released: Version) -> Result<()> {
    let sites = on_one_network(lab, ["new", "relay", "old"], ETHERNET)?;
    let launch = Launch::plain().password("correct horse battery staple");
    let launch = launch
        .flag("--no-discovery")
        .flag("--ipalloc-range=")
        .peer(sites[1].host.address()?);
    for (site, version) in sites.iter().zip([Version::This, Version::This, released]) {
        site.host.launch(&launch.clone().version(version))?;
        let attach = ["attach", &site.cidr(), site.container.namespace().name()];
        site.host.weavectl_of(version, &attach)?.ok()?;
    }
    for (from, to) in sites
        .iter()
        .flat_map(|from| others(from, &sites).map(move |to| (from, to)))
    {
        from.witness(to)?;
        let (near, far) = (from.container.namespace(), to.container.namespace());
        stream::tcp(near, far, to.address, (1, 4 << 20), MEETING)?;
        let damaged = Netstat::of(far)?.count("TcpInCsumErrors")?;
        ensure!(
            damaged == 0,
            "{damaged} wrong checksums from {} to {}",
            from.host,
            to.host
        );
    }
    Ok(())
}

/// Waits until a host has paths to all others
fn meet(site: &Site, all: &[Site]) -> Result<()> {
    for other in others(site, all) {
        other.host.wait_path(&site.host, PathKind::Fastdp, MEETING)?;
    }
    Ok(())
}

fn others<'a>(site: &'a Site, all: &'a [Site]) -> impl Iterator<Item = &'a Site> {
    all.iter().filter(|other| other.address != site.address)
}

/// Changes the version of a host while the others ping its container
fn change(site: &Site, all: &[Site], launch: &Launch, (from, to): (Version, Version)) -> Result<()> {
    let change = format!("{} from {from} to {to}", site.host);
    let pings = others(site, all).map(|other| other.pinging(site, Duration::from_millis(10)));
    let pings = pings.collect::<Result<Vec<_>>>()?;
    pings.iter().try_for_each(|ping| ping.wait_answers(20, MEETING))?;
    // A package replaces the programs before the old weaved ends.
    site.host.weavectl_of(to, &["stop"])?.ok()?;
    site.host.launch(launch)?;
    meet(site, all)?;
    let listed = site.host.weavectl_of(to, &["ps"])?.ok()?;
    let container = site.container.namespace().name();
    ensure!(
        listed.contains(container) && listed.contains(&site.address.to_string()),
        "{change}: the container is missing in {listed:?}"
    );
    for ping in pings {
        ping.wait_answers(500, MEETING).with_context(|| change.clone())?;
        let pings = ping.stop()?;
        println!("{change}: {} of {} packets lost", pings.lost(), pings.sent);
        ensure!(pings.lost() <= LOST, "{change}: {} packets lost", pings.lost());
    }
    ping_all_pairs(all).map(drop)
}
