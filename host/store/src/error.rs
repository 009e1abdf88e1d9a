//! Reasons for which the state cannot be read or written.

use std::error::Error as _;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::StoreReason;

use super::image::Key;
use super::tables::FORMAT;

/// Reason for which the state is unusable, or a change is not on disk
///
/// After any of them, a change is still in memory and is written when the disk accepts it, unless the caller reverts
/// it.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// The directory or file cannot be created or opened
    #[error("cannot open the state in {}", path.display())]
    Directory {
        /// Directory or file
        path: PathBuf,
        /// Cause
        #[source]
        source: Cause,
    },
    /// Another daemon uses the state
    #[error("another weaved uses the state in {}; give this one its own --state-dir", path.display())]
    InUse {
        /// The state file, or its directory
        path: PathBuf,
    },
    /// The file belongs to another program
    #[error("{} is not a weaved state file; move it away to start afresh", path.display())]
    Foreign {
        /// The file
        path: PathBuf,
    },
    /// The format of the file belongs to another version
    #[error("{} has format {found}, this weaved knows format {FORMAT}; move it away to start afresh", path.display())]
    Format {
        /// The state file
        path: PathBuf,
        /// Format of the file
        found: u32,
    },
    /// The file was replaced by the state of another run with another key
    #[error("{} became the state of another peer while this one ran; restart weaved to use it", path.display())]
    Replaced {
        /// The state file
        path: PathBuf,
    },
    /// The disk is full, read-only, or failing
    #[error("the state file {} cannot be read or written ({})", path.display(), cure(*reason))]
    Disk {
        /// The state file
        path: PathBuf,
        /// Kind of failure
        reason: StoreReason,
        /// Cause
        #[source]
        source: Cause,
    },
    /// The disk does not respond in time
    #[error(
        "the state in {} has not been written for {:.1} s: the disk does not answer",
        path.display(),
        waited.as_secs_f32()
    )]
    Slow {
        /// The state file
        path: PathBuf,
        /// Age of the oldest change that is not on disk
        waited: Duration,
    },
    /// The file is damaged
    #[error("the state file {} cannot be used; move it away to start afresh", path.display())]
    Damaged {
        /// The state file
        path: PathBuf,
        /// Fault
        #[source]
        source: Cause,
    },
}

/// Cause of an error as text, which can be copied for all waiting tasks
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Cause(String);

impl Cause {
    /// Returns the text of an error
    pub(super) fn of(error: &dyn std::fmt::Display) -> Self {
        Self(error.to_string())
    }

    /// Returns the fault of a stored value, without its content, which may be secret
    pub(super) fn invalid(key: &Key, error: &serde_json::Error) -> Self {
        Self(format!("{key} is invalid at byte {}", error.column()))
    }
}

impl StoreError {
    /// Converts the error of a system call about a file or directory
    pub(super) fn of_file(path: &Path, error: &io::Error) -> Self {
        let (path, source) = (path.to_owned(), Cause::of(error));
        match disk_reason(error) {
            Some(reason) => Self::Disk { path, reason, source },
            None => Self::Directory { path, source },
        }
    }

    /// Returns the kind of failure, for programs
    pub(super) fn reason(&self) -> StoreReason {
        match self {
            Self::Disk { reason, .. } => *reason,
            Self::Slow { .. } => StoreReason::NoAnswer,
            Self::InUse { .. } => StoreReason::InUse,
            Self::Directory { .. } => StoreReason::Failing,
            Self::Foreign { .. } | Self::Format { .. } | Self::Replaced { .. } | Self::Damaged { .. } => {
                StoreReason::Unusable
            }
        }
    }

    /// Returns true if the disk is at fault, not its content; weaved then runs without it until it works again
    pub(super) const fn is_of_the_disk(&self) -> bool {
        matches!(self, Self::Disk { .. })
    }
}

/// Returns an error with its cause, on one line
pub fn line(error: StoreError) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}

/// Returns the kind of failure for an error of the disk
pub(super) fn disk_reason(error: &io::Error) -> Option<StoreReason> {
    match error.raw_os_error()? {
        libc::ENOSPC | libc::EDQUOT => Some(StoreReason::Full),
        libc::EROFS => Some(StoreReason::ReadOnly),
        libc::EIO | libc::ESTALE | libc::ENXIO | libc::ETIMEDOUT => Some(StoreReason::Failing),
        _ => None,
    }
}

const fn cure(reason: StoreReason) -> &'static str {
    match reason {
        StoreReason::Full => "free space on its file system, weaved goes on by itself",
        StoreReason::ReadOnly => "mount its file system writable, weaved goes on by itself",
        StoreReason::NoAnswer
        | StoreReason::Failing
        | StoreReason::InUse
        | StoreReason::Unusable
        | StoreReason::Unknown => "the log of the kernel may tell more; weaved tries again by itself",
    }
}
