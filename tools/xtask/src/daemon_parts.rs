//! The parts of the daemon are the folders in its `src`, and depend on each other without a circle.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Result, bail, ensure};

use crate::build::Workspace;

/// The parts that each part uses
type Uses = BTreeMap<String, BTreeSet<String>>;

pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    let mut uses = Uses::new();
    for entry in fs::read_dir(workspace.root.join("daemon/src"))? {
        let path = entry?.path();
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        if path.is_dir() {
            let mut used = used_in_folder(&path, 1)?;
            used.remove(&name);
            uses.insert(name, used);
        } else {
            ensure!(
                name == "main.rs" || !name.ends_with(".rs"),
                "daemon/src/{name} belongs into the folder of its subject"
            );
        }
    }
    if let Some(circle) = find_circle(uses) {
        bail!(
            "parts of the daemon use each other in a circle: {}; move what they share into a lower part",
            circle.join(" -> ")
        );
    }
    Ok(())
}

/// Returns the parts that the modules in a folder name; the folder's own module is `depth` levels below the crate
fn used_in_folder(folder: &Path, depth: usize) -> Result<BTreeSet<String>> {
    let mut used = BTreeSet::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            used.extend(used_in_folder(&path, depth + 1)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let depth = if path.ends_with("mod.rs") {
                depth
            } else {
                depth + 1
            };
            used.extend(used_in_source(&fs::read_to_string(&path)?, depth));
        }
    }
    Ok(used)
}

fn used_in_source(source: &str, depth: usize) -> BTreeSet<String> {
    let code = String::from_iter(source.lines().filter(|line| !line.trim_start().starts_with("//")));
    let code = code.replace(&"super::".repeat(depth), "crate::");
    code.split("crate::").skip(1).flat_map(first_names).collect()
}

/// Returns the first name of a path, or of each path in its braces
fn first_names(path: &str) -> Vec<String> {
    let name = |text: &str| {
        String::from_iter(
            text.trim_start()
                .chars()
                .take_while(|letter| letter.is_alphanumeric() || *letter == '_'),
        )
    };
    if !path.starts_with('{') {
        return vec![name(path)];
    }
    let mut names = Vec::new();
    let mut nesting = 0;
    for (position, sign) in path.match_indices(['{', ',', '}']) {
        nesting += i32::from(sign == "{") - i32::from(sign == "}");
        match nesting {
            0 => break,
            1 if sign != "}" => names.push(name(&path[position + 1..])),
            _ => {}
        }
    }
    names
}

fn find_circle(mut uses: Uses) -> Option<Vec<String>> {
    let next = |uses: &Uses, part: &String| uses[part].iter().find(|used| uses.contains_key(*used)).cloned();
    while let Some(lowest) = uses.keys().find(|part| next(&uses, part).is_none()).cloned() {
        uses.remove(&lowest);
    }
    // Each part that is left uses another one, so any walk returns to a part.
    let mut walk = vec![uses.keys().next()?.clone()];
    loop {
        let part = next(&uses, walk.last()?)?;
        let first_visit = walk.iter().position(|visited| *visited == part);
        walk.push(part);
        if let Some(start) = first_visit {
            return Some(walk.split_off(start));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_a_circle_in_any_form_of_a_path() {
        for (source, is_circle) in [
            ("use crate::b::Thing;", true),
            ("use crate::{\n    d::{x, y},\n    b,\n};", true),
            ("fn f() { super::super::b::g() }", true),
            ("use crate::{d::{x, b}};", false),
            ("/// See [`crate::b`]\nuse super::b;", false),
        ] {
            let parts = [
                ("a", "use crate::b;"),
                ("b", "use crate::c;"),
                ("c", source),
                ("d", ""),
            ];
            let circle = find_circle(
                parts
                    .map(|(part, source)| (part.to_owned(), used_in_source(source, 2)))
                    .into(),
            );
            assert_eq!(
                circle.map(|circle| circle.concat()).as_deref(),
                is_circle.then_some("bcb"),
                "{source}"
            );
        }
    }
}
