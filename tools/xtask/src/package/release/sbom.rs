//! The software bill of materials, which syft makes of the image for Kubernetes and of the linked crates.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::architecture::Architecture;
use crate::build::Workspace;
use crate::command::output;
use crate::conda;
use crate::package::description::Origin;
use crate::package::image;
use crate::package::programs::{Crate, linked_crates};

const SYFT: conda::Package = (
    "syft-1.44.0-hfc2019e_0.conda",
    "52dd0df33a38f6c4d226431bba6da36e6af9a7ed85d1f30c6909bb307bca5f90",
);

/// Writes it as CycloneDX, into the directory with the images
pub(super) fn write(
    workspace: &Workspace,
    origin: &Origin,
    architecture: Architecture,
    directory: &Path,
) -> Result<()> {
    let tools = workspace.directory(super::TOOLS)?;
    conda::provide(&tools, &[SYFT])?;
    let files = tempfile::tempdir_in(workspace.scratch()?)?;
    image::unpack(
        &directory.join(image::file_name("weave-kube", origin, architecture)),
        files.path(),
    )?;
    fs::write(
        files.path().join("Cargo.lock"),
        linked_part_of_lock_file(workspace, architecture)?,
    )?;

    let mut syft = Command::new(tools.join("bin/syft"));
    syft.args([
        "scan",
        "dir:.",
        "--quiet",
        "--output=cyclonedx-json",
        "--source-name=weave",
    ])
    .args(["--source-version", &origin.version])
    .arg("--override-default-catalogers=dpkg-db-cataloger,rust-cargo-lock-cataloger")
    .env("SYFT_CHECK_FOR_APP_UPDATE", "false")
    .env("SYFT_FILE_METADATA_SELECTION", "none")
    .current_dir(files.path());
    let mut document: Value = serde_json::from_str(&output(&mut syft)?)?;
    // These two would differ in each run.
    document["metadata"]["timestamp"] = origin.time()?.into();
    document
        .as_object_mut()
        .context("syft has written no object")?
        .remove("serialNumber");

    let components = document["components"]
        .as_array_mut()
        .context("syft has found nothing")?;
    for expected in ["tokio", "nftables"] {
        ensure!(
            components.iter().any(|component| component["name"] == expected),
            "syft has not found {expected}"
        );
    }
    components.push(standard_library()?);
    let name = format!("weave-{}-{}.cdx.json", origin.version, architecture.debian_name());
    fs::write(directory.join(&name), document.to_string()).with_context(|| format!("cannot write {name}"))
}

/// Returns `Cargo.lock` without the crates that only tests, builds and other systems need
fn linked_part_of_lock_file(workspace: &Workspace, architecture: Architecture) -> Result<String> {
    let text = fs::read_to_string(workspace.root.join("Cargo.lock"))?;
    let mut entries = vec!["version = 4"];
    for Crate { name, version } in linked_crates(&[architecture])? {
        let head = format!("[[package]]\nname = \"{name}\"\nversion = \"{version}\"\n");
        let entry = text.split("\n\n").find(|entry| entry.starts_with(&head));
        entries.push(entry.with_context(|| format!("Cargo.lock lacks {name} {version}"))?);
    }
    Ok(entries.join("\n\n"))
}

/// Returns the component that the toolchain links, which no lock file lists
fn standard_library() -> Result<Value> {
    let line = output(Command::new("rustc").arg("--version"))?;
    let version = line.split(' ').nth(1).context("rustc has printed no version")?;
    let bundled = ["musl", "llvm-libunwind"].map(|name| json!({"type": "library", "name": name}));
    Ok(json!({"type": "library", "name": "rust-std", "version": version, "components": bundled}))
}
