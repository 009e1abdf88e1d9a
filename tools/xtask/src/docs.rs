//! The documentation as a website: `weave-book` checks and renders all pages, and rustdoc the code.

use std::process::Command;

use anyhow::Result;

use crate::build::Workspace;
use crate::command::{cargo, run};

/// Checks and renders the documentation
pub(crate) fn docs() -> Result<()> {
    let workspace = Workspace::find()?;
    run(book(&workspace, &[])?
        .arg("--sources")
        .arg(workspace.scratch()?.join("book"))
        .arg("--output")
        .arg(workspace.directory("book")?))?;
    let mut rustdoc = cargo();
    rustdoc.args([
        "doc",
        "--workspace",
        "--no-deps",
        "--document-private-items",
        "--quiet",
    ]);
    run(rustdoc.env("RUSTDOCFLAGS", "-Dwarnings"))
}

/// Checks the links, the code blocks and the table of contents
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    run(&mut book(workspace, &["--no-default-features"])?)
}

fn book(workspace: &Workspace, features: &[&str]) -> Result<Command> {
    let mut book = cargo();
    book.args(["run", "--quiet", "--locked", "--manifest-path"])
        .arg(workspace.root.join("tools/book/Cargo.toml"))
        .arg("--target-dir")
        .arg(workspace.directory("book-build")?)
        .args(features)
        .arg("--")
        .arg(&workspace.root);
    Ok(book)
}
