//! The tests inside the crates: unit tests, those of the kernel's interfaces, and simulations.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::build;
use crate::command::{cargo, is_installed, output, quoted, run, run_labeled};
use crate::guest::{Guest, UserMode, WHOLE_RUN};
use crate::runs::has_open_vswitch;

/// Simulations of large networks that take a quarter of a minute or more; they are in the part `simulations`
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

/// Runs all unit tests but the long simulations, and the examples of the documentation
pub(crate) fn quick() -> Result<()> {
    run(runner()?.args(LONG_SIMULATIONS.iter().flat_map(|name| ["--skip", name])))?;
    run_labeled(cargo().args(["test", "--workspace", "--doc", "--quiet"]), "doc| ")
}

/// Runs the unit tests that [`quick`] leaves out
pub(crate) fn long_simulations() -> Result<()> {
    let listed = output(cargo().args(["test", "--quiet", "--workspace", "--tests", "--", "--list"]))?;
    for name in LONG_SIMULATIONS {
        ensure!(
            listed.contains(name),
            "there is no test {name}; correct the list in {}",
            file!()
        );
    }
    run(runner()?.args(LONG_SIMULATIONS))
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

/// Returns the test programs that need Open vSwitch, each with the filter for these tests
pub(crate) fn kernel_tests() -> Result<[(PathBuf, &'static str); 2]> {
    Ok([
        (build::test_program("kernel")?, "::"),
        (build::test_program("dataplane")?, "contract::open_vswitch::"),
    ])
}

/// Runs test programs on a kernel with Open vSwitch
pub(crate) fn with_open_vswitch(tests: &[(PathBuf, &str)], user_mode: UserMode) -> Result<()> {
    let lines = tests.iter().map(|(program, filter)| {
        let program = quoted(&program.to_string_lossy());
        format!("{program} --include-ignored {filter}")
    });
    let script = lines.collect::<Vec<_>>().join(" && ");
    match has_open_vswitch() {
        true => run_labeled(Command::new("sh").args(["-c", &script]), "datapath| "),
        false => Guest::new(WHOLE_RUN)
            .with_user_mode(user_mode)
            .labeled("datapath| ")
            .run(&script),
    }
}

fn runner() -> Result<Command> {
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
    Ok(tests)
}
pub(crate) fn all_seeds() -> Result<()> {
    quick()
}
pub(crate) fn run_selected(_a: &[String]) -> Result<()> {
    quick()
}
