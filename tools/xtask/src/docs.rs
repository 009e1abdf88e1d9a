//! The documentation as a website: `weave-book` checks and renders all pages.

use anyhow::Result;

use crate::build::Workspace;
use crate::command::{cargo, run};

/// Checks and renders the documentation
pub(crate) fn docs() -> Result<()> {
    let workspace = Workspace::find()?;
    let mut book = cargo();
    book.args(["run", "--quiet", "--locked", "--manifest-path"])
        .arg(workspace.root.join("tools/book/Cargo.toml"))
        .arg("--target-dir")
        .arg(workspace.directory("book-build")?)
        .arg("--");
    run(book
        .arg(&workspace.root)
        .arg("--sources")
        .arg(workspace.scratch()?.join("book"))
        .arg("--output")
        .arg(workspace.directory("book")?))
}
