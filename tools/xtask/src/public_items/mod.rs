//! The gate of public items: each line of a release's listing has to be in that of this version.
//!
//! The listing comes from the sources, so it needs no build and no file for each release. The tools that read rustdoc's
//! JSON need an unstable format, and take an item that has moved to another crate for lost, despite its re-export.

mod listing;
mod modules;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use releases::{Facts, V0_3_0};

use self::modules::Modules;
use crate::build::Workspace;
use crate::previous;

/// Folders with the crates of the product
const FOLDERS: [&str; 4] = [".", "clients", "core", "host"];

/// Crates in these that only tests use
const OF_TESTS: [&str; 2] = ["benches", "sim"];

/// Crates that a program can use outside weaved; their exhaustive types keep their shape too
const LIBRARIES: [&str; 12] = [
    "api",
    "api_client",
    "dns",
    "fallback_sleeve",
    "gossip",
    "ipam",
    "model",
    "odp",
    "openvswitch_sys",
    "path",
    "policy",
    "replica",
];

/// Prints the listing of this version
pub(crate) fn print() -> Result<()> {
    for line in list(&Workspace::find()?.root)? {
        println!("{line}");
    }
    Ok(())
}

/// Fails with the items of releases that this version has removed or changed
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let present = list(&workspace.root)?;
    let mut faults = Vec::new();
    for &release in releases::ALL.iter().filter(|release| release.is_since(V0_3_0)) {
        let version = release.version;
        let released = list(&previous::cached_sources(release)?)?;
        println!("{version}: {} lines", released.len());
        faults.extend(
            released
                .difference(&present)
                .map(|line| format!("{version} has {line}")),
        );
    }
    ensure!(
        faults.is_empty(),
        "public items differ from those of a release; restore them, or re-export what has moved:\n{}",
        faults.join("\n")
    );
    Ok(())
}

/// Returns the listing of a checkout
fn list(root: &Path) -> Result<Facts> {
    let mut modules = Modules::default();
    let mut crates = Vec::new();
    for folder in FOLDERS.map(|name| root.join(name)) {
        for entry in fs::read_dir(&folder).with_context(|| format!("cannot read {}", folder.display()))? {
            let entry = entry?;
            // Each library has the name of its folder.
            let name = entry.file_name().to_string_lossy().replace('-', "_");
            let source = entry.path().join("src");
            if source.join("lib.rs").exists() && !OF_TESTS.contains(&name.as_str()) {
                modules.add_crate(&name, &source)?;
                crates.push(name);
            }
        }
    }
    Ok(listing::of(&modules, &crates))
}
