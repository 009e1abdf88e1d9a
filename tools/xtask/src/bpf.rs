//! Check that each committed BPF object is compiled from its source: `NAME.bpf.c` and the headers beside it.
//!
//! Each version of clang emits other code. So the object records the version, as all debug information does, and the
//! hash of its source, in the place of the source's directory. The same clang must reproduce it byte for byte; with
//! another one, the source must compile and the hash must match.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::build::Workspace;
use crate::command::{output, run};
use crate::setup::setup_only;

/// Fails if an object is outdated, with the command that replaces it
pub(crate) fn check(workspace: &Workspace) -> Result<()> {
    setup_only(&[("clang", "clang", "compiles BPF programs")])?;
    let version = output(Command::new("clang").arg("--version"))?;
    let version = version.lines().next().context("clang prints no version")?;
    let git = |args: &[&str]| output(Command::new("git").args(args).current_dir(&workspace.root));
    for path in git(&["ls-files", "*.bpf.c"])?.lines() {
        let headers = Path::new(path).with_file_name("*.h");
        let headers = git(&["ls-files", &headers.to_string_lossy()])?;
        let sources = ["hash-object", path].into_iter().chain(headers.lines());
        let hash = git(&Vec::from_iter(sources))?.replace('\n', "");
        let source = workspace.root.join(path);
        let (committed, compiled) = (
            source.with_extension("o"),
            workspace.scratch()?.join("compiled.bpf.o"),
        );
        compile(&source, hash.trim(), &compiled)?;
        let object = fs::read(&committed).unwrap_or_default();
        let records = |text: &str| object.split(|byte| *byte == 0).any(|it| it == text.as_bytes());
        let is_current = if records(version) {
            object == fs::read(&compiled)?
        } else {
            println!("{path}: the object is of another clang, so only the hash of its source is compared");
            records(hash.trim())
        };
        ensure!(
            is_current,
            "the object of {path} is outdated; replace it: cp {} {}",
            compiled.display(),
            committed.display()
        );
    }
    Ok(())
}

fn compile(source: &Path, hash: &str, object: &Path) -> Result<()> {
    let (directory, name) = source.parent().zip(source.file_name()).context("not a file")?;
    // Without -g, the object would have no types, which the loader needs for maps and fields.
    run(Command::new("clang")
        .args([
            "--target=bpfel",
            "-mcpu=v2",
            "-O2",
            "-g",
            "-Wall",
            "-Werror",
            "-c",
        ])
        .arg(format!("-fdebug-compilation-dir={hash}"))
        .arg(name)
        .arg("-o")
        .arg(object)
        .current_dir(directory))
}
