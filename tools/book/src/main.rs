//! `weave-book`: checks the pages of the documentation, and renders them as a website. `cargo xtask docs` runs it.
//!
//! ```text
//!  README.md, docs/**/*.md ──► checks: links, anchors, code blocks, table of contents
//!            │
//!            └──► copy with the files that pages link to ──► mdBook ──► website
//! ```
//! The website has the layout of the repository, so relative links work in both.
#![forbid(unsafe_code)]
// This program prints its results.
#![allow(clippy::print_stdout)]

mod check;
#[cfg(feature = "render")]
mod render;
mod summary;

use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;

/// Check the documentation and render it as a website
#[derive(Debug, Parser)]
#[command(name = "weave-book")]
struct Args {
    /// Directory of the workspace
    root: PathBuf,
    /// Directory for the sources of the website, which is replaced
    #[cfg(feature = "render")]
    #[arg(long, value_name = "DIR")]
    sources: PathBuf,
    /// Directory for the website, which is replaced
    #[cfg(feature = "render")]
    #[arg(long, value_name = "DIR")]
    output: PathBuf,
}

fn main() -> Result<()> {
    let args = Args::parse();
    let pages = pages::read_all(&args.root)?;
    let summary = summary::read(&args.root)?;
    check::check(&args.root, &pages, &summary)?;
    println!("{} pages", pages.len());
    #[cfg(feature = "render")]
    {
        render::copy(&args.root, &pages, &args.sources)?;
        render::render(summary, &args.sources, &args.output)?;
        println!("{}", args.output.join("index.html").display());
    }
    Ok(())
}
