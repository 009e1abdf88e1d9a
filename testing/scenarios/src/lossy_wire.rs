//! A lossy wire: data arrives intact over each path.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use lab::backend;
use lab::fault::wire::{Counts, Rough, Roughness, Wire};
use lab::judge::datagrams::{self, Tally};
use lab::judge::netstat::Netstat;
use lab::judge::{sockets, stream};
use lab::requirement::Kernel;
use lab::site::{Site, ping_all_pairs};
use lab::topology::Lab;
use lab::wait::PATIENCE;
use lab::weave::{Launch, MEETING, PORT, describe};
use model::PathKind;

use crate::scenario::Scenario;

/// Time limit for a gigabyte over a lossy wire
const GIGABYTE: Duration = Duration::from_secs(900);

pub(crate) const SEALED: Scenario = Scenario::new(
    "rough-sleeve-sealed",
    "1 GB and 10,000 datagrams over the encrypted sleeve on a lossy wire: intact, once",
    |lab| sealed(lab, MUCH),
)
.within(GIGABYTE);

pub(crate) const BY_THE_SLEEVE: Scenario = Scenario::new(
    "rough-sleeve",
    "1 GB and 10,000 datagrams over the sleeve without a password on a lossy wire: intact, once",
    by_the_sleeve,
)
.within(GIGABYTE);

pub(crate) const BY_FASTDP: Scenario = Scenario::new(
    "rough-fastdp",
    "1 GB and 10,000 datagrams over fastdp on a lossy wire: intact, once",
    by_fastdp,
)
.on(Kernel::Any)
.within(GIGABYTE);

const ROUGH: Roughness = Roughness {
    loss_per_mille: 10,
    reorder_per_cent: 25,
    delay: Duration::from_micros(200),
};

/// Bytes in one direction, over all streams; a tenth is sent in the other direction at the same time
const MUCH: u64 = 1_000_000_000;
/// For the sleeve in a guest with one CPU
const LESS: u64 = 60_000_000;
/// A single stream would spend most of its time waiting for retransmissions
const STREAMS: u64 = 8;

const DATAGRAMS: u32 = 10_000;
const ATTEMPTS: usize = 4;
/// IPv4 and UDP
const HEADERS: u16 = 28;

fn by_fastdp(lab: &mut Lab) -> Result<()> {
    arrives(lab, &Launch::plain(), PathKind::Fastdp, MUCH)
}

fn by_the_sleeve(lab: &mut Lab) -> Result<()> {
    let bytes = if backend::is_openvswitch() { LESS } else { MUCH };
    arrives(lab, &Launch::plain().flag("--no-fastdp"), PathKind::Sleeve, bytes)
}

fn sealed(lab: &mut Lab, bytes: u64) -> Result<()> {
    let bytes = if backend::is_openvswitch() { LESS } else { bytes };
    arrives(lab, &Launch::plain().password("rough"), PathKind::Sleeve, bytes)
}

fn arrives(lab: &mut Lab, launch: &Launch, path: PathKind, bytes: u64) -> Result<()> {
    let (site1, site2) = (Site::create(lab, "host1")?, Site::create(lab, "host2")?);
    let wire = Wire::join(lab, &site1.host, &site2.host)?;
    site1.host.launch(launch)?;
    site2.host.launch(&launch.clone().peer(site1.host.address()?))?;
    let sites = [site1, site2];
    let [site1, site2] = &sites;
    for (near, far) in [(site1, site2), (site2, site1)] {
        near.host.wait_path(&far.host, path, MEETING)?;
        near.attach()?;
    }
    ping_all_pairs(&sites)?;

    let rough = wire.disturb(ROUGH)?;
    streams_arrive(site1, site2, path, bytes, &rough)?;
    for (near, far) in [(site1, site2), (site2, site1)] {
        datagrams_arrive(near, far, path, &rough)?;
    }
    rough.heal()?;
    for (near, far) in [(site1, site2), (site2, site1)] {
        near.ping(far, |ping| ping.count(50).every(Duration::from_millis(10)))?
            .all_answered()
            .context("after healing")?;
    }
    Ok(())
}

/// Runs several streams in one direction and one in the other in parallel
fn streams_arrive(site1: &Site, site2: &Site, path: PathKind, bytes: u64, rough: &Rough<'_>) -> Result<()> {
    let before = counted(&[site1, site2])?;
    let begun = Instant::now();
    let took = std::thread::scope(|scope| {
        let start = |near: &Site, far: &Site, seed: u64, length: u64| {
            let (from, to) = (
                near.container.namespace().clone(),
                far.container.namespace().clone(),
            );
            let address = far.address;
            scope.spawn(move || stream::tcp(&from, &to, address, (seed, length), PATIENCE))
        };
        let mut streams: Vec<_> = (0..STREAMS)
            .map(|seed| start(site1, site2, seed, bytes / STREAMS))
            .collect();
        streams.push(start(site2, site1, STREAMS, bytes / 10));
        let (mut looks, mut elsewhere) = (0, Vec::new());
        while streams.iter().any(|stream| !stream.is_finished()) {
            let connection = site1.host.connection_to(&site2.host)?;
            looks += 1;
            if connection.as_ref().and_then(|connection| connection.path) != Some(path) {
                elsewhere.push(describe(connection.as_ref()));
            }
            std::thread::sleep(Duration::from_millis(500));
        }
        // If a busy machine does not schedule a daemon for seconds, its neighbor disconnects briefly.
        ensure!(
            elsewhere.len() * 10 <= looks,
            "not by {path} at {} of {looks} looks: {elsewhere:?}",
            elsewhere.len()
        );
        let mut longest = Duration::ZERO;
        for (number, stream) in streams.into_iter().enumerate() {
            let took = stream
                .join()
                .map_err(|_panic| anyhow::anyhow!("a stream panicked"))?;
            longest = longest.max(
                took.with_context(|| format!("stream {number}, {:.0?} after the start", begun.elapsed()))?,
            );
        }
        anyhow::Ok(longest)
    })?;
    let after = counted(&[site1, site2])?;
    println!(
        "{} MB one way and {} MB the other in {took:.1?}: sums equal, {:.2} Gbit/s in all",
        bytes / 1_000_000,
        bytes / 10_000_000,
        (bytes + bytes / 10) as f64 * 8.0 / took.as_secs_f64() / 1e9
    );
    for site in [site2, site1] {
        let Counts { dropped, reordered } = rough.towards(&site.host)?;
        ensure!(
            dropped > 0 && reordered > 0,
            "towards {}, {dropped} packets were lost and {reordered} reordered: the wire is a good one",
            site.host
        );
        println!(
            "  towards {}: {dropped} packets lost, {reordered} reordered",
            site.host
        );
    }
    let [again, overtaken, damaged] = [0, 1, 2].map(|which| after[which] - before[which]);
    println!("  TCP sent {again} segments again and met {overtaken} that were overtaken");
    ensure!(again > 0, "TCP missed nothing");
    ensure!(damaged == 0, "{damaged} segments arrived with wrong checksums");
    Ok(())
}

/// TCP counters of the containers' kernels: retransmissions, reordered segments, checksum errors
fn counted(sites: &[&Site]) -> Result<[i64; 3]> {
    let mut sums = [0; 3];
    for site in sites {
        let netstat = Netstat::of(site.container.namespace())?;
        let names = ["TcpRetransSegs", "TcpExtTCPSACKReorder", "TcpInCsumErrors"];
        for (sum, name) in sums.iter_mut().zip(names) {
            *sum += netstat.count(name)?;
        }
    }
    Ok(sums)
}

/// Losses may occur only on the wire. If a busy machine does not schedule a daemon for seconds, it loses packets as
/// well, and counts them; a second attempt distinguishes this
fn datagrams_arrive(near: &Site, far: &Site, path: PathKind, rough: &Rough<'_>) -> Result<()> {
    let mut accounts = Vec::new();
    for _attempt in 0..ATTEMPTS {
        let before = [dropped_at(near)?, dropped_at(far)?];
        let (tally, dropped) = datagrams_sent_once(near, far, path, rough)?;
        if u64::from(tally.lost()) <= dropped {
            return is_as_configured(tally, path);
        }
        let account = format!(
            "{} not lost on the wire; {}: {:?}, {}: {:?}",
            u64::from(tally.lost()) - dropped,
            near.host,
            grown(&before[0], &dropped_at(near)?),
            far.host,
            grown(&before[1], &dropped_at(far)?)
        );
        println!("  of these, {account}");
        accounts.push(account);
    }
    bail!("datagrams are lost again and again: {}", accounts.join("; "))
}

/// Drop counters of a host: weaved, its sockets, and its devices
fn dropped_at(site: &Site) -> Result<BTreeMap<String, u64>> {
    let namespace = site.host.namespace();
    let drops = site.host.status()?.drops;
    let mut drops: BTreeMap<String, u64> = drops
        .into_iter()
        .map(|(reason, count)| (reason.to_string(), count))
        .collect();
    drops.insert("sockets".to_owned(), sockets::udp(namespace, PORT)?.dropped);
    let links = namespace.ip_json(&["-s", "link", "show"])?;
    for link in links.as_array().into_iter().flatten() {
        for way in ["rx", "tx"] {
            let name = format!("{} {way}", link["ifname"].as_str().unwrap_or_default());
            drops.insert(name, link["stats64"][way]["dropped"].as_u64().unwrap_or(0));
        }
    }
    Ok(drops)
}

fn grown(before: &BTreeMap<String, u64>, after: &BTreeMap<String, u64>) -> BTreeMap<String, u64> {
    let growth = |(name, now): (&String, &u64)| {
        let grown = now.saturating_sub(before.get(name).copied().unwrap_or(0));
        (grown > 0).then(|| (name.clone(), grown))
    };
    after.iter().filter_map(growth).collect()
}

/// Result of the datagrams, and number of packets lost on the wire meanwhile
fn datagrams_sent_once(near: &Site, far: &Site, path: PathKind, rough: &Rough<'_>) -> Result<(Tally, u64)> {
    let (connection, _took) = near.host.wait_path(&far.host, path, PATIENCE)?;
    let mtu = connection.mtu.context("no MTU")?;
    let before = rough.towards(&far.host)?.dropped;
    let (from, to) = (near.container.namespace(), far.container.namespace());
    let tally = datagrams::exchange(from, to, far.address, DATAGRAMS, mtu - HEADERS)?;
    let dropped = rough.towards(&far.host)?.dropped - before;
    println!(
        "{DATAGRAMS} datagrams of up to {mtu} bytes to {}: {} lost where the wire lost {dropped}, {} late, none damaged or doubled",
        far.host,
        tally.lost(),
        tally.late
    );
    Ok((tally, dropped))
}

fn is_as_configured(tally: Tally, path: PathKind) -> Result<()> {
    // More than five standard deviations.
    let expected = DATAGRAMS * u32::from(ROUGH.loss_per_mille) / 1000;
    ensure!(
        (expected / 2..expected * 2).contains(&tally.lost()),
        "{} datagrams were lost instead of about {expected}",
        tally.lost()
    );
    // The sleeve sends them in batches, and the kernel one by one, mostly with longer gaps than the delay of the wire.
    ensure!(
        tally.late > 0 || path == PathKind::Fastdp,
        "no datagram was overtaken"
    );
    Ok(())
}
