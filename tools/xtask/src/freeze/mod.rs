//! Frozen programs: outside code that uses every public item of the libraries of a release.
//!
//! rustdoc describes the items in JSON. That format is unstable, but the programs are written only once.

mod names;
mod program;
mod syntax;

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use releases::Release;
use serde_json::Value;

use self::names::Names;
use crate::build::Workspace;
use crate::command::{cargo, run};
use crate::previous;

/// Crates that a program can use outside weaved
const LIBRARIES: [&str; 12] = [
    "api",
    "api-client",
    "dns",
    "fallback-sleeve",
    "gossip",
    "ipam",
    "model",
    "odp",
    "openvswitch-sys",
    "path",
    "policy",
    "replica",
];

/// Options of rustfmt for few lines; some are unstable, so the check of the formatting skips the programs
const COMPACT: &str = "max_width=120,use_small_heuristics=Max,fn_single_line=true,fn_params_layout=Compressed,\
                       where_single_line=true,short_array_element_width_threshold=60,imports_granularity=Module";

/// Writes a module for the release, with a program for each library
pub(crate) fn freeze(version: &str) -> Result<()> {
    let workspace = Workspace::find()?;
    let documents = describe(Release::find(version)?, &workspace.directory("freeze")?)?;
    let module = format!("v{}", version.replace('.', "_"));
    let directory = workspace.root.join("testing/frozen/src").join(&module);
    fs::create_dir_all(&directory).with_context(|| format!("cannot create {}", directory.display()))?;
    let names = Names::of(&documents);
    let mut root =
        format!("//! Programs for release {version}, written by `cargo xtask freeze {version}`.\n\n");
    for (library, document) in LIBRARIES.iter().zip(&documents) {
        let name = library.replace('-', "_");
        let text = program::write(document, &names).with_context(|| format!("library {library}"))?;
        let header = format!("//! Uses every public item of `{library}` {version}. Generated; do not edit.");
        fs::write(
            directory.join(format!("{name}.rs")),
            format!("{header}\n\n{text}"),
        )?;
        root.push_str(&format!("mod {name};\n"));
    }
    fs::write(directory.join("mod.rs"), root)?;
    run(Command::new("rustfmt")
        .args(["--config", COMPACT])
        .arg(directory.join("mod.rs")))?;
    println!("the programs are in testing/frozen/src/{module}; name that module in lib.rs beside it");
    Ok(())
}

/// Returns rustdoc's description of each library of a release
fn describe(release: Release, scratch: &Path) -> Result<Vec<Value>> {
    let source = previous::sources(release, scratch)?;
    let output = scratch.join("target");
    run(cargo()
        .args(["doc", "--locked", "--no-deps", "--lib"])
        .args(LIBRARIES.map(|library| format!("--package={library}")))
        .arg("--manifest-path")
        .arg(source.join("Cargo.toml"))
        .arg("--target-dir")
        .arg(&output)
        .env("RUSTC_BOOTSTRAP", "1")
        .env("RUSTDOCFLAGS", "-Zunstable-options --output-format=json"))?;
    let read = |library: &&str| {
        let file = output.join(format!("doc/{}.json", library.replace('-', "_")));
        let text = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        Ok(serde_json::from_slice(&text)?)
    };
    LIBRARIES.iter().map(read).collect()
}

/// Returns the elements of a list; none for any other value
fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the name and the content of a variant of one of rustdoc's enums
fn variant(value: &Value) -> (&str, &Value) {
    let only_entry = value.as_object().and_then(|object| object.iter().next());
    only_entry.map_or_else(|| (text(value), &Value::Null), |(name, content)| (name, content))
}

/// Returns the item with an id; null for that of another crate
fn item<'a>(document: &'a Value, id: &Value) -> &'a Value {
    &document["index"][id.to_string()]
}
