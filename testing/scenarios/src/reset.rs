//! `weavectl reset` removes everything of weaved from its host, and informs the other hosts.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::command::run_here;
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::site::{Site, launch_and_attach, on_one_network, ping_all_pairs};
use lab::topology::{Container, ETHERNET, Lab};
use lab::wait::{PATIENCE, promised, wait_until};
use lab::weave::{Launch, usual_path};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;

use crate::policies;
use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new("reset", "reset removes everything", act)
    .timed(Timed::InAll)
    .on(Kernel::Any);

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2", "host3"], ETHERNET)?;
    let before = sites.iter().map(Traces::of).collect::<Result<Vec<_>>>()?;
    let path = usual_path();
    launch_and_attach(&sites, &Launch::plain(), path)?;
    ping_all_pairs(&sites)?;
    // Its tables have locked copies while weaved runs.
    let allow_all = json!({"podSelector": {}, "ingress": [{}]});
    policies::apply(&sites[0].host, &[policies::policy("all", allow_all)])?;
    fs::remove_file(sites[0].host.files().join("policies.yaml"))?;

    let [site1, site2, site3] = &sites;
    // A held address must not delay a reset.
    let ended = lab.container("ended")?;
    site1.host.attach_any(&ended, &[])?;
    ended.end()?;
    site1.host.ctl(&["reset"])?;
    ensure_equal(site1, &before[0], "after a reset")?;
    // The others are informed immediately, without a timeout.
    site2.host.wait_peers(2, 2, promised(Duration::from_secs(3)))?;
    site2.ping(site3, |ping| ping)?.all_answered()?;

    let witness = site2.early_witness(site1)?;
    // A host joins as a new one after a reset.
    site1.host.launch(&Launch::plain().peer(site2.host.address()?))?;
    site1.host.wait_path(&site2.host, path, lab::weave::MEETING)?;
    site1.attach()?;
    witness.follows(&site1.host, path)?;
    drop(witness);
    site1.ping(site2, |ping| ping)?.all_answered()?;

    // After weaved was killed, a reset of its remains needs --force.
    site1.host.kill_weaved()?;
    let refused = site1.host.weavectl(&["reset"])?.refused()?;
    ensure!(refused.trim().lines().count() == 1, "{refused}");
    let state = site1.host.state_dir();
    let state = state.to_string_lossy();
    site1.host.ctl(&["reset", "--force", "--state-dir", &state])?;
    ensure_equal(site1, &before[0], "after a forced reset")?;

    site2.host.ctl(&["reset"])?;
    ensure_equal(site2, &before[1], "after a reset")?;
    reset_beside_a_locked_table(site3)?;
    ensure_equal(site3, &before[2], "after the remedy for a failed reset")
}

/// A reset that cannot remove everything says so, and its remedy works
fn reset_beside_a_locked_table(site: &Site) -> Result<()> {
    let namespace = site.host.namespace();
    let lock =
        "{ echo 'add table inet weave-trace { flags owner; }'; exec sleep infinity; } | nft --interactive";
    let is_locked = || {
        Ok(namespace
            .output(&["nft", "list", "tables"])?
            .contains("weave-trace"))
    };
    let _owner = namespace.start(&["sh", "-c", lock])?;
    wait_until("the table is locked", PATIENCE, is_locked)?;
    let refusal = site.host.weavectl(&["reset"])?.refused()?;
    ensure!(
        refusal.contains("locked the table") && refusal.contains("weavectl reset --force"),
        "{refusal}"
    );
    for process in namespace.processes()? {
        if process.name == "sleep" {
            // nft ends with its input.
            kill(Pid::from_raw(process.pid), Signal::SIGTERM)?;
        }
    }
    wait_until("the lock has ended", PATIENCE, || {
        Ok(namespace.processes()?.is_empty())
    })?;
    let state = site.host.state_dir();
    site.host
        .ctl(&["reset", "--force", "--state-dir", &state.to_string_lossy()])
        .map(drop)
}

/// Resources of a host
#[derive(Debug, PartialEq, Eq)]
struct Traces {
    devices: BTreeSet<String>,
    in_the_container: BTreeSet<String>,
    namespaces: BTreeSet<String>,
    processes: BTreeSet<String>,
    files: BTreeSet<String>,
    datapaths: String,
    filters: Vec<String>,
    addresses: BTreeSet<String>,
    routes: String,
    container_routes: String,
}

impl Traces {
    fn of(site: &Site) -> Result<Self> {
        let host = site.host.namespace();
        let container = site.container.namespace();
        // Only those of this lab: other programs of this machine may create and remove namespaces.
        let scope = host.name().split('-').next().unwrap_or_default();
        let ours = format!("{scope}-");
        let namespaces = run_here(&["ip", "netns", "list"])?.ok()?;
        let namespaces = namespaces
            .lines()
            .filter(|line| line.starts_with(ours.as_str()))
            .map(without_id);
        let processes = host.processes()?.into_iter().map(|process| process.name);
        // `ovs-dpctl` fails if the kernel has no Open vSwitch; then nothing can remain.
        let datapaths = host.run(&["ovs-dpctl", "dump-dps"])?.stdout;
        let devices = host.devices()?;
        ensure!(
            !devices.contains(Container::INTERFACE),
            "a container's interface on the host"
        );
        let addresses = host.ip_json(&["address", "show"])?;
        let addresses = addresses.as_array().into_iter().flatten().map(|link| {
            let inet = link["addr_info"]
                .as_array()
                .into_iter()
                .flatten()
                .filter(|info| info["family"] == "inet");
            let locals: Vec<String> = inet.map(|info| info["local"].to_string()).collect();
            format!("{} {}", link["ifname"], locals.join(" "))
        });
        Ok(Self {
            devices,
            in_the_container: container.devices()?,
            namespaces: namespaces.collect(),
            processes: processes.collect(),
            files: files_below(site.host.files())?,
            datapaths,
            filters: [filters(host)?, filters(container)?].concat(),
            addresses: addresses.collect(),
            routes: host.ip(&["route"])?,
            container_routes: container.ip(&["route"])?,
        })
    }
}

/// Returns every rule of nftables and of iptables; the output for missing parts of this kernel is constant
fn filters(namespace: &Namespace) -> Result<Vec<String>> {
    let programs = [
        &["nft", "-j", "list", "ruleset"][..],
        &["iptables-save"],
        &["ip6tables-save"],
        &["iptables-legacy-save"],
        &["ip6tables-legacy-save"],
    ];
    let mut told = Vec::new();
    for program in programs {
        let finished = namespace.run(program)?;
        let text = finished.stdout + &finished.stderr;
        // ":INPUT ACCEPT [12:1008]" in "*filter": the kernel creates an empty table on a query, and packet counts of
        // a chain are not rules.
        let is_rule = |line: &&str| {
            let is_empty = line.starts_with(':') && line.contains(" ACCEPT [");
            !is_empty && !line.starts_with(['#', '*']) && *line != "COMMIT"
        };
        told.extend(
            text.lines()
                .filter(is_rule)
                .map(|line| match line.split_once(" [") {
                    Some((chain, _counters)) if chain.starts_with(':') => chain.to_owned(),
                    Some(_) | None => line.to_owned(),
                }),
        );
    }
    Ok(told)
}

/// Removes the id in `name (id: 3)`, which the kernel assigns on a query
fn without_id(line: &str) -> String {
    line.split(' ').next().unwrap_or_default().to_owned()
}

/// All files except the log, which an operator needs after a reset
fn files_below(directory: &Path) -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            continue;
        }
        found.insert(path.to_string_lossy().into_owned());
        if path.is_dir() {
            found.extend(files_below(&path)?);
        }
    }
    Ok(found)
}

fn ensure_equal(site: &Site, before: &Traces, when: &str) -> Result<()> {
    let now = Traces::of(site)?;
    ensure!(
        now == *before,
        "{when} of {}: {now:#?}\nand before anything was launched: {before:#?}",
        site.host
    );
    Ok(())
}
