//! Paths by which outside code names an item; rustdoc tells the place of its definition, which may be private.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{item, list, text, variant};

/// Characters around a path in a program, until [`with_imports`] shortens it
const MARKS: [char; 2] = ['«', '»'];

/// Beginnings of definitions in other crates with their public module, where that is not the usual one
///
/// The usual module is the top one in the standard library, and elsewhere the crate itself.
const MODULES: [(&str, &str); 7] = [
    ("core::sync::atomic", "std::sync::atomic"),
    ("std::os::fd", "std::os::fd"),
    ("rand::rngs", "rand::rngs"),
    ("rand_core", "rand"),
    ("serde_core::de::DeserializeOwned", "serde::de"),
    ("serde_core", "serde"),
    ("serde_urlencoded::ser", "serde_urlencoded::ser"),
];

/// Modules of the standard library from which the programs need only items of the prelude
const PRELUDE: [&str; 9] = [
    "std::boxed",
    "std::clone",
    "std::cmp",
    "std::convert",
    "std::default",
    "std::marker",
    "std::option",
    "std::string",
    "std::vec",
];

/// Public paths of the items of all libraries
#[derive(Debug)]
pub(super) struct Names {
    /// The shortest one of each definition
    by_definition: BTreeMap<String, String>,
    libraries: BTreeSet<String>,
}

impl Names {
    pub(super) fn of(documents: &[Value]) -> Self {
        let mut by_definition = BTreeMap::new();
        for document in documents {
            let mut own = exports(document);
            own.retain(|(_path, id)| item(document, id)["crate_id"] == 0);
            for (path, id) in own {
                by_definition
                    .entry(definition(document, id).join("::"))
                    .or_insert(path);
            }
        }
        let libraries = documents.iter().map(|document| crate_name(document).to_owned());
        Self {
            by_definition,
            libraries: libraries.collect(),
        }
    }

    /// Returns the marked path of the item with an id
    pub(super) fn path(&self, document: &Value, id: &Value) -> Result<String> {
        let segments = definition(document, id);
        let definition = segments.join("::");
        if let Some(path) = self.by_definition.get(&definition) {
            return Ok(marked(path));
        }
        let (&name, modules) = segments.split_last().context("an item has no path")?;
        let package = modules.first().copied().unwrap_or_default();
        ensure!(
            !self.libraries.contains(package),
            "{definition} has no public path"
        );
        let listed = MODULES
            .iter()
            .find(|(start, _module)| definition.starts_with(start));
        Ok(marked(&match (listed, modules) {
            (Some((_start, module)), _) => format!("{module}::{name}"),
            (None, ["core" | "alloc" | "std", module, ..]) => format!("std::{module}::{name}"),
            (None, _) => format!("{package}::{name}"),
        }))
    }
}

/// Returns each public path of a crate with the id of its item, beginning with the shortest
pub(super) fn exports(document: &Value) -> Vec<(String, &Value)> {
    let mut found = Vec::new();
    add_exports(document, &document["root"], crate_name(document), &mut found);
    found.sort_by_key(|(path, _id)| (path.matches("::").count(), path.clone()));
    found
}

fn add_exports<'a>(document: &'a Value, module: &Value, path: &str, found: &mut Vec<(String, &'a Value)>) {
    for id in list(&item(document, module)["inner"]["module"]["items"]) {
        let entry = item(document, id);
        let (name, target) = match variant(&entry["inner"]) {
            ("use", import) if import["is_glob"] == true => {
                add_exports(document, &import["id"], path, found);
                continue;
            }
            ("use", import) => (text(&import["name"]), &import["id"]),
            _definition => (text(&entry["name"]), id),
        };
        let path = format!("{path}::{name}");
        add_exports(document, target, &path, found);
        found.push((path, target));
    }
}

pub(super) fn marked(path: &str) -> String {
    format!("{}{path}{}", MARKS[0], MARKS[1])
}

/// Replaces each marked path whose name is unique by that name, and begins the text with their imports
pub(super) fn with_imports(program: &str) -> String {
    let paths: BTreeSet<&str> = program.split(MARKS).skip(1).step_by(2).collect();
    let mut imports = String::new();
    let mut body = program.to_owned();
    for (module, name) in paths.iter().filter_map(|path| path.rsplit_once("::")) {
        let path = format!("{module}::{name}");
        let namesakes = paths.iter().filter(|other| other.ends_with(&format!("::{name}")));
        if namesakes.count() == 1 {
            body = body.replace(&marked(&path), name);
            if !PRELUDE.contains(&module) {
                imports.push_str(&format!("use {path};\n"));
            }
        }
    }
    format!("{imports}{}", body.replace(MARKS, ""))
}

fn definition<'a>(document: &'a Value, id: &Value) -> Vec<&'a str> {
    list(&document["paths"][id.to_string()]["path"])
        .map(text)
        .collect()
}

fn crate_name(document: &Value) -> &str {
    text(&item(document, &document["root"])["name"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imports_only_unique_names_outside_the_prelude() {
        let paths = ["dns::Config", "ipam::Config", "model::Mac", "std::vec::Vec"];
        assert_eq!(
            with_imports(&paths.map(marked).join(" ")),
            "use model::Mac;\ndns::Config ipam::Config Mac Vec"
        );
    }
}
