//! Check for unused dependencies: the sources of a package must name each crate in its manifest.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::build::Workspace;

/// Fails with all dependencies that no source file names
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let mut unused = Vec::new();
    for package in &workspace.packages {
        let directory = package
            .manifest_path
            .parent()
            .context("a manifest without a directory")?;
        let mut sources = String::new();
        read_sources(directory, &mut sources)?;
        let dependencies = package.dependencies.iter();
        let names = dependencies.map(|dependency| dependency.name.replace('-', "_"));
        unused.extend(
            names
                .filter(|name| !names_crate(&sources, name))
                .map(|name| format!("{} does not use {name}", package.name)),
        );
    }
    ensure!(unused.is_empty(), "unused dependencies:\n{}", unused.join("\n"));
    Ok(())
}

fn read_sources(directory: &Path, sources: &mut String) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            read_sources(&path, sources)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            sources.push_str(
                &fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?,
            );
        }
    }
    Ok(())
}

/// Returns true if a path starts with the crate, or an attribute names it
fn names_crate(sources: &str, name: &str) -> bool {
    sources.match_indices(name).any(|(at, _)| {
        let before = sources[..at].chars().next_back();
        let after = &sources[at + name.len()..];
        let is_start = before.is_none_or(|c| !c.is_alphanumeric() && !matches!(c, '_' | '.' | '"'));
        is_start
            && ["::", ";", " as ", "{"]
                .iter()
                .any(|next| after.starts_with(next))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_paths_of_a_crate() {
        for source in [
            "use log::info;",
            "fn f() { log::info!(\"x\") }",
            "pub use log;",
            "(log::Level::Info)",
        ] {
            assert!(names_crate(source, "log"), "{source}");
        }
        for source in ["let log = 1;", "use syslog::init;", "a.log()", "catalog::x"] {
            assert!(!names_crate(source, "log"), "{source}");
        }
    }
}
