//! A library for CPUs with more registers than the guest's kernel supports.
//!
//! The host sets all registers of a process or none (`xstateregs_set` of arch/x86/kernel/fpu/regset.c: EFAULT). Up to
//! Linux 6.12 the guest's kernel has room for the registers up to AVX-512, so no process of a guest can run on a CPU
//! with AMX; since 6.13 it queries their size ("um: switch to regset API and depend on XSTATE"). If all registers
//! fit, the library changes nothing.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::command::run;

/// Builds the library in this directory
pub(super) fn library(directory: &Path) -> Result<PathBuf> {
    let (source, library) = (directory.join("registers.c"), directory.join("registers.so"));
    std::fs::write(&source, include_str!("registers.c"))
        .with_context(|| format!("cannot write {}", source.display()))?;
    run(Command::new("cc")
        .args(["-O2", "-Wall", "-shared", "-fPIC", "-o"])
        .args([&library, &source]))?;
    Ok(library)
}
