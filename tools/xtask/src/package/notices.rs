//! The licenses of all that the programs contain; cargo-bundle-licenses finds those of the crates.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;

use super::programs::{Crate, linked_crates};
use super::tree::{copy, names_in};
use crate::architecture::Architecture;
use crate::build::Workspace;
use crate::cache;
use crate::command::{cargo, output, run_quietly};

/// Their place in each package and image
pub(super) const DIRECTORY: &str = "usr/share/doc/weave";
pub(super) const FILES: [&str; 3] = ["LICENSE", "NOTICES", "NOTICES-rust.html"];

const TOOL: &str = "cargo-bundle-licenses@5.0.0";

/// The tool's text for a license that a crate names, but does not contain
const NOT_FOUND: &str = "NOT FOUND";

const INTRODUCTION: &str = "\
weave is under the license in the file LICENSE. Its programs contain Rust's
standard library, whose notices are in NOTICES-rust.html, and the libraries
below. Each list of libraries is followed by a license that they share.
";

#[derive(Debug, Deserialize)]
struct Bundle {
    third_party_libraries: Vec<Library>,
}

#[derive(Debug, Deserialize)]
struct Library {
    package_name: String,
    package_version: String,
    repository: String,
    /// An expression of SPDX
    license: String,
    licenses: Vec<License>,
}

#[derive(Debug, Deserialize)]
struct License {
    #[serde(rename = "license")]
    name: String,
    text: String,
}

/// The unpacked crates, as cargo lists them
#[derive(Debug, Deserialize)]
struct Sources {
    packages: Vec<Source>,
}

#[derive(Debug, Deserialize)]
struct Source {
    name: String,
    version: String,
    manifest_path: PathBuf,
}

impl Sources {
    /// Returns all such texts of a crate; the tool takes one for each license, which for ring only refers to others
    fn license_files(&self, name: &str, version: &str) -> Result<Vec<String>> {
        let source = self
            .packages
            .iter()
            .find(|source| source.name == name && source.version == version);
        let directory = source
            .and_then(|source| source.manifest_path.parent())
            .with_context(|| format!("cargo does not list {name} {version}"))?;
        let mut names = names_in(directory)?;
        names.retain(|file| {
            ["LICEN", "COPY", "NOTICE"]
                .iter()
                .any(|start| file.to_string_lossy().starts_with(start))
        });
        names
            .iter()
            .map(|file| directory.join(file))
            .filter(|path| path.is_file())
            .map(|path| read(&path))
            .collect()
    }
}

/// Writes [`FILES`] into a directory; fails if the text of a license is missing
pub(super) fn write(workspace: &Workspace, directory: &Path) -> Result<()> {
    let sysroot = PathBuf::from(output(Command::new("rustc").arg("--print=sysroot"))?.trim());
    let of_rust = sysroot.join("share/doc/rust");
    let standard_text = |name: &str| read(&of_rust.join(format!("licenses/{name}.txt")));

    let mut users_by_text = BTreeMap::<String, Vec<String>>::new();
    users_by_text.insert(
        read(Path::new("/usr/share/doc/musl/copyright"))?,
        vec!["musl (MIT)".to_owned()],
    );
    users_by_text.insert(
        standard_text("Apache-2.0")? + &standard_text("LLVM-exception")?,
        vec!["libunwind and compiler-rt of LLVM (Apache-2.0 WITH LLVM-exception)".to_owned()],
    );
    let libraries = libraries(workspace)?;
    let sources: Sources = serde_json::from_str(&output(cargo().args([
        "metadata",
        "--format-version=1",
        "--locked",
    ]))?)?;
    for Crate { name, version } in linked_crates(&Architecture::ALL)? {
        let library = libraries
            .iter()
            .find(|library| library.package_name == name && library.package_version == version)
            .with_context(|| format!("{TOOL} does not list {name} {version}"))?;
        let title = format!("{name} {version} ({}) {}", library.license, library.repository);
        let found = library
            .licenses
            .iter()
            .filter(|license| license.text != NOT_FOUND);
        let mut texts = BTreeSet::from_iter(found.map(|license| license.text.clone()));
        texts.extend(sources.license_files(&name, &version)?);
        if texts.is_empty() {
            texts.extend(
                library
                    .licenses
                    .iter()
                    .flat_map(|license| standard_text(&license.name)),
            );
        }
        ensure!(
            !texts.is_empty(),
            "{title} has no text of its license; ask its authors to add one"
        );
        for text in texts {
            users_by_text.entry(text).or_default().push(title.clone());
        }
    }

    let mut notices = INTRODUCTION.to_owned();
    for (text, users) in users_by_text {
        writeln!(
            notices,
            "\n{:=<78}\n{}\n\n{}",
            "",
            users.join("\n"),
            text.trim_end()
        )?;
    }
    let [own, of_libraries, of_standard_library] = FILES.map(|name| directory.join(name));
    copy(&workspace.root.join("LICENSE"), &own, 0o644)?;
    copy(
        &of_rust.join("COPYRIGHT-library.html"),
        &of_standard_library,
        0o644,
    )?;
    fs::write(of_libraries, notices).context("cannot write the notices")
}

/// Returns all crates on which the workspace depends
fn libraries(workspace: &Workspace) -> Result<Vec<Library>> {
    let file = workspace.scratch()?.join("licenses.json");
    run_quietly(
        Command::new(cache::cargo_tool(TOOL)?)
            .args(["--format=json", "--output"])
            .arg(&file)
            .current_dir(&workspace.root),
    )?;
    let bundle: Bundle = serde_json::from_str(&read(&file)?)
        .with_context(|| format!("the output of {TOOL} is not as expected"))?;
    Ok(bundle.third_party_libraries)
}

fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))
}
