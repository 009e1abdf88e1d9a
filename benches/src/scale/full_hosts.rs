//! Real hosts, of which one is full: the cost of a start for the others, and the frames that reach bystanders.

use std::net::{Ipv4Addr, UdpSocket};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::namespace::enter;
use lab::topology::{Host, Lab};

use super::network::{Setup, create, for_all, start_all};
use super::workload::{CONTAINERS, Costs, PERIOD, Running, UDP_PORT, Workload, apply_policies, wait_names};
use crate::idle::resident_memory;
use crate::series::Series;
use crate::table::{Figures, Table};

/// Number of measured starts; they are a second apart, so that no two share a packet
const STARTS: u32 = 26;

/// Number of ARP requests, and of multicast datagrams
const FRAMES: usize = 20;

const GROUP: Ipv4Addr = Ipv4Addr::new(239, 1, 1, 1);

/// Time for the delayed effects of a change
const SETTLE: Duration = Duration::from_secs(12);

/// Measures networks with these numbers of hosts; reports progress to `log`
pub fn measure(sizes: &[u8], log: fn(&str)) -> Result<Table> {
    let run = |hosts| Ok((hosts, measure_network(&mut Lab::new()?, hosts, log)?));
    let runs: Result<Vec<_>> = sizes.iter().copied().map(usize::from).map(run).collect();
    Ok(Table::of_sizes("real hosts", &runs?))
}

fn measure_network(lab: &mut Lab, count: usize, log: fn(&str)) -> Result<Figures> {
    log(&format!("{count} hosts: starting"));
    let (_sites, hosts) = create(lab, count)?;
    for_all(&hosts, |host| Costs::start_counting(host, "input"))?;
    ensure!(start_all(&hosts, &Setup::pruning())?, "the hosts do not agree");
    let (full, others) = hosts.split_last().context("a network has hosts")?;
    log("attaching containers");
    let places = others
        .iter()
        .chain(std::iter::repeat_n(full, CONTAINERS as usize));
    let mut containers = (0..)
        .zip(places)
        .map(|(number, host)| Workload(number).attach(host))
        .collect::<Result<Vec<_>>>()?;
    log("ARP and multicast");
    let mut figures = count_bystanders(&containers)?;
    apply_policies(full)?;
    // The gossip that follows the first policy and the contacts above must not count as that at rest.
    sleep(SETTLE + 2 * PERIOD);
    log("at rest");
    let rest = Costs::during(others, others, || {
        sleep(PERIOD);
        Ok(())
    })?;
    log("starts");
    let mut attach_ms = 0.0;
    let busy = Costs::during(others, others, || {
        attach_ms = time_starts(full, &mut containers)?;
        Ok(())
    })?;
    for_all(others, lower_priority)?;
    let preferred_attach_ms = time_starts(full, &mut containers)?;
    for_all(others, |host| wait_names(host, containers.len()))?;
    let start = busy.above(rest, STARTS);
    figures.extend([
        ("gossip to another host for a start, kB", start.gossip_bytes / 1e3),
        ("CPU of another host for a start, ms", start.cpu_ms),
        ("median attach, ms", attach_ms),
        (
            "the same, while the other hosts yield the CPUs",
            preferred_attach_ms,
        ),
        ("CPU of another host at rest, % of a core", rest.cpu_percent()),
        (
            "resident memory of the full host, MB",
            resident_memory(full.weaved_pid()?)?,
        ),
    ]);
    Ok(figures)
}

/// Starts containers for one period; returns the median time of an attach, in ms
fn time_starts(host: &Host, containers: &mut Vec<Running>) -> Result<f64> {
    let mut attach_ms = Series::default();
    let begun = Instant::now();
    for start in 1..=STARTS {
        let container = Workload(containers.len() as u32).attach(host)?;
        attach_ms.push(container.attach_time.as_secs_f64() * 1e3);
        containers.push(container);
        sleep(Duration::from_secs(start.into()).saturating_sub(begun.elapsed()));
    }
    sleep(PERIOD.saturating_sub(begun.elapsed()));
    attach_ms.median().context("no start")
}

/// Lets a weaved run only while others do not; a start then takes longer only if it waits for that host
///
/// All hosts share the CPUs of this machine, and they take in a new container while its attach still runs.
fn lower_priority(host: &Host) -> Result<()> {
    let pid = host.weaved_pid()?;
    // With automatic groups, the kernel first divides the time among sessions.
    let group = std::fs::read_to_string(format!("/proc/{pid}/autogroup")).ok();
    if group != std::fs::read_to_string("/proc/self/autogroup").ok() {
        std::fs::write(format!("/proc/{pid}/autogroup"), "19")?;
    }
    host.sh(&format!("chrt --all-tasks --idle --pid 0 {pid}"))
        .map(drop)
}

/// Has the first container greet the last ones, and then send to a group that one of these has joined
fn count_bystanders(containers: &[Running]) -> Result<Figures> {
    let (client, others) = containers.split_first().context("no container")?;
    let (bystanders, servers) = others.split_at(others.len() - FRAMES);
    let sender = client.socket(SETTLE)?;
    let sockets = servers
        .iter()
        .map(|server| server.socket(SETTLE))
        .collect::<Result<Vec<_>>>()?;
    let member = &sockets[0];
    member.join_multicast_v4(&GROUP, &servers[0].address)?;
    sleep(SETTLE);
    let deliver = |address: Ipv4Addr, receiver: &UdpSocket| -> Result<()> {
        sender.send_to(b"x", (address, UDP_PORT))?;
        receiver
            .recv(&mut [0])
            .map(drop)
            .with_context(|| format!("a datagram to {address} is lost"))
    };
    let at_first = received_frames(bystanders)?;
    servers
        .iter()
        .zip(&sockets)
        .try_for_each(|(server, socket)| deliver(server.address, socket))?;
    let after_arp = received_frames(bystanders)?;
    (0..FRAMES).try_for_each(|_datagram| deliver(GROUP, member))?;
    let after_multicast = received_frames(bystanders)?;
    Ok(vec![
        ("bystanders", bystanders.len() as f64),
        (
            "their frames for one ARP request",
            (after_arp - at_first) / FRAMES as f64,
        ),
        (
            "their frames for one multicast datagram",
            (after_multicast - after_arp) / FRAMES as f64,
        ),
    ])
}

/// Returns the frames of any kind that these containers have received, including those on their way
fn received_frames(containers: &[Running]) -> Result<f64> {
    sleep(Duration::from_secs(1));
    let read = || {
        let devices = std::fs::read_to_string("/proc/thread-self/net/dev")?;
        let frames = devices
            .split_once("ethwe:")
            .and_then(|(_others, counters)| counters.split_whitespace().nth(1));
        Ok(frames.context("a container has no interface")?.parse::<f64>()?)
    };
    containers
        .iter()
        .map(|container| enter(&container.path, read))
        .sum()
}
