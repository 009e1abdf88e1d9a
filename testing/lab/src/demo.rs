//! The demonstration: three hosts on each path that this kernel has.
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::net::Ipv4Addr;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use model::PathKind;

use crate::diagnose::diagnosis;
use crate::judge::{iperf, ovs};
use crate::namespace::sweep_dead;
use crate::requirement::is_guest;
use crate::resolving;
use crate::signals::clean_up_on_signals;
use crate::site::{Site, on_one_network, ping_all_pairs};
use crate::topology::{ETHERNET, Lab};
use crate::weave::{Launch, describe, launch_mesh};

const STREAM: Duration = Duration::from_secs(3);

/// Runs the demonstration; fails if any step fails
pub fn run() -> Result<ExitCode> {
    sweep_dead()?;
    clean_up_on_signals()?;
    let switch = if ovs::is_here() {
        "the kernel's Open vSwitch datapath"
    } else {
        "VXLAN devices on a bridge"
    };
    shown(&Round {
        title: switch,
        launch: Launch::plain(),
        path: PathKind::Fastdp,
        reason: None,
    })?;
    // A guest is there for Open vSwitch. The sleeve runs on the machine's own kernel, and faster.
    if is_guest() {
        return Ok(ExitCode::SUCCESS);
    }
    shown(&Round {
        title: "with a password",
        launch: Launch::plain().password("correct horse battery staple"),
        path: PathKind::Sleeve,
        reason: Some("encrypt"),
    })?;
    Ok(ExitCode::SUCCESS)
}

struct Round {
    title: &'static str,
    launch: Launch,
    path: PathKind,
    /// Expected part of the reason for the path
    reason: Option<&'static str>,
}

fn shown(round: &Round) -> Result<()> {
    println!("\n── {}", round.title);
    let mut lab = Lab::new()?;
    round
        .run(&mut lab)
        .inspect_err(|_error| eprintln!("{}", diagnosis(&lab)))
}

impl Round {
    fn run(&self, lab: &mut Lab) -> Result<()> {
        let progress = Progress::start();
        let mut sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
        progress.note("three hosts on one network, a container for each");
        let hosts = sites.each_ref().map(|site| &site.host);
        launch_mesh(&hosts, &self.launch, self.path)?;
        progress.note("weaved runs on each, all are connected");
        for site in &mut sites {
            site.address = attach(site)?;
        }
        progress.note("the containers are attached, with addresses that weaved chose");
        for from in &sites {
            for to in sites.iter().filter(|to| to.address != from.address) {
                ping_by_name(lab, from, to)?;
            }
        }
        progress.note("every container has pinged every other by its name");
        let [site1, site2, _site3] = &sites;
        let pings = ping_all_pairs(&sites)?;
        progress.note("and by its address");
        let overlay = site1.iperf(site2, STREAM)?;
        progress.note("one TCP stream from a container to another");
        let underlay = iperf::measure(
            site1.host.namespace(),
            site2.host.namespace(),
            site2.host.address()?,
            STREAM,
        )?;
        progress.note("one TCP stream from a host to another");

        let (sent, received) = pings.iter().fold((0, 0), |(sent, got), each| {
            (sent + each.sent, got + each.received)
        });
        let trips: Vec<Duration> = pings.iter().filter_map(|each| each.round_trip).collect();
        let mean = trips.iter().sum::<Duration>() / u32::try_from(trips.len().max(1))?;
        row("kernel", &kernel()?);
        row("hosts", &sites.each_ref().map(|site| site.host.name()).join(", "));
        for path in self.paths(&sites)? {
            row("path", &path);
        }
        row("containers", &named(&sites)?);
        for line in site1.host.weavectl(&["status", "ipam"])?.ok()?.lines() {
            row("addresses", line);
        }
        row(
            "ping",
            &format!(
                "{received} of {sent} answered, round trip {:.2} ms",
                mean.as_secs_f64() * 1e3
            ),
        );
        row(
            "container to container",
            &format!("{:.2} Gbit/s", overlay.gigabits()),
        );
        row("host to host", &format!("{:.2} Gbit/s", underlay.gigabits()));
        if ovs::is_here() {
            row("flows in the kernel", &flows(&sites)?);
        }
        Ok(())
    }

    /// Prints a line for every connection; fails if a path or its reason is unexpected
    fn paths(&self, sites: &[Site]) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        for (index, near) in sites.iter().enumerate() {
            for far in sites.iter().skip(index + 1) {
                let found = near.host.connection_to(&far.host)?;
                let line = format!("{} to {}: {}", near.host, far.host, describe(found.as_ref()));
                let found = found.with_context(|| line.clone())?;
                let reason = found.reason.unwrap_or_default();
                ensure!(
                    found.path == Some(self.path) && reason.contains(self.reason.unwrap_or("")),
                    "{line}; expected {} {}",
                    self.path,
                    self.reason.unwrap_or("")
                );
                lines.push(line);
            }
        }
        Ok(lines)
    }
}

/// Attaches a site's container by the name of its place, and enables DNS on its host
fn attach(site: &Site) -> Result<Ipv4Addr> {
    let name = name(site);
    let addresses = site.host.attach_any(&site.container, &["--hostname", &name])?;
    // Masquerading needs more of the kernel than names do.
    site.host.weavectl(&["expose", "--without-masquerade"])?.ok()?;
    addresses.first().copied().context("attach printed no address")
}

fn name(site: &Site) -> String {
    format!("web{}", site.host.name().trim_start_matches("host"))
}

/// Resolves a name like a program in a container
fn ping_by_name(lab: &Lab, from: &Site, to: &Site) -> Result<()> {
    let addresses = from.host.exposed()?;
    let server = addresses.first().context("the host is not exposed")?;
    let line = ["ping", "-c", "1", "-W", "3", &name(to)];
    let namespace = from.container.namespace();
    let printed = resolving::run(namespace, *server, "weave.local", &lab.files(), &line)?.ok()?;
    ensure!(
        printed.contains(&format!("({})", to.address)),
        "{} is not at {}: {printed}",
        name(to),
        to.address
    );
    Ok(())
}

/// Prints the containers' names and addresses, as reported by weaved
fn named(sites: &[Site; 3]) -> Result<String> {
    let [site1, ..] = sites;
    let names = site1.host.names()?;
    let shown: Vec<String> = names
        .iter()
        .map(|entry| format!("{} {}", entry.name, entry.address))
        .collect();
    Ok(shown.join(", "))
}

/// Prints the flows of each host by ovs-dpctl, and the number of flows into or out of tunnels
fn flows(sites: &[Site]) -> Result<String> {
    let mut parts = Vec::new();
    for site in sites {
        let flows = ovs::flows(site.host.namespace())?;
        let tunnels = flows
            .iter()
            .filter(|flow| flow.from_tunnel.is_some() || !flow.into_tunnels.is_empty());
        parts.push(format!(
            "{} {} ({} of tunnels)",
            site.host,
            flows.len(),
            tunnels.count()
        ));
    }
    Ok(parts.join(", "))
}

fn kernel() -> Result<String> {
    let name = nix::sys::utsname::uname()?;
    let has = if ovs::is_here() { "with" } else { "without" };
    Ok(format!(
        "{} {}, {has} Open vSwitch",
        name.sysname().display(),
        name.release().display()
    ))
}

fn row(name: &str, value: &str) {
    println!("  {name:<24}{value}");
}

#[derive(Debug)]
struct Progress(Instant);

impl Progress {
    fn start() -> Self {
        Self(Instant::now())
    }

    fn note(&self, what: &str) {
        println!("  {:>5.1} s  {what}", self.0.elapsed().as_secs_f32());
    }
}
