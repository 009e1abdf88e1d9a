//! Pages of the documentation: Markdown files with headings, links and code blocks.
//!
//! `cargo xtask lint` checks the links of all pages, and the lab's scenario `documentation` runs their commands. The
//! info string of a block says where:
//!
//! ````text
//! ```sh                   run on host1, in the order of the page
//! ```sh host2             run on host2
//! ```sh each-host         run on host1, then on host2
//! ```sh scenario=NAME     another scenario runs the same commands
//! ```sh not-run=cloud     not run, for one of the reasons in [`NotRun`]
//! ```console              commands behind `host1$ ` or `host2$ `, each with its output
//! ```console status=3     the last command has to exit with this status
//! ````
//! Markdown readers show only the first word, the language. Commands that only prepare an example stand behind prompts
//! in a comment whose first line is `<!-- test`.
#![forbid(unsafe_code)]

mod block;
mod markdown;
mod transcript;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

pub use self::block::{Block, Execution, InfoError, NotRun, Place};
pub use self::markdown::Link;
pub use self::transcript::Step;

/// Pages outside of the directory `docs`
const AT_THE_ROOT: [&str; 4] = ["README.md", "CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md"];

/// A page
#[derive(Debug)]
pub struct Page {
    /// Path relative to the workspace
    pub path: PathBuf,
    /// Content
    pub text: String,
    /// Anchors of the headings, as GitHub and mdBook generate them
    pub anchors: Vec<String>,
    /// Links and images
    pub links: Vec<Link>,
    /// Code blocks
    pub blocks: Vec<Block>,
}

impl Page {
    /// Parses a page
    pub fn parse(path: impl Into<PathBuf>, text: impl Into<String>) -> Self {
        let text = text.into();
        let markdown::Content {
            anchors,
            links,
            blocks,
        } = markdown::parse(&text);
        Self {
            path: path.into(),
            text,
            anchors,
            links,
            blocks,
        }
    }
}

/// Returns the directory of the workspace from which this program was built
pub fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Reads a page of that [workspace], such as `docs/dns.md`; unlike with `include_str!`, its edits compile nothing
///
/// # Errors
///
/// If the file cannot be read.
pub fn read(path: &str) -> Result<Page> {
    read_in(&workspace(), path.into())
}

/// Reads all pages of the workspace in this directory, sorted by path
///
/// # Errors
///
/// If a file cannot be read.
pub fn read_all(root: &Path) -> Result<Vec<Page>> {
    let mut paths: Vec<PathBuf> = AT_THE_ROOT.iter().map(PathBuf::from).collect();
    list(root, Path::new("docs"), &mut paths)?;
    paths.sort();
    paths.into_iter().map(|path| read_in(root, path)).collect()
}

fn read_in(root: &Path, path: PathBuf) -> Result<Page> {
    let text = fs::read_to_string(root.join(&path));
    let text = text.with_context(|| format!("cannot read {}", path.display()))?;
    Ok(Page::parse(path, text))
}

fn list(root: &Path, directory: &Path, paths: &mut Vec<PathBuf>) -> Result<()> {
    let entries = fs::read_dir(root.join(directory));
    for entry in entries.with_context(|| format!("cannot list {}", directory.display()))? {
        let entry = entry?;
        let path = directory.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            list(root, &path, paths)?;
        } else if path.extension().is_some_and(|extension| extension == "md") {
            paths.push(path);
        }
    }
    Ok(())
}
