//! File descriptors: the limit of the process, and a reserve for clients.

use std::fs::File;
use std::io;

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Sufficient for one connection to each of 4,096 peers, and for clients and containers
const WANTED: u64 = 65_536;
/// Connections and their duplicates
const RESERVE: usize = 8;

/// Raises the limit of open files, as far as the administrator permits
///
/// systemd starts programs with a soft limit of 1,024 for the sake of old ones that use `select`.
pub(crate) fn raise_limit() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(soft, hard)| {
        let wanted = WANTED.min(hard);
        match soft < wanted {
            true => setrlimit(Resource::RLIMIT_NOFILE, wanted, hard),
            false => Ok(()),
        }
    });
    if let Err(error) = raised {
        log::info!("cannot raise the limit of open files: {error}");
    }
}

/// Descriptors that are closed when the process has no others left, so that it can still accept clients
#[derive(Debug, Default)]
pub(crate) struct Reserve(Vec<File>);

impl Reserve {
    /// Opens the missing descriptors, as far as possible
    pub(crate) fn refill(&mut self) {
        while self.0.len() < RESERVE {
            match File::open("/dev/null") {
                Ok(file) => self.0.push(file),
                Err(_none_left) => return,
            }
        }
    }

    /// Closes the reserve if the error says that no descriptor is left; returns true if there was any
    pub(crate) fn release_for(&mut self, error: &io::Error) -> bool {
        let is_exhausted = [Errno::EMFILE, Errno::ENFILE]
            .map(|errno| Some(errno as i32))
            .contains(&error.raw_os_error());
        is_exhausted && !std::mem::take(&mut self.0).is_empty()
    }
}
