//! Libraries that replace functions of the C library in a single weaved.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::command::{DEADLINE, run};
use crate::topology::Host;
use crate::weave::Launch;

/// A library for `LD_PRELOAD` with one setting, a number that it reads with `setting()`
#[derive(Debug)]
pub(super) struct Preload {
    library: PathBuf,
    setting: PathBuf,
}

impl Preload {
    /// Compiles the library; its setting is 0
    pub(super) fn compile(host: &Host, name: &str, code: &str) -> Result<Self> {
        let [source, library, setting] =
            ["c", "so", "setting"].map(|kind| host.files().join(name).with_extension(kind));
        fs::write(&source, [include_str!("preload.c"), code].concat())?;
        let mut compiler = Command::new("cc");
        compiler
            .args(["-O2", "-Wall", "-shared", "-fPIC", "-o"])
            .args([&library, &source])
            .arg(format!("-DSETTING=\"{}\"", setting.display()))
            .arg("-ldl");
        run(compiler, DEADLINE)?.ok()?;
        Ok(Self { library, setting })
    }

    /// Adds the library to launch options
    pub(super) fn under(&self, launch: &Launch) -> Launch {
        launch
            .clone()
            .environment("LD_PRELOAD", &self.library.to_string_lossy())
    }

    pub(super) fn set(&self, value: u128) -> Result<()> {
        let new = self.setting.with_extension("new");
        fs::write(&new, value.to_string())?;
        fs::rename(new, &self.setting).with_context(|| format!("cannot write {}", self.setting.display()))
    }
}
