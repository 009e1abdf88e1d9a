//! The lock of iptables-legacy. Its tables have no events, but it closes this file after each command.
#![allow(unsafe_code)]

use std::ffi::CStr;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd};

/// The directory covers a file that is created later, and the file one that is mounted into a container
const WATCHED: [&CStr; 2] = [c"/run", c"/run/xtables.lock"];
const NAME: &[u8] = b"xtables.lock\0";

/// An instance of inotify(7)
#[derive(Debug)]
pub(super) struct LegacyLock(OwnedFd);

impl LegacyLock {
    /// Returns none if the kernel refuses; the tables are also read each second
    pub(super) fn watch() -> Option<Self> {
        // SAFETY: the call has no pointers.
        let descriptor = unsafe { libc::inotify_init1(libc::IN_NONBLOCK | libc::IN_CLOEXEC) };
        // SAFETY: the descriptor is new, and nothing else owns it.
        let instance = (descriptor >= 0).then(|| unsafe { OwnedFd::from_raw_fd(descriptor) })?;
        for path in WATCHED {
            // SAFETY: the path ends with a zero byte.
            let _may_be_missing =
                unsafe { libc::inotify_add_watch(instance.as_raw_fd(), path.as_ptr(), libc::IN_CLOSE) };
        }
        Some(Self(instance))
    }

    /// Reads pending events; returns true if one may be about the lock
    pub(super) fn was_closed(&self, buffer: &mut [u8]) -> bool {
        let length = nix::unistd::read(&self.0, buffer).unwrap_or_default();
        let mut rest = &buffer[..length];
        // `struct inotify_event` has four words: the watch, the mask, a cookie, and the length of the name.
        while let Some((header, tail)) = rest.split_first_chunk::<16>() {
            let word = |at: usize| u32::from_ne_bytes(header.as_chunks().0[at]);
            let (name, next) = tail.split_at_checked(word(3) as usize).unwrap_or_default();
            // An event of the file itself has no name, and neither has an overflow.
            if word(1) & libc::IN_ISDIR == 0 && (name.is_empty() || name.starts_with(NAME)) {
                return true;
            }
            rest = next;
        }
        false
    }
}

impl AsFd for LegacyLock {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
