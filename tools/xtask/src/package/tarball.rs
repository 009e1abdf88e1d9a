//! Tarball with an installer, for distributions without another package.

use std::path::PathBuf;

use anyhow::Result;

use super::description::Package;
use super::tree::copy;
use crate::command::run_quietly;

pub(super) fn build(package: &Package<'_>) -> Result<PathBuf> {
    let tree = &package.tree.root;
    let name = format!(
        "weave-{}-linux-{}",
        package.origin.version,
        package.architecture.name()
    );
    let installer = package.output.join("install.sh");
    copy(&package.tree.packaging.join("install.sh"), &installer, 0o755)?;
    let file = package.output.join(format!("{name}.tar.gz"));
    let mut tar = package.origin.archive();
    tar.arg("--transform")
        .arg(format!("flags=r;s,^,{name}/,"))
        .args(["--use-compress-program", "gzip -9 --no-name", "--file"])
        .arg(&file)
        .arg("--directory")
        .arg(package.output)
        .arg("install.sh")
        .arg("--directory")
        .arg(tree)
        .args(["etc", "usr"]);
    run_quietly(&mut tar)?;
    std::fs::remove_file(installer)?;
    Ok(file)
}
