//! The documentation as a website: `weavectl generate` writes the references, and `weave-book` checks and renders all
//! pages.

use std::process::Command;

use anyhow::Result;

use crate::build::{self, Profile, Workspace};
use crate::command::{cargo, run};

/// Checks and renders the documentation
pub(crate) fn docs() -> Result<()> {
    let workspace = Workspace::find()?;
    // All programs, because the tests need the same build.
    build::all_programs()?;
    let program = |name: &str| Command::new(workspace.program(Profile::Dev, name));
    let scratch = workspace.scratch()?;
    let generated = scratch.join("reference");
    run(program("weavectl").arg("generate").arg(&generated))?;
    let mut book = cargo();
    book.args(["run", "--quiet", "--locked", "--manifest-path"])
        .arg(workspace.root.join("tools/book/Cargo.toml"))
        .arg("--target-dir")
        .arg(workspace.directory("book-build")?)
        .arg("--");
    run(book
        .arg(&workspace.root)
        .arg("--generated")
        .arg(generated)
        .arg("--sources")
        .arg(scratch.join("book"))
        .arg("--output")
        .arg(workspace.directory("book")?))
}
