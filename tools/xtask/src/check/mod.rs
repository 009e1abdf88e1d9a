//! The short loop: unit tests, lint and scenarios of the changed paths.

mod plan;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use parts::Scope;

use self::plan::Plan;
use crate::build::Workspace;
use crate::command::output;
use crate::guest::UserMode;
use crate::runs::{Backend, Selection};
use crate::setup::setup;
use crate::stage::Stages;
use crate::suite::Suite;
use crate::test::{kernel_tests, prepare};
use crate::{lint, requirements, unit_tests};

/// Packages with unit tests that need Open vSwitch
const WITH_KERNEL_TESTS: [&str; 2] = ["dataplane", "odp"];

/// Checks these paths or, without any, those that differ from a commit; it ends at the first stage that fails
pub(crate) fn check(paths: &[PathBuf], since: &str) -> Result<()> {
    let workspace = Workspace::find()?;
    let paths = match paths {
        [] => changed(&workspace.root, since)?,
        given => Result::from_iter(given.iter().map(|path| inside(&workspace, path)))?,
    };
    if paths.is_empty() {
        println!("no file differs from {since}; name paths, or an earlier commit by --since");
        return Ok(());
    }
    let plan = Plan::new(&workspace, &paths);
    println!("{plan}");
    let mut stages = Stages::default();
    let is_root = nix::unistd::geteuid().is_root();
    if !plan.packages.is_empty() {
        if is_root {
            // The unit tests that need root call programs such as ping and nft.
            setup()?;
        }
        let selection = workspace.selection_of_tests(&plan.packages);
        stages.run("unit tests", || unit_tests::run_selected(&selection))?;
    }
    stages.run("lint", || lint::changed(&workspace, plan.has_code))?;
    let filters = plan.filters();
    if !filters.is_empty() && !is_root {
        println!("skipped, since they need root: {} scenarios", filters.len());
    } else if !filters.is_empty() {
        scenarios(&mut stages, &plan, &filters)?;
    }
    stages.conclude()
}

fn scenarios(stages: &mut Stages, plan: &Plan<'_>, filters: &[String]) -> Result<()> {
    let selection = Selection {
        filters,
        ..Selection::of(Scope::Quick, Backend::selected(None))
    };
    let runs = prepare(stages, selection)?;
    requirements::provide(&runs.names(selection)?, Suite::Stable)?;
    let mut names = plan.packages.iter().map(|package| package.name.as_str());
    if names.any(|name| WITH_KERNEL_TESTS.contains(&name)) {
        stages.run("tests of the datapath", || kernel_tests(UserMode::Debian))?;
    }
    stages.attempt("scenarios", || runs.together(selection));
    stages.attempt("results", || runs.conclude());
    Ok(())
}

/// Returns the files that differ from a commit, with new and deleted ones
fn changed(root: &Path, since: &str) -> Result<Vec<PathBuf>> {
    let git = |arguments: &[&str]| output(Command::new("git").current_dir(root).args(arguments));
    // A file that has moved changes two packages.
    let known = git(&[
        "diff",
        "-z",
        "--name-only",
        "--no-renames",
        "--end-of-options",
        since,
        "--",
    ])
    .with_context(|| format!("git cannot compare with {since}"))?;
    let new = git(&["ls-files", "-z", "--others", "--exclude-standard"])?;
    let names = known.split_terminator('\0').chain(new.split_terminator('\0'));
    Ok(names.map(|name| root.join(name)).collect())
}

/// Returns the absolute form of a path of the workspace, or the directory of the package with this name
fn inside(workspace: &Workspace, path: &Path) -> Result<PathBuf> {
    if !path.exists()
        && let Ok(package) = workspace.package(&path.to_string_lossy())
    {
        return Ok(package.directory().to_owned());
    }
    let root = &workspace.root;
    let real = path
        .canonicalize()
        .with_context(|| format!("cannot check {}", path.display()))?;
    let relative = real
        .strip_prefix(root.canonicalize()?)
        .with_context(|| format!("{} is outside of {}", path.display(), root.display()))?;
    Ok(root.join(relative))
}
