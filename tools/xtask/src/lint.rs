//! Static checks.

use anyhow::Result;

use crate::build::Workspace;
use crate::command::{cargo, run};
use crate::stage::Stages;
use crate::{bpf, dependencies, docs, language, purity};

/// Runs all checks
pub(crate) fn lint() -> Result<()> {
    let workspace = Workspace::find()?;
    let mut stages = Stages::default();
    stages.run("formatting", || {
        run(cargo().args(["fmt", "--all", "--check"]))?;
        for separate in ["tools/book/Cargo.toml", "testing/fuzz/Cargo.toml"] {
            run(cargo().args(["fmt", "--check", "--manifest-path", separate]))?;
        }
        Ok(())
    })?;
    stages.run("language", || language::check(&workspace))?;
    stages.run("spelling", || language::spelling(&workspace))?;
    stages.run("unused dependencies", || dependencies::check(&workspace))?;
    stages.run("pure crates", purity::check)?;
    stages.run("BPF objects", || bpf::check(&workspace))?;
    stages.run("clippy", || {
        run(cargo().args([
            "clippy",
            "--workspace",
            "--all-targets",
            "--quiet",
            "--",
            "--deny=warnings",
        ]))
    })?;
    stages.run("clippy for the benchmark with valgrind", || {
        // Cargo does not include it in all targets. The whole workspace: another selection builds with other features.
        run(cargo().args([
            "clippy",
            "--workspace",
            "--bench=instructions",
            "--quiet",
            "--",
            "--deny=warnings",
        ]))
    })?;
    stages.run("fuzz targets", || {
        let mut check = cargo();
        check.args([
            "check",
            "--manifest-path=testing/fuzz/Cargo.toml",
            "--locked",
            "--quiet",
        ]);
        check.arg(format!(
            "--target-dir={}",
            workspace.directory("fuzz-check")?.display()
        ));
        // Nothing is linked: libFuzzer, which takes a C++ compiler, may be missing.
        check.env("CUSTOM_LIBFUZZER_PATH", "/libfuzzer.a");
        run(check.env("RUSTFLAGS", "--cfg fuzzing"))
    })?;
    stages.run("documentation of the code", || {
        let mut doc = cargo();
        doc.args([
            "doc",
            "--workspace",
            "--no-deps",
            "--document-private-items",
            "--quiet",
        ]);
        run(doc.env("RUSTDOCFLAGS", "-Dwarnings"))
    })?;
    stages.run("documentation for users", docs::docs)?;
    stages.summary();
    Ok(())
}
