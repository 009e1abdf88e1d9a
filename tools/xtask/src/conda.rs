//! Pinned packages of conda-forge, for programs that Debian lacks.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::command::{run_quietly, sha256};
use crate::mirror;
use crate::setup::{Needed, setup_only};

/// The name of a file, and its SHA-256
pub(crate) type Package = (&'static str, &'static str);

pub(crate) const HELM: Package = (
    "kubernetes-helm-4.2.0-h519d9b9_0.conda",
    "3ffe57d53a8e727ac8c896efad0c2cd334bda2aa9d79332a0b63beccbbff693b",
);

const NEEDED: &[Needed] = &[
    ("curl", "curl", "downloads packages of conda-forge"),
    ("unzip", "unzip", "unpacks them"),
    ("zstd", "zstd", "unpacks them"),
    ("bzip2", "bzip2", "unpacks them"),
];

/// Unpacks the package `$0` of either format into the current directory
const UNPACK: &str = "case $0 in
    *.conda) unzip -p \"$0\" 'pkg-*.tar.zst' | tar --extract --zstd ;;
    *) tar --extract --file \"$0\" ;;
esac";

/// Unpacks those packages into a directory that it does not have yet
pub(crate) fn provide(directory: &Path, packages: &[Package]) -> Result<()> {
    setup_only(NEEDED)?;
    for (name, hash) in packages {
        let done = directory.join(format!("{name}.unpacked"));
        if !done.exists() {
            println!("downloading {name}");
            fetch(directory, name, hash).with_context(|| {
                format!(
                    "cannot get {name} of conda-forge; {} can name a mirror",
                    mirror::CONDA
                )
            })?;
            fs::write(done, "")?;
        }
    }
    Ok(())
}

fn fetch(directory: &Path, name: &str, hash: &str) -> Result<()> {
    let file = directory.join(name);
    let mut curl = Command::new("curl");
    curl.args([
        "--fail",
        "--silent",
        "--show-error",
        "--location",
        "--netrc-optional",
        "--retry",
        "3",
        "--output",
    ]);
    run_quietly(curl.arg(&file).arg(format!("{}/{name}", mirror::conda_forge()?)))?;
    ensure!(sha256(&file)? == hash, "its SHA-256 is not {hash}");
    run_quietly(
        Command::new("sh")
            .args(["-e", "-c", UNPACK, name])
            .current_dir(directory),
    )?;
    Ok(fs::remove_file(file)?)
}
