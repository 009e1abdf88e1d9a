//! Each kind of packet passes weaved as it passes the flows.

use std::net::{Ipv4Addr, UdpSocket};

use anyhow::{Context as _, Result, ensure};
use lab::judge::capture;
use lab::judge::frames::Injector;
use lab::judge::transfer::pattern;
use lab::requirement::Kernel;
use lab::site::{Site, full_mesh, ping_all_pairs};
use lab::topology::{Container, Lab};
use lab::wait::{PATIENCE, scaled, wait_until};
use lab::weave::Launch;
use model::{Mac, PathKind};
use nix::sys::socket::{setsockopt, sockopt};

use super::has_all_flows;
use crate::policies::{apply, only};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "slow-path",
    "datagrams of all sizes, offloads and unusual frames arrive as the first packet of their kind, and without flows",
    act,
)
.on(Kernel::OpenVswitch);

/// Longest payload of a UDP datagram
const LONGEST: usize = 65_507;
/// Longest payload that fits an upcall once conntrack has joined its fragments
const LONGEST_IN_UPCALL: usize = 65_489;
/// Lengths of datagrams, and of their segments if the sender offloads them
const DATAGRAMS: [(usize, Option<i32>); 5] = [
    (0, None),
    (1400, None),
    (4000, None),
    (LONGEST_IN_UPCALL, None),
    (60_000, Some(1000)),
];
/// Headers after the addresses of frames that are no IPv4, and whether a guarded container may send them
const FRAMES: [(&[u8], bool); 7] = [
    (&[0x00, 0x2e], true),
    (&[0x00, 0x2e, 0xaa, 0xaa, 3, 0, 0, 0, 0x88, 0xb5], true),
    (&[0x88, 0xb5], true),
    (&[0x88, 0x47, 0, 0, 0x11, 0x40], true),
    (&[0x86, 0xdd], true),
    (&[0x81, 0, 0, 5, 0x88, 0xb5], false),
    (&[0x88, 0xa8, 0, 5, 0x81, 0, 0, 6, 0x88, 0xb5], false),
];

fn act(lab: &mut Lab) -> Result<()> {
    let sites = full_mesh(lab, ["host1", "host2"], &Launch::plain(), PathKind::Fastdp)?;
    ping_all_pairs(&sites)?;
    let [from, to] = &sites;
    // With a policy it needs all flows in place, so it goes before any is deleted.
    datagram_arrives(&sites, (LONGEST, None), || Ok(())).context("the longest datagram")?;
    apply(&from.host, &[only("nobody", "nothing")])?;
    let is_tracking = || Ok(to.host.sh("ovs-dpctl dump-flows weave")?.contains("ct_state("));
    wait_until("both hosts have the policy", PATIENCE, is_tracking)?;
    datagram_arrives(&sites, (LONGEST, None), || Ok(())).context("the longest datagram, with a policy")?;
    all_arrive_without_flows(&sites, true)?;

    from.host.ctl(&["policy", "delete", "nothing"])?;
    for site in &sites {
        let has_none = || Ok(!site.host.ctl(&["status"])?.contains("Policies: 1"));
        wait_until("the policy is gone", PATIENCE, has_none)?;
    }
    all_arrive_without_flows(&sites, false)?;
    for site in &sites {
        // The host has sent nothing, so only a dump can bring its flow back; its counters need one.
        let is_whole = || {
            site.host.connections()?;
            let flows = site.host.sh("ovs-dpctl dump-flows weave")?;
            Ok(flows.contains("recirc_id(0),in_port(0),"))
        };
        wait_until("weaved restores the flows that had no miss", PATIENCE, is_whole)?;
        has_all_flows(&site.host)?;
    }
    Ok(())
}

fn all_arrive_without_flows(sites: &[Site; 2], has_policy: bool) -> Result<()> {
    let without_flows = || {
        sites
            .iter()
            .try_for_each(|site| site.host.sh("ovs-dpctl del-flows weave").map(drop))
    };
    for datagram in DATAGRAMS {
        datagram_arrives(sites, datagram, without_flows)
            .with_context(|| format!("{datagram:?}, with a policy: {has_policy}"))?;
    }
    frames_arrive(sites, has_policy, without_flows)
}

fn datagram_arrives(
    [from, to]: &[Site; 2],
    (length, segment): (usize, Option<i32>),
    prepare: impl Fn() -> Result<()>,
) -> Result<()> {
    let bind = |site: &Site| {
        let namespace = site.container.namespace();
        namespace.enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 9))?))
    };
    let (sender, receiver) = (bind(from)?, bind(to)?);
    receiver.set_read_timeout(Some(scaled(PATIENCE)))?;
    setsockopt(&receiver, sockopt::RcvBufForce, &(1 << 20))?;
    if let Some(segment) = segment {
        setsockopt(&sender, sockopt::UdpGsoSegment, &segment)?;
    }
    let sent = pattern(length);
    prepare()?;
    sender.send_to(&sent, (to.address, 9))?;
    let mut received = Vec::new();
    let mut buffer = vec![0; LONGEST];
    loop {
        let part = receiver.recv(&mut buffer).context("a datagram is lost")?;
        received.extend_from_slice(&buffer[..part]);
        if received.len() >= length {
            break;
        }
    }
    // Segments that miss may be overtaken by later ones.
    ensure!(
        received.len() == length && (segment.is_some() || received == sent),
        "the datagram differs"
    );
    Ok(())
}

fn frames_arrive([from, to]: &[Site; 2], has_policy: bool, prepare: impl Fn() -> Result<()>) -> Result<()> {
    let [source, destination] = [from, to].map(|site| anyhow::Ok(site.container.mac()?.parse::<Mac>()?));
    let (source, destination) = (source?, destination?);
    let injector = Injector::open(from.container.namespace(), Container::INTERFACE)?;
    let filter = format!("ether src {source} and not ip and not arp");
    let capturing = capture::start(
        to.container.namespace(),
        Container::INTERFACE,
        &filter,
        to.host.files(),
    )?;
    for (header, _is_allowed) in FRAMES
        .into_iter()
        .filter(|(_header, is_allowed)| *is_allowed || !has_policy)
    {
        let frame = [&destination.octets(), &source.octets(), header, &pattern(46)].concat();
        prepare()?;
        injector.send(&frame)?;
        let has_arrived = || Ok(capturing.frames_so_far()?.contains(&frame));
        wait_until(
            &format!("the frame with {header:02x?} arrives"),
            PATIENCE,
            has_arrived,
        )?;
    }
    Ok(())
}
