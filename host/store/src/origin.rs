//! State that comes from another time or machine.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::image::Image;
use super::tables::Slot;

/// Time by which the file may be written later than its last transaction began, on the slowest of disks
const MAX_LAG: Duration = Duration::from_secs(120);

/// Progress after the restoration of a backup
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Restored {
    /// The values are still those of the backup
    Found,
    /// The values agree with the kernel
    Corrected,
}

/// The file that a transaction was written to, and its time
#[derive(Debug, Serialize, Deserialize)]
struct Origin {
    written: SystemTime,
    /// Creation of the file, which no copy has; none if the file system does not tell
    born: Option<SystemTime>,
}

/// Returns the value of [`Slot::ORIGIN`] for a transaction that begins now
pub(super) fn of_transaction(file: &Metadata) -> Vec<u8> {
    let origin = Origin {
        written: SystemTime::now().max(UNIX_EPOCH),
        born: file.created().ok(),
    };
    serde_json::to_vec(&origin).unwrap_or_default()
}

/// Returns true if the file is a copy, or was overwritten with one
pub(super) fn is_restored(image: &Image, file: &Metadata) -> bool {
    let origin = image.get(&Slot::ORIGIN.key());
    let Some(origin) = origin.and_then(|origin| serde_json::from_slice::<Origin>(origin).ok()) else {
        return false;
    };
    let is_copy = match (origin.born, file.created()) {
        (Some(before), Ok(born)) => before != born,
        // A program can restore the time of the last write, but not that of the last change of the inode.
        _unknown => file.ctime() > file.mtime().saturating_add(1),
    };
    let lag = file
        .modified()
        .ok()
        .and_then(|at| at.duration_since(origin.written).ok());
    is_copy || lag.is_some_and(|lag| lag > MAX_LAG)
}
