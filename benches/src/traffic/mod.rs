//! The traffic of applications: pools, new connections and DNS, with Services and policies, beside three rivals.
//!
//! The machine's own kernel measures a bridge by CPU time, and all layouts take turns. A guest measures Open vSwitch.
//! If its clock counts instructions, no other load has an effect, and one layout exists at a time.

mod application;
mod clock;
mod costs;
mod counters;
mod generator;
mod network;
mod pod;
mod sampling;
mod shape;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File};
use std::io::Read as _;

use anyhow::{Context as _, Result};
use lab::command::run_here;
use lab::requirement::{Skip, allow_open_files, is_guest};

pub use self::costs::ShapeCosts;
pub(crate) use self::costs::{skipped_rival, table};
pub(crate) use self::network::Layout;
use self::network::Network;
use self::sampling::{Schedule, resting_rate, sample};
use self::shape::{Hosts, Shape};
pub(crate) use self::shape::{OF_OLDEST_KERNEL, shapes};
use crate::report::Report;

const RIVALS: [Layout; 3] = [Layout::Flannel, Layout::Flowtable, Layout::Routed];

/// Both ends of a pool in each layout, and the pods
const OPEN_FILES: u64 = 8192;
/// ARP entries of all pods and nodes
const NEIGHBORS: u32 = 8192;

/// Returns the names of all shapes
pub fn shape_names() -> Vec<&'static str> {
    shapes().iter().map(|shape| shape.name).collect()
}

/// Measures the shapes with these names, or else all, for some seconds each; reports progress and failures to `log`
pub fn measure(names: &[String], seconds: u16, mut log: impl FnMut(&str)) -> Result<Report> {
    let mut report = Report::here(seconds);
    report.has_open_vswitch = uses_open_vswitch();
    prepare_machine()?;
    let mut rows = select(names, &report.machine.kernel);
    let mut rivals = Vec::new();
    if counts_instructions() {
        count_rivals(&mut rows, &mut log)?;
    } else if let Some(row) = rows.first() {
        for layout in RIVALS.into_iter().chain([Layout::Control]) {
            rivals.extend(create_unless_skipped(layout, row.shape.hosts, &mut log)?);
        }
    }
    for group in rows.chunk_by_mut(|one, other| one.shape.hosts == other.shape.hosts) {
        log("Weaved: setting up");
        let mut weaved = Network::create(Layout::Weaved, group[0].shape.hosts)?;
        let mut resting_rates = BTreeMap::new();
        for Row { shape, costs } in group {
            if shape.has_policies {
                weaved.isolate()?;
            }
            costs.resting_rate = match resting_rates.entry((shape.has_policies, shape.churn)) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(unknown) => *unknown.insert(resting_rate(shape, &weaved)?),
            };
            log(&format!("{}: {}", shape.name, shape.label()));
            let networks = Vec::from_iter(rivals.iter().chain([&weaved]));
            // A failure here must not discard the other results.
            match sample(shape, &networks, Schedule::of(shape, seconds), costs) {
                Ok(()) => {
                    log(&format!("  {}", costs.progress()));
                    report.traffic.push(costs.clone());
                }
                Err(error) => log(&format!("  failed: {error:#}")),
            }
        }
    }
    Ok(report)
}

struct Row {
    shape: Shape,
    costs: ShapeCosts,
}

/// Returns empty rows in the order of their measurement
fn select(names: &[String], kernel: &str) -> Vec<Row> {
    let is_oldest_kernel = counts_instructions() && kernel.starts_with("6.1.");
    let mut selected = shapes();
    selected.retain(|shape| shape.hosts.has_oldest_kernel == is_oldest_kernel);
    selected.retain(|shape| shape.suits(counts_instructions()));
    selected.retain(|shape| names.is_empty() || names.iter().any(|name| name == shape.name));
    // Policies stay once they are applied, and weaved cleans up after the pods of churn.
    selected.sort_by_key(|shape| (shape.hosts, shape.has_policies, shape.churn));
    let row = |shape: Shape| Row {
        shape,
        costs: ShapeCosts {
            shape: shape.name.to_owned(),
            ..ShapeCosts::default()
        },
    };
    selected.into_iter().map(row).collect()
}

/// Counts the instructions of the rivals, once for all shapes that have the same traffic
fn count_rivals(rows: &mut [Row], log: &mut impl FnMut(&str)) -> Result<()> {
    for group in rows.chunk_by_mut(|one, other| one.shape.hosts.has_virtio == other.shape.hosts.has_virtio) {
        for layout in RIVALS {
            let Some(network) = create_unless_skipped(layout, group[0].shape.hosts, log)? else {
                continue;
            };
            let mut counted = BTreeMap::new();
            for Row { shape, costs } in group.iter_mut() {
                if let Entry::Vacant(entry) = counted.entry(shape.traffic) {
                    let counts = entry.insert(ShapeCosts::default());
                    sample(shape, &[&network], Schedule::BRIEF, counts).context(shape.name)?;
                }
                costs.ends.extend(counted[&shape.traffic].ends.clone());
            }
        }
    }
    Ok(())
}

fn create_unless_skipped(
    layout: Layout,
    hosts: Hosts,
    log: &mut impl FnMut(&str),
) -> Result<Option<Network>> {
    log(&format!("{layout:?}: setting up"));
    match Network::create(layout, hosts) {
        Err(error) if error.is::<Skip>() => {
            log(&format!("  skipped: {error}"));
            Ok(None)
        }
        created => created.map(Some),
    }
}

fn prepare_machine() -> Result<()> {
    allow_open_files(OPEN_FILES)?;
    // Until a new guest has gathered entropy, the random numbers of each connection cost many times as much.
    File::open("/dev/random")?.read_exact(&mut [0])?;
    // Flannel requires it, and a kernel does not load it on demand.
    if !fs::exists("/proc/sys/net/bridge")? {
        run_here(&["modprobe", "br_netfilter"])?.ok()?;
    }
    // All namespaces share one table of neighbors, whose default size is for a single host.
    for name in ["gc_thresh2", "gc_thresh3"] {
        let path = format!("/proc/sys/net/ipv4/neigh/default/{name}");
        if fs::read_to_string(&path)?.trim().parse::<u32>()? < NEIGHBORS {
            fs::write(&path, NEIGHBORS.to_string())?;
        }
    }
    Ok(())
}

fn uses_open_vswitch() -> bool {
    is_guest()
}

/// Returns true in the guest of `cargo xtask bench --traffic`
fn counts_instructions() -> bool {
    is_guest() && lab::wait::is_emulated()
}
