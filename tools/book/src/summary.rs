//! Table of contents of the book: `docs/SUMMARY.md`.

use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result};
use mdbook_summary::{Summary, SummaryItem, parse_summary};

/// Path in the workspace
pub(crate) const PATH: &str = "docs/SUMMARY.md";

/// Reads the table of contents; its locations are relative to the workspace
pub(crate) fn read(root: &Path) -> Result<Summary> {
    let text = fs::read_to_string(root.join(PATH)).with_context(|| format!("cannot read {PATH}"))?;
    let mut summary = parse_summary(&text).with_context(|| format!("{PATH} is not a table of contents"))?;
    let Summary {
        prefix_chapters,
        numbered_chapters,
        suffix_chapters,
        ..
    } = &mut summary;
    for items in [prefix_chapters, numbered_chapters, suffix_chapters] {
        relocate(items);
    }
    Ok(summary)
}

fn relocate(items: &mut [SummaryItem]) {
    for item in items {
        if let SummaryItem::Link(link) = item {
            if let Some(location) = &mut link.location {
                *location = resolve(Path::new(PATH), location);
            }
            relocate(&mut link.nested_items);
        }
    }
}

/// Returns the locations of all chapters
pub(crate) fn locations(summary: &Summary) -> Vec<&Path> {
    let mut found = Vec::new();
    for items in [
        &summary.prefix_chapters,
        &summary.numbered_chapters,
        &summary.suffix_chapters,
    ] {
        collect(items, &mut found);
    }
    found
}

fn collect<'a>(items: &'a [SummaryItem], found: &mut Vec<&'a Path>) {
    for item in items {
        if let SummaryItem::Link(link) = item {
            found.extend(link.location.as_deref());
            collect(&link.nested_items, found);
        }
    }
}

/// Returns the path in the workspace of a link's target
pub(crate) fn resolve(page: &Path, target: &Path) -> PathBuf {
    let mut path = page.parent().map(Path::to_owned).unwrap_or_default();
    for component in target.components() {
        match component {
            Component::ParentDir => {
                path.pop();
            }
            Component::Normal(name) => path.push(name),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_targets_relative_to_the_page() {
        for (target, path) in [
            ("x.md", "docs/wire/x.md"),
            ("../a.md", "docs/a.md"),
            ("../../README.md", "README.md"),
        ] {
            assert_eq!(
                resolve(Path::new("docs/wire/gossip.md"), Path::new(target)),
                Path::new(path)
            );
        }
    }
}
