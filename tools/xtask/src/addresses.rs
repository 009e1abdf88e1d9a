//! The long simulations of the address allocation: many histories, also beside the code of earlier releases.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::build::Workspace;
use crate::command::{cargo, run};
use crate::{previous, unit_tests};

/// The crates that the simulation needs of each release
const CRATES: [&str; 3] = ["ipam", "model", "replica"];

/// Runs this number of random histories of each simulation, unless `WEAVE_SEED` selects others
pub(crate) fn simulate(histories: u32) -> Result<()> {
    let mut alone = unit_tests::optimized_tests()?;
    alone.args([
        "--workspace",
        "--test=simulation",
        "--",
        "chaos::",
        "byzantine::",
        "single_failure::",
    ]);
    mixed(histories)?;
    run(with_seeds(&mut alone, histories))
}

fn mixed(histories: u32) -> Result<()> {
    let workspace = Workspace::find()?;
    let directory = workspace.directory("mixed")?;
    let manifest = directory.join("Cargo.toml");
    let text = manifest_text(&workspace.root)?;
    fs::write(&manifest, text).context("cannot write the manifest")?;
    let lock = "Cargo.lock";
    fs::copy(workspace.root.join(lock), directory.join(lock)).context("cannot copy the lock file")?;
    let mut lint = cargo();
    lint.args(["clippy", "--tests", "--manifest-path"]).arg(&manifest);
    run(lint.args(["--", "--deny=warnings"]))?;
    let mut test = cargo();
    test.args(["test", "--manifest-path"]).arg(&manifest);
    run(with_seeds(&mut test, histories))
}

fn with_seeds(command: &mut Command, histories: u32) -> &mut Command {
    let selected = std::env::var_os("WEAVE_SEED");
    command.env(
        "WEAVE_SEED",
        selected.unwrap_or_else(|| format!("0-{}", histories - 1).into()),
    )
}

/// Unpacks the releases, and returns the manifest of a package that depends on all of them
fn manifest_text(root: &Path) -> Result<String> {
    let dependency = |name: &str, package: &str, path: &Path| {
        format!(
            "{name} = {{ package = \"{package}\", path = {:?} }}\n",
            path.to_string_lossy()
        )
    };
    let mut dependencies = String::new();
    for name in CRATES.into_iter().chain(["sim"]) {
        dependencies += &dependency(name, name, &root.join("core").join(name));
    }
    for &release in releases::ROLLING {
        // Outside this workspace, whose version cargo would otherwise give to their crates
        let unpacked = previous::cached_sources(release)?;
        // Release 0.2.0 has its crates at the top.
        let crates = Some(unpacked.join("core")).filter(|core| core.is_dir());
        let crates = crates.unwrap_or(unpacked);
        for name in CRATES {
            let renamed = format!("{name}_{}", release.version.replace('.', "_"));
            dependencies += &dependency(&renamed, name, &crates.join(name));
        }
    }
    let source = root.join("testing/mixed/main.rs");
    Ok(format!(
        r#"[workspace]

[package]
name = "mixed"
edition = "2024"

[[test]]
name = "mixed"
path = {:?}

[profile.dev]
debug = false
debug-assertions = false
opt-level = 2

[dependencies]
ipnetwork = "0.21"
rand = {{ version = "0.10", default-features = false, features = ["std_rng"] }}
{dependencies}"#,
        source.to_string_lossy()
    ))
}
