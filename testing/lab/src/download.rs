//! Programs and packages that `cargo xtask setup` downloads beside cargo's output.

use std::path::PathBuf;

/// Returns the path of a download, relative to cargo's output; an environment variable replaces it
pub fn downloaded(variable: &str, path: &str) -> Option<PathBuf> {
    let given = std::env::var_os(variable).map(PathBuf::from);
    given.or_else(|| {
        let program = std::env::current_exe().ok()?;
        Some(program.parent()?.parent()?.join(path))
    })
}
