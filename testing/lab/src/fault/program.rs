//! Programs that are slow or fail when weaved calls them.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use anyhow::Result;

use crate::topology::Host;

/// Lets a script precede each call of a program by weaved, as long as the returned file exists
///
/// The search path of weaved must begin with the directory of the host's files.
pub fn precede(host: &Host, program: &str, script: &str) -> Result<PathBuf> {
    let file = host.files().join(program);
    let new = file.with_extension("new");
    fs::write(
        &new,
        format!("#!/bin/sh\nPATH=${{PATH#*:}}\n{script}\nexec {program} \"$@\"\n"),
    )?;
    fs::set_permissions(&new, Permissions::from_mode(0o755))?;
    fs::rename(new, &file)?;
    Ok(file)
}
