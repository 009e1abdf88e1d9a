//! All tests: unit tests, tests of the kernel interfaces, and scenarios with whole hosts.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use clap::ValueEnum;

use crate::build::{self, Workspace};
use crate::command::{cargo, is_installed, quoted, run, run_labeled, run_quietly};
use crate::fuzz;
use crate::guest::{Guest, KernelOf, WHOLE_RUN};
use crate::installed;
use crate::report::Reports;
use crate::setup::{ensure_root_for_hosts, setup_for_tests};
use crate::skips;
use crate::stage::Stages;
use crate::threads;

/// The kernel's switch on the hosts of scenarios
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Backend {
    /// A datapath of Open vSwitch
    Openvswitch,
    /// A Linux bridge with VXLAN devices
    Bridge,
}

impl Backend {
    /// Returns this back end, or both
    pub(crate) fn selected(only: Option<Self>) -> &'static [Self] {
        match only {
            Some(Self::Openvswitch) => &[Self::Openvswitch],
            Some(Self::Bridge) => &[Self::Bridge],
            None => Self::value_variants(),
        }
    }
}

/// Runs all tests, optionally with slow scenarios and fuzzing, or only the scenarios with these names
pub(crate) fn test(filters: &[String], all: bool, backends: &[Backend]) -> Result<()> {
    let workspace = Workspace::find()?;
    let mut stages = Stages::default();
    ensure_root_for_hosts()?;
    // One waits for the network, the other for the CPUs.
    let prepare = |number| match (number, filters) {
        (1, []) => setup_for_tests(filters, all).and_then(|()| KernelOf::Newest.fetch()),
        (1, [_, ..]) => setup_for_tests(filters, all),
        (_, []) => build::all(),
        (_, [_, ..]) => build::all_programs(),
    };
    stages.run("setup and build", || {
        threads::run(2, prepare).into_iter().collect::<Result<()>>()
    })?;
    if filters.is_empty() {
        let kernel_tests = kernel_tests()?;
        stages.run("skipped unit tests", || skips::unit_tests(&kernel_tests))?;
        // The first unit tests mostly wait.
        let part = |number| match number {
            1 => unit_tests(),
            _ => in_guest(&kernel_tests).and_then(|()| documentation_tests()),
        };
        stages.run(
            "unit tests, tests of the datapath in a guest, and documentation tests",
            || threads::run(2, part).into_iter().collect::<Result<()>>(),
        )?;
    }
    scenarios(&mut stages, &workspace, filters, all, backends)?;
    if all {
        stages.run("programs of cargo install", installed::test)?;
        stages.run("a network of a thousand simulated hosts", || {
            thousand_hosts("many_hosts")
        })?;
        stages.run("a minute of each fuzz target", fuzz::a_minute_of_each)?;
    }
    stages.summary();
    Ok(())
}

/// Returns the test programs that need Open vSwitch, each with the filter for these tests
fn kernel_tests() -> Result<[(PathBuf, &'static str); 2]> {
    Ok([
        (build::test_program("kernel")?, "::"),
        (build::test_program("dataplane")?, "contract::open_vswitch::"),
    ])
}

/// Runs test programs on a kernel with Open vSwitch
fn in_guest(tests: &[(PathBuf, &str)]) -> Result<()> {
    let lines = tests.iter().map(|(program, filter)| {
        let program = quoted(&program.to_string_lossy());
        format!("{program} --include-ignored {filter}")
    });
    let lines: Vec<String> = lines.collect();
    Guest::new(WHOLE_RUN).labeled("guest| ").run(&lines.join(" && "))
}

fn documentation_tests() -> Result<()> {
    run_labeled(cargo().args(["test", "--workspace", "--doc", "--quiet"]), "doc| ")
}

/// Scenario that every run has on the newest kernel
const MAIN_JOB: &str = "kernel-path";

/// Scenarios that depend most on the kernel's datapath, for the kernels of releases
const DATAPATH: [&str; 15] = [
    MAIN_JOB,
    "three-hosts",
    "bridge-with-datapaths",
    "direct-mixed",
    "line",
    "cut",
    "restart-in-a-mesh",
    "stop-and-start",
    "upcalls",
    "mtu",
    "join-under-traffic",
    "stalls",
    "vxlan-sources",
    "lost-offloads",
    "change-of-back-end",
];

/// Runs the scenarios with these names, by default those about the datapath, on the kernel of a release
pub(crate) fn test_on(release: KernelOf, filters: &[String], backends: &[Backend]) -> Result<()> {
    let workspace = Workspace::find()?;
    let mut stages = Stages::default();
    let filters = match filters {
        [] => &DATAPATH.map(str::to_owned),
        [_, ..] => filters,
    };
    stages.run("setup", || setup_for_tests(filters, false))?;
    stages.run("build", build::all_programs)?;
    let runs = Runs::create(&workspace)?;
    let result = stages.run("scenarios", || Ok(runs.on_kernel_of(release, backends, filters)))?;
    let concluded = runs.reports.conclude();
    result.and(concluded)?;
    stages.summary();
    Ok(())
}

fn scenarios(
    stages: &mut Stages,
    workspace: &Workspace,
    filters: &[String],
    all: bool,
    backends: &[Backend],
) -> Result<()> {
    let runs = Runs::create(workspace)?;
    // Run everything before reporting a failure.
    let mut results = Vec::new();
    for &backend in backends {
        let name = match backend {
            Backend::Openvswitch => "hosts with Open vSwitch",
            Backend::Bridge => "hosts with a bridge",
        };
        results.push(stages.run(name, || Ok(runs.on_usual_kernel(backend, filters, all)))?);
    }
    if all {
        for &release in KernelOf::value_variants() {
            let run = || Ok(runs.on_kernel_of(release, backends, &DATAPATH.map(str::to_owned)));
            results.push(stages.run(release.name(), run)?);
        }
    } else if filters.is_empty() {
        let run = || Ok(runs.on_kernel_of(KernelOf::Newest, backends, &[MAIN_JOB.to_owned()]));
        results.push(stages.run("hosts with the newest kernel", run)?);
    }
    results.push(runs.reports.conclude());
    results.into_iter().collect()
}

/// Runs of the lab, with one report for all
#[derive(Debug)]
struct Runs {
    lab: PathBuf,
    reports: Reports,
}

impl Runs {
    fn create(workspace: &Workspace) -> Result<Self> {
        Ok(Self {
            lab: workspace.program("weave-lab"),
            reports: Reports::create(workspace)?,
        })
    }

    /// Runs scenarios on this machine's kernel or, if it lacks the back end, in User Mode Linux
    fn on_usual_kernel(&self, backend: Backend, filters: &[String], all: bool) -> Result<()> {
        let in_guest = backend == Backend::Openvswitch && !has_open_vswitch();
        let count = match (filters, in_guest) {
            // Selected scenarios are few: a second guest would only add the time of a boot.
            ([_, ..], _) => 1,
            ([], true) => GUESTS,
            ([], false) => RUNS,
        };
        let queue = format!("--queue={}", self.reports.queue()?.display());
        let results = threads::run(count, |number| {
            let label = if count > 1 {
                format!("{number}| ")
            } else {
                String::new()
            };
            let mut arguments = self.arguments(backend, filters);
            arguments.push(queue.clone());
            arguments.extend(all.then(|| "--all".to_owned()));
            if !in_guest {
                return run_labeled(Command::new(&self.lab).args(arguments), &label);
            }
            // A guest stays on the CPU that starts it, so each needs its own.
            threads::pin(number)?;
            Guest::new(WHOLE_RUN).labeled(&label).run(&self.line(&arguments))
        });
        results.into_iter().collect()
    }

    /// Runs scenarios in parallel virtual machines, one for each back end
    fn on_kernel_of(&self, release: KernelOf, backends: &[Backend], filters: &[String]) -> Result<()> {
        release.fetch()?;
        let results = threads::run(backends.len(), |number| {
            let guest = Guest::new(WHOLE_RUN).labeled(&format!("{number}| "));
            let arguments = self.arguments(backends[number - 1], filters);
            guest.with_kernel_of(Some(release)).run(&self.line(&arguments))
        });
        results.into_iter().collect()
    }

    fn arguments(&self, backend: Backend, filters: &[String]) -> Vec<String> {
        // Scenarios selected by name also run with a back end that makes no difference to them.
        let selection = match (backend, filters) {
            (Backend::Openvswitch, []) => "--kernel=openvswitch",
            (Backend::Bridge, []) => "--kernel=plain",
            (Backend::Openvswitch, [_, ..]) => "--backend=openvswitch",
            (Backend::Bridge, [_, ..]) => "--backend=bridge",
        };
        let report = format!("--report={}", self.reports.file().display());
        let mut words = vec!["run".to_owned(), selection.to_owned(), report];
        words.extend(filters.iter().map(|filter| format!("--filter={filter}")));
        words
    }

    /// Returns the command line for the shell of a guest
    fn line(&self, arguments: &[String]) -> String {
        let words: Vec<String> = arguments.iter().map(|word| quoted(word)).collect();
        format!("{} {}", quoted(&self.lab.to_string_lossy()), words.join(" "))
    }
}

/// Number of parallel guests, which have one CPU each
const GUESTS: usize = 2;

/// Number of parallel runs on this machine: scenarios mostly wait, but more of them overload two slow CPUs
const RUNS: usize = 4;

/// Returns true if this machine's own kernel has Open vSwitch; loads the module as weaved would
pub(crate) fn has_open_vswitch() -> bool {
    let _no_module = run_quietly(Command::new("modprobe").arg("openvswitch"));
    Path::new("/sys/module/openvswitch").exists()
}

/// Runs the simulation of a large network at its full size; unit tests have a smaller one
pub(crate) fn thousand_hosts(filter: &str) -> Result<()> {
    let mut test = cargo();
    test.args([
        "test",
        "--release",
        "--package",
        "gossip",
        "--test",
        "sim",
        filter,
    ]);
    run(test.args(["--", "--nocapture"]).env("WEAVE_HOSTS", "1000"))
}

fn unit_tests() -> Result<()> {
    if is_installed("cargo-nextest") {
        // One more than there are CPUs, for the tests that wait.
        let threads = std::thread::available_parallelism()?.get() + 1;
        let threads = format!("--test-threads={threads}");
        return run(cargo().args(["nextest", "run", "--workspace", "--no-fail-fast", &threads]));
    }
    println!("cargo-nextest is not installed: cargo test does it");
    run(cargo().args([
        "test",
        "--workspace",
        "--lib",
        "--bins",
        "--tests",
        "--no-fail-fast",
        "--quiet",
    ]))
}
