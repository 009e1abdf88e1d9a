//! Python packages for the lab, beside cargo's output.
//!
//! pip downloads each file with its hash into a separate directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::build::Workspace;
use crate::cache;
use crate::command::{pip, run, sha256};
use crate::setup::{Needed, setup_only};

const PIP: Needed = (
    "pip3",
    "python3-pip",
    "downloads checkers and the tools of scenarios",
);

/// Packages that scenarios run: schemathesis, which compares weaved with its own description of the API, or Playwright,
/// which opens the dashboard in Chromium
pub(crate) fn packages(name: &str) -> Result<()> {
    provide(name, |lists, scratch| {
        install(&lists.join("requirements.txt"), &scratch.join("packages"))
    })
}

/// Returns the program of a checker in `tools/xtask/tools/requirements.txt`; downloads them at the first call
pub(crate) fn tool(workspace: &Workspace, name: &str) -> Result<PathBuf> {
    Ok(cached(workspace, "requirements.txt")?.join("bin").join(name))
}

/// Returns the directory with the packages of a list in `tools/xtask/tools`; downloads them at the first call
pub(crate) fn cached(workspace: &Workspace, list: &str) -> Result<PathBuf> {
    let list = workspace.root.join("tools/xtask/tools").join(list);
    cache::entry(&format!("pip-{:.12}", sha256(&list)?), |directory| {
        install(&list, directory)
    })
}

/// docker-py's own tests: independent tests of a client of Docker's API
pub(crate) fn docker_py() -> Result<()> {
    provide("docker-py", |lists, scratch| {
        let (packages, suite) = (scratch.join("packages"), scratch.join("suite"));
        fs::create_dir_all(&suite).context("cannot create a directory for docker-py")?;
        install(&lists.join("requirements.txt"), &packages)?;
        println!("  … pip download docker");
        run(pip("download")
            .args(["--no-binary=docker", "--no-build-isolation", "--requirement"])
            .arg(lists.join("suite.txt"))
            .env("PYTHONPATH", &packages)
            .current_dir(&suite))?;
        run(Command::new("sh")
            .args([
                "-c",
                "tar --strip-components=1 -x -f docker-*.tar.gz && rm docker-*.tar.gz",
            ])
            .current_dir(&suite))
    })
}

/// Downloads into `target/NAME/root` by the lists in `testing/scenarios/NAME`, unless that exists; prints the reason
/// if it is not available
fn provide(name: &str, fetch: impl FnOnce(&Path, &Path) -> Result<()>) -> Result<()> {
    let workspace = Workspace::find()?;
    let directory = workspace.directory(name)?;
    let root = directory.join("root");
    if root.is_dir() {
        return Ok(());
    }
    println!("downloading {name} to {}", directory.display());
    // The other name exists only after a complete download.
    let scratch = directory.join("scratch");
    fs::remove_dir_all(&scratch).ok();
    let fetched = fetch(&workspace.root.join("testing/scenarios").join(name), &scratch);
    let moved = fetched.and_then(|()| fs::rename(scratch, root).context("cannot rename the download"));
    if let Err(error) = moved {
        println!("  not available, its scenarios will be skipped: {error:#}");
    }
    Ok(())
}

fn install(list: &Path, packages: &Path) -> Result<()> {
    setup_only(&[PIP])?;
    println!("  … pip install");
    run(pip("install")
        .args(["--only-binary=:all:", "--target"])
        .arg(packages)
        .arg("--requirement")
        .arg(list))
}
