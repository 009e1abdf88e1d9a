//! All tests: unit tests, tests of the kernel interfaces, and scenarios with whole hosts.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use clap::ValueEnum as _;

use crate::addresses;
use crate::build::{self, Workspace};
use crate::command::{cargo, is_installed, quoted, run, run_labeled, supervised};
use crate::docs;
use crate::fuzz;
use crate::guest::{Guest, KernelOf, WHOLE_RUN};
use crate::installed;
use crate::runs::{Backend, Runs, Selection, has_open_vswitch};
use crate::setup::{ensure_root_for_hosts, setup_for_tests};
use crate::skips;
use crate::stage::Stages;
use crate::threads;

/// Runs all tests, optionally with slow scenarios and fuzzing, or only the scenarios with these names; `lint` adds
/// the static checks
pub(crate) fn test(selection: Selection<'_>, lint: bool) -> Result<()> {
    let Selection { filters, all, .. } = selection;
    // Before the build, which replaces this program's file
    let linter = lint.then(std::env::current_exe).transpose()?;
    let workspace = Workspace::find()?;
    let mut stages = Stages::default();
    ensure_root_for_hosts()?;
    // One waits for the network, the other for the CPUs.
    let prepare = |number| match (number, filters) {
        (1, _) => setup_for_tests(filters, all),
        (_, []) => build::all(),
        (_, [_, ..]) => build::all_programs(),
    };
    stages.run("setup and build", || {
        threads::run(2, prepare).into_iter().collect::<Result<()>>()
    })?;
    let runs = Runs::create(&workspace)?;
    if filters.is_empty() {
        let kernel_tests = kernel_tests()?;
        stages.attempt("skipped unit tests", || skips::unit_tests(&kernel_tests));
        // The first unit tests mostly wait.
        let part = |number| match number {
            1 => unit_tests(all).and_then(|()| documentation_tests()),
            _ => with_open_vswitch(&kernel_tests).and_then(|()| runs.early(selection)),
        };
        stages.attempt(
            "unit tests, tests of the datapath, documentation tests, and early scenarios",
            || threads::run(2, part).into_iter().collect::<Result<()>>(),
        );
    }
    scenarios(&mut stages, &runs, selection, linter.as_deref());
    if all {
        stages.attempt("the documentation as a website", docs::docs);
        stages.attempt("programs of cargo install", installed::test);
        stages.attempt("a release", crate::package::release::test);
        stages.attempt("histories of the address allocation", addresses::simulate);
        stages.attempt("a network of a thousand simulated hosts", || {
            thousand_hosts("many_hosts")
        });
        stages.attempt("a minute of each fuzz target", fuzz::a_minute_of_each);
    }
    stages.conclude()
}

/// Returns the test programs that need Open vSwitch, each with the filter for these tests
fn kernel_tests() -> Result<[(PathBuf, &'static str); 2]> {
    Ok([
        (build::test_program("kernel")?, "::"),
        (build::test_program("dataplane")?, "contract::open_vswitch::"),
    ])
}

/// Runs test programs on a kernel with Open vSwitch
fn with_open_vswitch(tests: &[(PathBuf, &str)]) -> Result<()> {
    let lines = tests.iter().map(|(program, filter)| {
        let program = quoted(&program.to_string_lossy());
        format!("{program} --include-ignored {filter}")
    });
    let script = lines.collect::<Vec<_>>().join(" && ");
    match has_open_vswitch() {
        true => run_labeled(Command::new("sh").args(["-c", &script]), "datapath| "),
        false => Guest::new(WHOLE_RUN).labeled("datapath| ").run(&script),
    }
}

fn documentation_tests() -> Result<()> {
    run_labeled(cargo().args(["test", "--workspace", "--doc", "--quiet"]), "doc| ")
}

/// Scenarios that depend most on the kernel's datapath, for the kernels of releases
const DATAPATH: [&str; 18] = [
    "kernel-path",
    "three-hosts",
    "bridge-with-datapaths",
    "direct-mixed",
    "line",
    "cut",
    "restart-in-a-mesh",
    "upcalls",
    "mtu",
    "join-under-traffic",
    "stalls",
    "vxlan-sources",
    "lost-offloads",
    "change-of-back-end",
    "first-packets-without-weaved",
    "services-and-direct",
    "slow-path",
    "bpf-on-virtio",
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
    let selection = named(filters, backends);
    stages.attempt("scenarios", || runs.on_kernel_of(release, selection));
    stages.attempt("results", || runs.conclude());
    stages.conclude()
}

/// Runs the scenarios, and the static checks of this program beside them
fn scenarios(stages: &mut Stages, runs: &Runs, selection: Selection<'_>, linter: Option<&Path>) {
    let part = |number| match (number, linter) {
        (1, _) => runs.together(selection),
        (_, Some(linter)) => lint_when_idle(linter, selection.all),
        (_, None) => Ok(()),
    };
    stages.attempt("scenarios", || threads::run(2, part).into_iter().collect());
    stages.attempt("scenarios with a cluster", || runs.clusters(selection));
    stages.attempt("scenarios with promises about time", || runs.alone(selection));
    if selection.all {
        let datapath = DATAPATH.map(str::to_owned);
        for &release in KernelOf::value_variants() {
            stages.attempt(release.name(), || {
                runs.on_kernel_of(release, named(&datapath, selection.backends))
            });
        }
    }
    stages.attempt("results", || runs.conclude());
}

const fn named<'a>(filters: &'a [String], backends: &'a [Backend]) -> Selection<'a> {
    Selection {
        filters,
        all: false,
        backends,
    }
}

/// Runs the static checks with the lowest priority, and so in the time in which scenarios wait
fn lint_when_idle(linter: &Path, all: bool) -> Result<()> {
    let mut lint = Command::new(linter);
    lint.arg("lint").args((!all).then_some("--quick"));
    run_labeled(&mut supervised(&lint, 19), "lint| ")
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

/// Simulations of large networks that take a quarter of a minute or more; they run only with `--all`
const LONG_SIMULATIONS: [&str; 9] = [
    "churn::ten_thousand_nodes_come_and_go",
    "turnover::replacing_every_host_daily_leaks_no_address",
    "scale::halves_find_each_other",
    "scale::a_connection_limit_leaves_nobody_alone",
    "scale::a_third_of_all_hosts_may_fail_at_once",
    "scale::a_network_of_late_hosts_converges",
    "newcomer_costs_each_host_a_few_messages",
    "turnover::network_halves_and_doubles_repeatedly",
    "turnover::state_and_traffic_stay_bounded_after_mass_failure",
];

fn unit_tests(all: bool) -> Result<()> {
    let mut tests = cargo();
    if is_installed("cargo-nextest") {
        // One more than there are CPUs, for the tests that wait.
        let threads = std::thread::available_parallelism()?.get() + 1;
        tests.args(["nextest", "run", &format!("--test-threads={threads}")]);
    } else {
        println!("cargo-nextest is not installed: cargo test does it");
        tests.args(["test", "--lib", "--bins", "--tests", "--quiet"]);
    }
    tests.args(["--workspace", "--no-fail-fast", "--"]);
    if !all {
        println!("only with --all: {}", LONG_SIMULATIONS.join(" "));
        tests.args(LONG_SIMULATIONS.iter().flat_map(|name| ["--skip", name]));
    }
    run(&mut tests)
}
