//! The website: mdBook renders a copy of the pages.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use mdbook_driver::MDBook;
use mdbook_driver::config::Config;
use mdbook_summary::Summary;
use pages::Page;

use crate::check::is_external;
use crate::summary::resolve;

/// Style sheet in addition to those of mdBook
const STYLE: &str = "pages.css";

/// Copies all pages, and the files that they link to
pub(crate) fn copy(root: &Path, pages: &[Page], sources: &Path) -> Result<()> {
    if sources.exists() {
        fs::remove_dir_all(sources).with_context(|| format!("cannot remove {}", sources.display()))?;
    }
    for page in pages {
        write(&sources.join(&page.path), &page.text)?;
        for link in &page.links {
            copy_linked(root, page, &link.target, sources)?;
        }
    }
    Ok(())
}

/// Renders the website
pub(crate) fn render(summary: Summary, sources: &Path, output: &Path) -> Result<()> {
    let mut config = Config::default();
    config.book.title = Some("weaved".to_owned());
    config.book.src = ".".into();
    config.build.build_dir = output.to_owned();
    config.set("output.html.no-section-label", true)?;
    config.set("output.html.smart-punctuation", false)?;
    write(
        &sources.join(STYLE),
        "/* For wide tables */\n:root { --content-max-width: 1000px; }\n",
    )?;
    config.set("output.html.additional-css", [STYLE])?;
    MDBook::load_with_config_and_summary(sources, config, summary)?.build()
}

/// Copies a linked file that is no page, such as an image
fn copy_linked(root: &Path, page: &Page, target: &str, sources: &Path) -> Result<()> {
    let target = Path::new(target.split('#').next().unwrap_or_default());
    let is_page = target.extension().is_none_or(|extension| extension == "md");
    if is_page || is_external(&target.to_string_lossy()) {
        return Ok(());
    }
    let path = resolve(&page.path, target);
    let content = fs::read(root.join(&path)).with_context(|| format!("cannot read {}", path.display()))?;
    write(&sources.join(path), &content)
}

fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    let directory = path.parent().context("a file without a directory")?;
    fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))?;
    fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))
}
