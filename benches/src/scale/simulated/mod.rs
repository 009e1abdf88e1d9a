//! One real, full host among many simulated ones.
//!
//! ```text
//!   weaved ◄── TCP and heartbeats ──► up to 8 neighbors ◄── calls ── all peers
//! ```
//! A host costs what it receives. The peers write and sign their state with the machines of the product, but share one
//! copy of it, and send no frames.

mod neighbor;
mod network;
mod peer;
mod records;
mod sleeve;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::topology::{Host, Lab};
use lab::weave::{Launch, PORT};

use self::network::Network;
use super::workload::{CONTAINERS, Costs, PERIOD, Workload, apply_policies, cpu_time, wait_names};
use crate::idle::resident_memory;
use crate::table::{Figures, Table};

/// The middle of all names: a low one would be the parent in most trees, and a high one in few
const NAME: &str = "82:00:00:00:00:01";

/// Number of single starts in a period
const STARTS: u32 = 60;

/// Number of addresses that nft lists within a few seconds
const MAX_LISTED: usize = 20_000;

/// Number of starts and stops in a period, at the 20 a second for which Kubernetes is tested
const CHANGES: u32 = 20 * PERIOD.as_secs() as u32;

/// Measures a weaved among these numbers of peers; reports progress to `log`
pub fn measure(sizes: &[u16], log: fn(&str)) -> Result<Table> {
    let mut runs = Vec::new();
    for &peers in sizes {
        runs.push((peers.into(), measure_among(&mut Lab::new()?, peers, log)?));
    }
    Ok(Table::of_sizes("simulated peers", &runs))
}

fn measure_among(lab: &mut Lab, peers: u16, log: fn(&str)) -> Result<Figures> {
    log(&format!("{peers} peers: creating their containers"));
    let [host, others, newcomer] = &lab.hosts_on_segment(["real", "others", "newcomer"])?;
    let mut network = Network::new(NAME.parse()?, peers)?;
    let founders = Vec::from_iter(network.names.iter().map(ToString::to_string)).join(",");
    let launch = Launch::plain()
        .flag("--mesh=sparse")
        .flag("--no-discovery")
        .flag(&format!("--ipalloc-init=seed={founders}"));
    // On the real host, nft would read all sets of the policies first, which takes many seconds.
    Costs::start_counting(others, "output")?;
    host.launch(&launch.clone().flag(&format!("--name={NAME}")))?;
    log(&format!("weaved, process {}, joins them", host.weaved_pid()?));
    let address = SocketAddr::from((host.address()?, PORT));
    let short_id = host.short_id()?;
    others.namespace().enter(|| network.connect(address, short_id))?;
    let names = network.container_count();
    let _containers = network.serve_during(|| {
        wait_names(host, names)?;
        log("attaching containers");
        let containers = (0..CONTAINERS)
            .map(|number| Workload(number).attach(host))
            .collect::<Result<Vec<_>>>()?;
        log("applying policies");
        apply_policies(host)?;
        wait_calm(host)?;
        Ok(containers)
    })?;
    let mut figures = measure_changes([host, others], &mut network, log)?;
    let names = network.container_count() + CONTAINERS as usize;
    network.serve_during(|| {
        wait_names(host, names)?;
        let before = cpu_time(host)?;
        host.ctl(&["status", "--check"])?;
        figures.push((
            "CPU for a status, ms",
            (cpu_time(host)? - before).as_secs_f64() * 1e3,
        ));
        log("another real host joins through it");
        let begun = Instant::now();
        newcomer.launch(&launch.peer(host.address()?))?;
        wait_names(newcomer, names)?;
        figures.push(("a newcomer has all names, s", begun.elapsed().as_secs_f64()));
        figures.push((
            "peak memory, MB",
            host.weaved_peak_kilobytes()? as f64 * 1024.0 / 1e6,
        ));
        Ok(figures)
    })
}

fn measure_changes(
    ends @ [host, _others]: [&Host; 2],
    network: &mut Network,
    log: fn(&str),
) -> Result<Figures> {
    log("at rest");
    let rest = period(ends, network, 1, |_network, _step| Ok(()))?;
    log("single starts");
    let mut last = None;
    let single = period(ends, network, STARTS, |network, _step| {
        network.start().map(|address| last = Some(address))
    })?;
    log("20 changes a second");
    let busy = period(ends, network, CHANGES, |network, step| {
        if step % 2 == 0 {
            network.start().map(drop)
        } else {
            network.stop()
        }
    })?;
    // A weaved that ignored the labels would be cheap too.
    if network.container_count() <= MAX_LISTED {
        let last = last.context("no start")?.to_string();
        let rules = network.serve_during(|| host.namespace().output(&["nft", "list", "ruleset"]))?;
        ensure!(
            rules.split([' ', ',', '\t', '-']).any(|word| word == last),
            "the rules in the kernel lack {last}"
        );
    }
    Ok(vec![
        ("containers", network.container_count() as f64),
        ("CPU at rest, % of a core", rest.cpu_percent()),
        (
            "CPU for another host's start, ms",
            single.above(rest, STARTS).cpu_ms,
        ),
        ("CPU at 20 changes a second, % of a core", busy.cpu_percent()),
        ("the same, relative to rest", busy.cpu_ms / rest.cpu_ms),
        (
            "gossip for one of these changes, kB",
            busy.above(rest, CHANGES).gossip_bytes / 1e3,
        ),
        ("resident memory, MB", resident_memory(host.weaved_pid()?)?),
    ])
}

/// Returns the costs of a period with so many evenly spread steps
fn period(
    [host, others]: [&Host; 2],
    network: &mut Network,
    steps: u32,
    mut act: impl FnMut(&mut Network, u32) -> Result<()>,
) -> Result<Costs> {
    Costs::during(std::slice::from_ref(host), std::slice::from_ref(others), || {
        let begun = Instant::now();
        (0..steps).try_for_each(|step| {
            act(network, step)?;
            network.serve_until(begun + PERIOD * (step + 1) / steps)
        })
    })
}

/// Waits until weaved has used less than a twentieth of a core for some seconds
fn wait_calm(host: &Host) -> Result<()> {
    const WATCH: Duration = Duration::from_secs(10);
    lab::wait::wait_until("weaved is calm", 4 * PERIOD, || {
        let before = cpu_time(host)?;
        std::thread::sleep(WATCH);
        Ok(cpu_time(host)? - before < WATCH / 20)
    })
    .map(drop)
}
