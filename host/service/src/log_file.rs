//! The log file behind standard output and error, reopened after a rotation.

use std::fs::{File, OpenOptions, read_link};
use std::io;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// Path of the log file, if standard error is a file
static PATH: OnceLock<Option<PathBuf>> = OnceLock::new();

/// Stores the path of the log file while it is current: log rotation renames the file first
pub(crate) fn remember() {
    PATH.get_or_init(|| of_stderr(Path::new("/proc/self/fd/2")));
}

/// Opens a new file at that path, for standard output and error
pub(crate) fn open_again() {
    let Some(path) = PATH.get().and_then(Option::as_ref) else {
        return;
    };
    match replace(path) {
        Ok(()) => log::info!("log file {} opened again", path.display()),
        Err(error) => log::warn!("cannot open the log file {} again: {error}", path.display()),
    }
}

fn of_stderr(descriptor: &Path) -> Option<PathBuf> {
    let is_file = descriptor.metadata().is_ok_and(|found| found.is_file());
    is_file.then(|| read_link(descriptor).ok()).flatten()
}

fn replace(path: &Path) -> io::Result<()> {
    let file = successor(path, Path::new("/proc/self/fd/2"))?;
    nix::unistd::dup2_stdout(&file)?;
    nix::unistd::dup2_stderr(&file)?;
    Ok(())
}

/// Opens the file at that path, and creates it with the mode of the old file
fn successor(path: &Path, old: &Path) -> io::Result<File> {
    let mode = old.metadata()?.permissions().mode();
    OpenOptions::new()
        .create(true)
        .append(true)
        .mode(mode & 0o666)
        .open(path)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};

    use super::*;

    #[test]
    fn new_log_file_has_mode_of_old_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("service.log");
        let old = path.with_extension("log.1");
        fs::write(&old, "old").unwrap();
        for mode in [0o600, 0o640] {
            fs::set_permissions(&old, Permissions::from_mode(mode)).unwrap();
            let new = successor(&path, &old).unwrap();
            let made = new.metadata().unwrap().permissions().mode() & 0o777;
            fs::remove_file(&path).unwrap();
            assert_eq!(made, mode, "{made:o}");
        }
    }
}
