//! Files that systemd keeps open while the service restarts (`FileDescriptorStoreMax=` of the unit).

use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::sync::Once;

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use sd_notify::NotifyState;

/// Returns the files that systemd kept, with their names; systemd still keeps them for the next restart
///
/// Only the first call in a process returns files.
pub fn kept_files() -> Vec<(String, OwnedFd)> {
    static FIRST: Once = Once::new();
    let mut files = Vec::new();
    FIRST.call_once(|| match sd_listen_fds::get() {
        Ok(kept) => files = kept,
        Err(error) => log::warn!("cannot take over the files that systemd kept: {error}"),
    });
    let named = files
        .into_iter()
        .map(|(name, file)| (name.unwrap_or_default(), file.into_std()));
    named
        .inspect(|(name, file)| {
            // Other programs must not inherit them.
            if let Err(error) = fcntl(file.as_fd(), FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC)) {
                log::warn!("cannot keep {name} from other programs: {error}");
            }
        })
        .collect()
}

/// Asks systemd to keep a file; does nothing without systemd
pub fn keep_file(name: &str, file: BorrowedFd<'_>) {
    let _without_systemd =
        sd_notify::notify_with_fds(&[NotifyState::FdStore, NotifyState::FdName(name)], &[file]);
}

/// Asks systemd to close the files that it keeps under this name
pub fn release_files(name: &str) {
    crate::notify_all(&[NotifyState::FdStoreRemove, NotifyState::FdName(name)]);
}
