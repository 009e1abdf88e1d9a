//! Full load from all CPUs: the order of datagrams that take different ways, and the content of streams.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use lab::judge::stream;
use lab::parallel::at_once;
use lab::topology::Lab;
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::MEETING;
use nix::sched::{CpuSet, sched_setaffinity};
use nix::sys::socket::{setsockopt, sockopt};
use nix::unistd::Pid;

use super::stage::{Part, SERVICES, Stage};

/// Time of the load for each setting of the cards
const LASTS: Duration = Duration::from_secs(20);

/// Lengths of consecutive messages: most skip the tunnel, one is sent in fragments, and one as a GSO packet
const LENGTHS: [usize; 8] = [8, 200, 8, 1200, 3000, 8, 8, SEGMENTS * SEGMENT];
const SEGMENTS: usize = 5;
const SEGMENT: usize = 1000;

/// Number of messages with the shortest length between two rounds of [`LENGTHS`]
const SHORT_ONES: usize = 200;

/// Lengths of the datagrams of a burst, and the number of bursts
const BURST: [usize; 6] = [1200, 8, 600, 9, 200, 10];
const BURSTS: u64 = 600;

/// Bytes of one stream
const STREAM: u64 = 32 << 20;

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    let [near, far, _] = &stage.sites;
    stage.wait_skipped(&stage.service_pools()?)?;
    streams_skip_the_far_tunnel(&stage)?;
    let cpus = std::thread::available_parallelism()?.get();
    // With GRO and without TSO, a veth pair segments and merges packets as a card does.
    for offloads in [
        "tx on",
        "gro on tso off tx-udp_tnl-segmentation off tx-udp_tnl-csum-segmentation off",
    ] {
        for site in [near, far] {
            site.host.sh(&format!("ethtool -K eth0 {offloads} >/dev/null"))?;
        }
        let until = Instant::now() + LASTS;
        let load = |number: &usize| match [far.address, SERVICES[0]].get(*number) {
            Some(address) => keep_order(&stage, *address, number % cpus, until),
            None => {
                while Instant::now() < until {
                    let [from, to] = [near, far].map(|site| site.container.namespace());
                    stream::tcp(from, to, far.address, (*number as u64, STREAM), MEETING)?;
                }
                Ok(())
            }
        };
        at_once(&[0, 1, 2], load)?;
    }
    Ok(())
}

/// Long segments skip the tunnel of the receiver, unless its container may pass them on
fn streams_skip_the_far_tunnel(stage: &Stage) -> Result<()> {
    let [near, far, _] = &stage.sites;
    let [from, to] = [near, far].map(|site| site.container.namespace());
    // The answers of a machine behind a router have lost one.
    for (hop_limit, is_skipped) in [("63", false), ("64", true)] {
        to.sysctl("ipv4/ip_default_ttl", hop_limit)?;
        wait_for("the stream takes its way", PATIENCE, || {
            let read = || at_once(&stage.members(), |host| Part::Tunnel.packets(host));
            let before = read()?;
            stream::tcp(from, to, far.address, (0, 4 * STREAM), MEETING)?;
            let after = read()?;
            let [sent, received] = [0, 1].map(|host| after[host] - before[host]);
            let finding = format!("with a TTL of {hop_limit}, the tunnels saw {sent} and {received} packets");
            ensure!((2 * received < sent) == is_skipped, finding);
            Ok(Look::Done(()))
        })?;
    }
    Ok(())
}

/// Sends bursts of short and long datagrams over an idle link; all have to arrive in order, and most without the tunnel
pub(super) fn bursts_keep_order(stage: &Stage) -> Result<()> {
    let [near, far, _] = &stage.sites;
    stage.wait_skipped(&stage.service_pools()?)?;
    let sender = near
        .container
        .namespace()
        .enter(|| Ok(UdpSocket::bind((near.address, 0))?))?;
    let receiver = far
        .container
        .namespace()
        .enter(|| Ok(UdpSocket::bind((far.address, 0))?))?;
    receiver.set_read_timeout(Some(MEETING))?;
    let before = Part::Tunnel.packets(&far.host)?;
    for _burst in 0..BURSTS {
        for length in BURST {
            sender.send_to(&vec![0; length], receiver.local_addr()?)?;
        }
        for expected in BURST {
            let length = receiver.recv(&mut [0; 1500])?;
            ensure!(
                length == expected,
                "a datagram of {length} bytes has overtaken one of {expected}"
            );
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    let seen = Part::Tunnel.packets(&far.host)? - before;
    ensure!(
        seen < BURSTS,
        "the far tunnel saw {seen} datagrams of {BURSTS} bursts"
    );
    Ok(())
}

/// Sends numbered datagrams from one CPU; fails if one overtakes another, or if few have skipped the tunnel
fn keep_order(stage: &Stage, address: Ipv4Addr, cpu: usize, until: Instant) -> Result<()> {
    let [near, far, _] = &stage.sites;
    let bind = || Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?);
    let sender = near.container.namespace().enter(bind)?;
    let receiver = far.container.namespace().enter(bind)?;
    sender.connect((address, receiver.local_addr()?.port()))?;
    receiver.set_nonblocking(true)?;
    stage.count_requests(sender.local_addr()?)?;
    let mut own = CpuSet::new();
    own.set(cpu)?;
    sched_setaffinity(Pid::from_raw(0), &own)?;

    let (mut sent, mut received, mut latest) = (0_u64, 0_u64, 0_u64);
    let mut buffer = [0; SEGMENTS * SEGMENT];
    while Instant::now() < until {
        for length in LENGTHS.into_iter().chain([LENGTHS[0]; SHORT_ONES]) {
            let segment = if length == buffer.len() { SEGMENT } else { length };
            for datagram in buffer[..length].chunks_mut(segment) {
                sent += 1;
                datagram[..8].copy_from_slice(&sent.to_be_bytes());
            }
            if segment < length {
                setsockopt(&sender, sockopt::UdpGsoSegment, &(SEGMENT as i32))?;
                sender.send(&buffer[..length])?;
                setsockopt(&sender, sockopt::UdpGsoSegment, &0)?;
            } else {
                sender.send(&buffer[..length])?;
            }
        }
        loop {
            let mut number = [0; 8];
            match receiver.recv(&mut number) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                other => other?,
            };
            let number = u64::from_be_bytes(number);
            ensure!(
                number > latest,
                "to {address}, datagram {number} came after {latest}"
            );
            (latest, received) = (number, received + 1);
        }
    }
    let seen = stage.seen(Part::Tunnel, sender.local_addr()?)?;
    println!("to {address}: {received} of {sent} datagrams, all in order; the tunnels saw {seen:?}");
    ensure!(2 * received > sent, "most datagrams to {address} are lost");
    ensure!(
        seen.iter().all(|seen| 2 * seen < sent),
        "most datagrams to {address} took the usual way"
    );
    Ok(())
}
