//! The default run: unit tests, tests of the kernel interfaces, and scenarios with whole hosts.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::build::{self, Workspace};
use crate::command::{run_labeled, supervised};
use crate::runs::{Backend, Runs, Selection};
use crate::setup::{ensure_root_for_hosts, setup};
use crate::stage::Stages;
use crate::suite::Suite;
use crate::{requirements, skips, threads, unit_tests};

/// Runs all tests but the slow ones, or only the scenarios with these names; `lint` adds the quick static checks
pub(crate) fn test(filters: &[String], backends: &[Backend], lint: bool) -> Result<()> {
    // Before the build, which replaces this program's file
    let linter = lint.then(std::env::current_exe).transpose()?;
    let selection = Selection {
        filters,
        part: None,
        backends,
    };
    let mut stages = Stages::default();
    let runs = prepare(&mut stages, selection)?;
    let names = runs.names(selection)?;
    let provide = || requirements::provide(&names, Suite::Stable);
    if filters.is_empty() {
        let kernel_tests = unit_tests::kernel_tests()?;
        stages.attempt("skipped unit tests", || skips::unit_tests(&kernel_tests));
        // Only the second half waits for the builds that the cache may lack.
        let half = |number| match number {
            1 => unit_tests::quick(),
            _ => {
                requirements::provide_guest()?;
                provide()?;
                unit_tests::with_open_vswitch(&kernel_tests)?;
                runs.early(selection)
            }
        };
        stages.attempt(
            "unit tests; beside them the guest, the last release, tests of the datapath, and early scenarios",
            || threads::run(2, half).into_iter().collect(),
        );
    } else {
        if backends.contains(&Backend::Openvswitch) {
            stages.run("the guest's kernel", requirements::provide_guest)?;
        }
        stages.run("requirements", provide)?;
    }
    scenarios(&mut stages, &runs, selection, linter.as_deref());
    stages.attempt("results", || runs.conclude());
    stages.conclude()
}

/// Installs packages, and builds the programs; for the default run also the unit tests
pub(crate) fn prepare(stages: &mut Stages, selection: Selection<'_>) -> Result<Runs> {
    ensure_root_for_hosts()?;
    let is_default = selection.filters.is_empty() && selection.part.is_none();
    // One waits for the network, the other for the CPUs.
    let half = |number| match (number, is_default) {
        (1, true) => setup().and_then(|()| requirements::download_usual()),
        (1, false) => setup(),
        (_, true) => build::all(),
        (_, false) => build::all_programs(),
    };
    stages.run("setup and build", || {
        threads::run(2, half).into_iter().collect::<Result<()>>()
    })?;
    Runs::create(&Workspace::find()?)
}

/// Runs the scenarios, and the static checks of this program beside them
pub(crate) fn scenarios(stages: &mut Stages, runs: &Runs, selection: Selection<'_>, linter: Option<&Path>) {
    let half = |number| match (number, linter) {
        (1, _) => runs.together(selection),
        (_, Some(linter)) => lint_when_idle(linter),
        (_, None) => Ok(()),
    };
    stages.attempt("scenarios", || threads::run(2, half).into_iter().collect());
    stages.attempt("scenarios with a cluster", || runs.clusters(selection));
    stages.attempt("scenarios with promises about time", || runs.alone(selection));
}

/// Runs the static checks with the lowest priority, and so in the time in which scenarios wait
fn lint_when_idle(linter: &Path) -> Result<()> {
    let mut lint = Command::new(linter);
    lint.args(["lint", "--quick"]);
    run_labeled(&mut supervised(&lint, 19), "lint| ")
}
