//! Package for distributions with RPM.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};

use super::description::Package;
use super::tree::{CONFIGURATION, remove_earlier};
use crate::command::run_quietly;

pub(super) fn build(package: &Package<'_>) -> Result<PathBuf> {
    let top = package.output.join("rpm");
    remove_earlier(&top)?;
    fs::create_dir_all(&top).context("cannot create the directory for rpmbuild")?;
    let specification = top.join("weave.spec");
    let template = package.tree.packaging.join("weave.spec");
    let text =
        fs::read_to_string(&template).with_context(|| format!("cannot read {}", template.display()))?;
    let configuration = CONFIGURATION
        .map(|path| format!("%config(noreplace) /{path}"))
        .join("\n");
    let text = text
        .replace("@VERSION@", &package.origin.version)
        .replace("@TREE@", &package.tree.root.to_string_lossy())
        .replace("@CONFIGURATION@", &configuration);
    fs::write(&specification, text).context("cannot write the specification")?;
    let mut build = Command::new("rpmbuild");
    build.args(["-bb", "--quiet", "--target", package.architecture.name()]);
    for (name, value) in [
        ("_topdir", top.to_string_lossy().as_ref()),
        ("_buildhost", "localhost"),
        ("use_source_date_epoch_as_buildtime", "1"),
        ("clamp_mtime_to_source_date_epoch", "1"),
        // The programs are static and have no debug information.
        ("debug_package", "%{nil}"),
        ("_build_id_links", "none"),
        ("__os_install_post", "%{nil}"),
    ] {
        build.arg("--define").arg(format!("{name} {value}"));
    }
    run_quietly(
        build
            .arg(&specification)
            .env("SOURCE_DATE_EPOCH", &package.origin.epoch),
    )?;
    let name = format!(
        "weave-{}-1.{}.rpm",
        package.origin.version,
        package.architecture.name()
    );
    let file = package.output.join(&name);
    fs::rename(
        top.join("RPMS").join(package.architecture.name()).join(&name),
        &file,
    )
    .with_context(|| format!("rpmbuild did not create {name}"))?;
    fs::remove_dir_all(&top).context("cannot remove temporary files")?;
    Ok(file)
}
