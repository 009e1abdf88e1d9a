//! Build script of the programs: `LONG_VERSION` has the version and the commit, for `--version`.
//!
//! Development builds have no commit, so a commit rebuilds nothing. In others it rebuilds only the programs' crates.
#![allow(clippy::print_stdout, reason = "cargo reads the output")]

mod test_needs;

use std::path::{Path, PathBuf};
use std::process::Command;

/// `git archive` replaces this text by the commit: see .gitattributes
const ARCHIVED: &str = "$Format:%H$";

fn main() {
    test_needs::main();
    let is_development = std::env::var("PROFILE").is_ok_and(|profile| profile == "debug");
    let commit = match ARCHIVED.starts_with('$') {
        true if is_development => None,
        true => checked_out(),
        false => Some(ARCHIVED.to_owned()),
    };
    let commit = commit.as_deref().and_then(|commit| commit.get(..12));
    println!(
        "cargo::rustc-env=LONG_VERSION={} ({})",
        env!("CARGO_PKG_VERSION"),
        commit.unwrap_or("unknown commit")
    );
}

/// Returns the commit of the working tree, and has cargo watch the files that select it
fn checked_out() -> Option<String> {
    // Otherwise git would find a repository that merely contains a copy of the sources.
    if !root()?.join(".git").exists() {
        return None;
    }
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]).and_then(|branch| file_of_git(&branch));
    // A packed branch has no file until its next commit; cargo would take a missing file for a changed one.
    let branch = branch.and_then(|file| file.ancestors().find(|path| path.exists()).map(Path::to_owned));
    for file in [file_of_git("HEAD"), file_of_git("reftable"), branch]
        .into_iter()
        .flatten()
    {
        if file.exists() {
            println!("cargo::rerun-if-changed={}", file.display());
        }
    }
    git(&["rev-parse", "HEAD"])
}

/// Returns the directory of the workspace
fn root() -> Option<&'static Path> {
    let mut above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    above.find(|directory| directory.join("Cargo.lock").exists())
}

fn file_of_git(name: &str) -> Option<PathBuf> {
    Some(root()?.join(git(&["rev-parse", "--git-path", name])?))
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .current_dir(root()?)
        .args(arguments)
        .output()
        .ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
