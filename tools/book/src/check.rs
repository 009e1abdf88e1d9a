//! Checks of the pages: each link and anchor exists, each code block is valid, and the table of contents is complete.

use std::path::Path;

use anyhow::{Result, ensure};
use mdbook_summary::Summary;
use pages::{Link, Page};

use crate::summary::{self, resolve};

/// Fails with all errors
pub(crate) fn check(root: &Path, pages: &[Page], summary: &Summary) -> Result<()> {
    let listed = summary::locations(summary);
    let mut errors = Vec::new();
    for page in pages {
        let path = page.path.display();
        for link in &page.links {
            if let Some(error) = broken(root, pages, page, link) {
                errors.push(format!("{path}:{}: {}: {error}", link.line, link.target));
            }
        }
        for block in &page.blocks {
            if block.language.is_empty() {
                errors.push(format!(
                    "{path}:{}: code block without a language; `sh` for commands, else `text`",
                    block.line
                ));
            }
            if let Some(command) = block.untested_prompt() {
                errors.push(format!(
                    "{path}:{}: no test runs `{command}`; use a block `console`, and host1 or host2",
                    block.line
                ));
            }
            if let Err(error) = &block.execution {
                errors.push(format!("{path}:{}: {error}", block.line));
            }
        }
        if page.path != Path::new(summary::PATH) && !listed.contains(&page.path.as_path()) {
            errors.push(format!("{path}: missing in {}", summary::PATH));
        }
    }
    ensure!(errors.is_empty(), "documentation:\n{}", errors.join("\n"));
    Ok(())
}

/// Returns the reason if the target of a link does not exist; links to other sites are not checked
fn broken(root: &Path, pages: &[Page], page: &Page, link: &Link) -> Option<&'static str> {
    if is_external(&link.target) {
        return None;
    }
    let (target, anchor) = match link.target.split_once('#') {
        Some((target, anchor)) => (target, Some(anchor)),
        None => (link.target.as_str(), None),
    };
    let path = match target {
        "" => page.path.clone(),
        target => resolve(&page.path, Path::new(target)),
    };
    if !root.join(&path).is_file() {
        return Some("no such file");
    }
    let anchor = anchor?;
    let Some(linked) = pages.iter().find(|page| page.path == path) else {
        return Some("an anchor in a file that is no page");
    };
    let exists = linked.anchors.iter().any(|existing| existing == anchor);
    (!exists).then_some("no such heading")
}

/// Returns true for a URL with a scheme
pub(crate) fn is_external(target: &str) -> bool {
    target.contains("://") || target.starts_with("mailto:")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a link of a page that has the path of this file
    fn reason(target: &str) -> Option<&'static str> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let pages = [
            Page::parse("src/check.rs", "# Title"),
            Page::parse("Cargo.toml", "## Part\n"),
        ];
        let link = Link {
            line: 1,
            target: target.to_owned(),
        };
        broken(root, &pages, &pages[0], &link)
    }

    #[test]
    fn accepts_existing_targets_and_other_sites() {
        for target in [
            "#title",
            "main.rs",
            "../Cargo.toml#part",
            "https://example.org/x#y",
        ] {
            assert_eq!(reason(target), None, "{target}");
        }
    }

    #[test]
    fn finds_missing_files_and_headings() {
        for target in ["none.md", "../src", "../Cargo.toml#title", "main.rs#x"] {
            assert!(reason(target).is_some(), "{target}");
        }
    }
}
