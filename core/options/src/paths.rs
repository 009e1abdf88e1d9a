//! Paths and other texts that a unit file of systemd can hold.

use std::path::{Path, PathBuf};

/// Parses a path without control characters
pub(crate) fn path(text: &str) -> Result<PathBuf, &'static str> {
    match text.is_empty() || text.contains(char::is_control) {
        true => Err("expected a path without control characters"),
        false => Ok(text.into()),
    }
}

/// Parses the path of a unix socket, also with the scheme that clients of Docker use: `unix:///run/x.sock`
pub(crate) fn socket(text: &str) -> Result<PathBuf, &'static str> {
    let path_text = text.strip_prefix("unix://").unwrap_or(text);
    match path_text.contains("://") {
        true => Err("expected the path of a unix socket"),
        false => path(path_text),
    }
}

/// Parses a text without control characters
pub(crate) fn line(text: &str) -> Result<String, &'static str> {
    match text.contains(char::is_control) {
        true => Err("control characters are not allowed"),
        false => Ok(text.to_owned()),
    }
}

/// Makes relative paths absolute
pub(crate) fn resolve<'a>(paths: impl IntoIterator<Item = &'a mut PathBuf>, current_dir: &Path) {
    for path in paths {
        *path = current_dir.join(&*path);
    }
}
