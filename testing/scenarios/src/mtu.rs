//! Underlays with several MTUs and without ICMP: weaved finds the MTU of each path, and no oversize packet is
//! silently lost.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use api::PathReason;
use lab::fault::{self, Traffic};
use lab::judge::transfer;
use lab::requirement::Kernel;
use lab::site::Site;
use lab::topology::{Container, ETHERNET, Lab};
use lab::wait::PATIENCE;
use lab::weave::{Launch, MEETING};
use model::PathKind;

use crate::scenario::Scenario;

pub(crate) const BY_FASTDP: Scenario = Scenario::new(
    "mtu",
    "the MTU of each path is found without ICMP; no oversize packet is silently lost",
    by_fastdp,
)
.on(Kernel::OpenVswitch);

pub(crate) const BY_THE_SLEEVE: Scenario =
    Scenario::new("mtu-of-the-sleeve", "the same over the sleeve", by_the_sleeve);

pub(crate) const ON_A_BRIDGE: Scenario = Scenario::new(
    "mtu-on-a-bridge",
    "a bridge uses narrow paths if the kernel knows their MTU; no oversize packet is silently lost",
    on_a_bridge,
)
.on(Kernel::Plain);

const JUMBO: u16 = 9000;
const SMALL: u16 = 1450;
/// MTU between two routers, not visible on the devices of either host
const HIDDEN: u16 = 1400;

/// Longer than every path except one
const DATAGRAM: usize = 8000;
const DATAGRAMS: usize = 5;

const SHORT: Duration = Duration::from_millis(20);

fn by_fastdp(lab: &mut Lab) -> Result<()> {
    // Outer IPv4, UDP and VXLAN headers, and the inner Ethernet header.
    found_and_kept(lab, &Launch::plain(), PathKind::Fastdp, 50)
}

fn by_the_sleeve(lab: &mut Lab) -> Result<()> {
    let launch = Launch::plain().flag("--no-fastdp");
    // Outer IPv4 and UDP headers, the sleeve's 16 and 4, and the inner Ethernet header.
    found_and_kept(lab, &launch, PathKind::Sleeve, 62)
}

/// A full mesh, because relayed frames take the sleeve: a wide link, a narrow one, and one with a narrow part between
/// two routers
fn on_a_bridge(lab: &mut Lab) -> Result<()> {
    let sites = ["a", "b", "c"].map(|name| Site::create(lab, name));
    let [a, b, c] = sites;
    let (a, b, c) = (a?, b?, c?);
    lab.link(&a.host, &b.host, JUMBO)?;
    lab.link(&b.host, &c.host, SMALL)?;
    let to_a = hidden_link(lab, &a, &c)?;

    // Without it, containers of c would have a smaller MTU than others.
    let launch = Launch::plain().flag(&format!("--mtu={}", JUMBO - 62));
    a.host.launch(&launch)?;
    b.host
        .launch(&launch.clone().peer(a.host.address_for(&b.host)?))?;
    c.host
        .launch(&launch.peer(to_a).peer(b.host.address_for(&c.host)?))?;
    let sites = [a, b, c];
    let [a, b, c] = &sites;
    for (one, other, underlay) in [(a, b, JUMBO), (b, c, SMALL), (a, c, HIDDEN)] {
        for (near, far) in [(one, other), (other, one)] {
            near.host
                .wait_mtu(&far.host, PathKind::Fastdp, underlay - 50, MEETING)?;
        }
    }
    sites.iter().try_for_each(Site::attach)?;
    for (near, far) in pairs(&sites) {
        every_size_arrives(near, far, path_mtu(near, far, a)?.min(mtu_of(far)?))?;
    }
    routers_become_silent(a, c)
}

/// All kernels forget the MTU that the routers have reported, and receive no other report
fn routers_become_silent(a: &Site, c: &Site) -> Result<()> {
    let witness = a.witness(c)?;
    for site in [a, c] {
        // In place until the lab ends.
        let _filtered = fault::filter(&site.host, Traffic::IcmpUnreachable)?;
        site.host.namespace().ip(&["route", "flush", "cache"])?;
        forget_mtus(site)?;
    }
    let cut = Instant::now();
    stream_arrives(a, c)?;
    println!("silent routers: 1 MiB arrived within {:.1?}", cut.elapsed());
    for (near, far) in [(a, c), (c, a)] {
        let what = "by the sleeve because of the MTU";
        near.host
            .wait_connection(&far.host, what, MEETING, |connection| {
                connection.path == Some(PathKind::Sleeve)
                    && connection.reason_id == Some(PathReason::SmallMtu)
            })?;
    }
    witness.takes(PathKind::Sleeve)?;
    for (near, far) in [(a, c), (c, a)] {
        every_size_arrives(near, far, path_mtu(near, far, a)?.min(mtu_of(far)?))?;
    }
    Ok(())
}

/// Connects two sites by two routers with a narrow link between them; returns the address of the first site
fn hidden_link(lab: &mut Lab, one: &Site, other: &Site) -> Result<Ipv4Addr> {
    let [near, far] = [lab.router("r1")?, lab.router("r2")?];
    lab.link(&one.host, &near, ETHERNET)?;
    lab.link(&near, &far, HIDDEN)?;
    lab.link(&far, &other.host, ETHERNET)?;
    let [to_one, to_other] = [one.host.address_for(&near)?, other.host.address_for(&far)?];
    one.host.route(to_other, &near)?;
    near.route(to_other, &far)?;
    far.route(to_one, &near)?;
    other.host.route(to_one, &far)?;
    Ok(to_one)
}

fn found_and_kept(lab: &mut Lab, launch: &Launch, path: PathKind, overhead: u16) -> Result<()> {
    let sites = ["a", "b", "c"].map(|name| Site::create(lab, name));
    let [a, b, c] = sites;
    let (a, b, c) = (a?, b?, c?);
    let d = Site::create(lab, "d")?;
    lab.link(&a.host, &b.host, JUMBO)?;
    lab.link(&a.host, &c.host, ETHERNET)?;
    lab.link(&b.host, &c.host, SMALL)?;
    let to_a = hidden_link(lab, &a, &d)?;
    for host in [&a.host, &b.host, &c.host, &d.host] {
        // In place until the lab ends.
        let _filtered = fault::filter(host, Traffic::IcmpUnreachable)?;
    }

    let launch = launch.clone().flag("--no-discovery");
    a.host.launch(&launch)?;
    b.host
        .launch(&launch.clone().peer(a.host.address_for(&b.host)?))?;
    c.host.launch(
        &launch
            .clone()
            .peer(a.host.address_for(&c.host)?)
            .peer(b.host.address_for(&c.host)?),
    )?;
    d.host.launch(&launch.peer(to_a))?;
    let paths = [
        (&a, &b, JUMBO),
        (&a, &c, ETHERNET),
        (&b, &c, SMALL),
        (&a, &d, HIDDEN),
    ];
    for (one, other, underlay) in paths {
        for (near, far) in [(one, other), (other, one)] {
            let wanted = underlay - overhead;
            let took = near.host.wait_mtu(&far.host, path, wanted, MEETING)?;
            println!(
                "{} to {}: underlay {underlay}, path {wanted}, known after {took:.1?}",
                near.host, far.host
            );
        }
    }
    let sites = [a, b, c, d];
    sites.iter().try_for_each(Site::attach)?;
    for (near, far) in pairs(&sites) {
        // The last hop is the interface of the far container.
        let mtu = path_mtu(near, far, &sites[0])?.min(mtu_of(far)?);
        every_size_arrives(near, far, mtu)?;
    }
    Ok(())
}

/// Sends packets of many sizes from one container to another, by a path with this MTU: none is silently lost
pub(crate) fn every_size_arrives(near: &Site, far: &Site, path_mtu: u32) -> Result<()> {
    fragments_arrive(near, far)?;
    big_pings_are_answered(near, far, path_mtu)?;
    bytes_arrive(near, far)
}

fn pairs(sites: &[Site]) -> impl Iterator<Item = (&Site, &Site)> {
    let all = sites
        .iter()
        .flat_map(|near| sites.iter().map(move |far| (near, far)));
    all.filter(|(near, far)| near.address != far.address)
}

/// Without "don't fragment" no packet is lost, and no ICMP error is necessary, for packets up to the MTU of the
/// sender's device and for the fragments of longer ones
fn fragments_arrive(near: &Site, far: &Site) -> Result<()> {
    let from = near.container.namespace();
    forget_mtus(near)?;
    let longest = mtu_of(near)?;
    for size in [longest - 28, longest + 500] {
        near.ping(far, |ping| ping.count(2).every(SHORT).payload(size))?
            .all_answered()
            .with_context(|| format!("a payload of {size} from {} to {}", near.host, far.host))?;
    }
    // Sockets created from here on do not set the bit.
    from.sysctl("ipv4/ip_no_pmtu_disc", "1")?;
    let arrived = datagrams_arrive(near, far, "without the bit");
    from.sysctl("ipv4/ip_no_pmtu_disc", "0")?;
    arrived
}

fn datagrams_arrive(near: &Site, far: &Site, how: &str) -> Result<()> {
    for number in 0..DATAGRAMS {
        transfer::udp(
            near.container.namespace(),
            far.container.namespace(),
            far.address,
            &transfer::pattern(DATAGRAM + number),
            PATIENCE,
        )
        .with_context(|| format!("datagram {number} from {} to {} {how}", near.host, far.host))?;
    }
    Ok(())
}

/// Packets with "don't fragment" get a reply or an ICMP error with the MTU of the path, for every size that the
/// sender may use
fn big_pings_are_answered(near: &Site, far: &Site, path_mtu: u32) -> Result<()> {
    let longest = mtu_of(near)?;
    let sizes = [1300, 1400, 1450, 4000];
    for size in sizes.into_iter().filter(|size| *size < longest).chain([longest]) {
        forget_mtus(near)?;
        let send = |size| near.ping(far, |ping| ping.count(2).every(SHORT).whole_packets_of(size));
        let mut pings = send(size)?;
        if let Some(&of_route) = pings
            .told_mtus
            .last()
            .filter(|mtu| (path_mtu + 1..size).contains(mtu))
        {
            // The kernel has answered too, like the first of two routers before narrower links.
            forget_mtus(near)?;
            pings = send(of_route)?;
        }
        let told: Vec<u32> = pings.told_mtus.iter().copied().collect();
        let is_right = if size > path_mtu {
            pings.received == 0 && told == [path_mtu]
        } else {
            pings.lost() == 0 && pings.too_big.is_empty()
        };
        ensure!(
            is_right,
            "packets of {size} from {} (MTU {longest}) to {}, by a path of {path_mtu}: {pings:?}",
            near.host,
            far.host
        );
    }
    Ok(())
}

fn bytes_arrive(near: &Site, far: &Site) -> Result<()> {
    // After the pings, the sender's kernel knows the path; a stream has to discover it again.
    datagrams_arrive(near, far, "with the path known")?;
    forget_mtus(near)?;
    stream_arrives(near, far)
}

fn stream_arrives(near: &Site, far: &Site) -> Result<()> {
    transfer::tcp(
        near.container.namespace(),
        far.container.namespace(),
        far.address,
        &transfer::pattern(1 << 20),
        PATIENCE,
    )
    .with_context(|| format!("1 MiB from {} to {}", near.host, far.host))?;
    Ok(())
}

/// Returns the MTU of the path from one host to another from the status, through `a` if they are not neighbors
fn path_mtu(near: &Site, far: &Site, a: &Site) -> Result<u32> {
    let hop = |from: &Site, to: &Site| -> Result<Option<u32>> {
        let connection = from.host.connection_to(&to.host)?;
        Ok(connection.and_then(|found| found.mtu).map(u32::from))
    };
    if let Some(mtu) = hop(near, far)? {
        return Ok(mtu);
    }
    let hops = [hop(near, a)?, hop(a, far)?].into_iter();
    hops.map(|mtu| mtu.context("a hop without an MTU"))
        .reduce(|one, other| Ok(one?.min(other?)))
        .context("no hops")?
}

fn mtu_of(site: &Site) -> Result<u32> {
    let line = ["link", "show", "dev", Container::INTERFACE];
    let links = site.container.namespace().ip_json(&line)?;
    let mtu = links[0]["mtu"].as_u64();
    mtu.and_then(|mtu| u32::try_from(mtu).ok()).context("no MTU")
}

/// Flushes the path MTUs in the container's kernel
fn forget_mtus(site: &Site) -> Result<()> {
    let line = ["route", "flush", "cache"];
    site.container.namespace().ip(&line).map(drop)
}
