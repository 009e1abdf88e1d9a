//! Access to the state file.
//!
//! The directory is locked while the process runs, so that no other process takes the state while the file is closed
//! after an error. A file that cannot be written can still be read. A new file gets its name after its first
//! transaction, so the name never leads to half a file.

use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use api::StoreReason;
use redb::backends::FileBackend;
use redb::{Database, DatabaseError};
use zeroize::Zeroizing;

use super::directory::{Directory, is_same_file};
use super::error::{Cause, StoreError, disk_reason};
use super::examine::{Unfit, examine, is_unused};
use super::image::{Bytes, Image, Key, bytes};
use super::tables::{ADDRESSES, ATTACHMENTS, IPAM, Slot, VALUES};
use super::{migration, origin};

/// Sufficient for a state of some kilobytes; the default cache of redb is 1 GiB
const CACHE_SIZE: usize = 1 << 20;

/// The state file, which may not exist yet
#[derive(Debug)]
pub(super) struct StateFile {
    directory: Directory,
    path: PathBuf,
    /// None after an error of the disk, because redb then fails until the file is opened again
    open: Option<Open>,
}

#[derive(Debug)]
struct Open {
    file: File,
    /// None until the first write
    database: Option<Database>,
    /// The file after the last read or write; none while it is new and has another name
    left_as: Option<Metadata>,
}

/// Result of opening the file
#[derive(Debug)]
pub(super) struct Found {
    /// The values in the file
    pub(super) stored: Image,
    /// The same in the current format
    pub(super) migrated: Image,
    /// The file seems to be a restored backup
    pub(super) is_restored: bool,
    /// Reason for which the file cannot be written
    pub(super) unwritable: Option<StoreError>,
}

impl StateFile {
    /// Returns the file in this directory without opening it
    pub(super) fn new(directory: &Path) -> Self {
        let directory = Directory::new(directory);
        Self {
            path: directory.state(),
            directory,
            open: None,
        }
    }

    /// Returns the path of the file
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Opens and reads the file, or begins a new one; keeps a copy of a file that will be migrated
    pub(super) fn open(&mut self) -> Result<Found, StoreError> {
        self.open = None;
        if let Err(error) = self.directory.make() {
            return self.found(Image::new(), Err(error));
        }
        self.directory.lock()?;
        let (mut file, mut writable) = match File::options().read(true).write(true).open(&self.path) {
            Ok(file) => (file, Ok(())),
            Err(error) => match File::open(&self.path) {
                Ok(file) => (file, Err(self.unopened(&error))),
                Err(absent) if absent.kind() == io::ErrorKind::NotFound => return self.begin(),
                Err(error) => return Err(self.unopened(&error)),
            },
        };
        // Every release takes this lock, so no other process writes during the check.
        self.lock(&file)?;
        let mut bytes = Zeroizing::new(Vec::new());
        let read = file.read_to_end(&mut bytes).and_then(|_len| file.metadata());
        let metadata = read.map_err(|error| self.unopened(&error))?;
        if is_unused(&bytes) {
            return self.begin();
        }
        let examined = examine(bytes.clone()).map_err(|error| self.unopened(&error))?;
        let stored = examined.map_err(|unfit| self.unfit(unfit))?;
        if let Some(format) = migration::earlier_format(&stored) {
            writable = writable.and_then(|()| self.keep_copy(format, &bytes));
        }
        let found = Found {
            is_restored: origin::is_restored(&stored, &metadata),
            ..self.found(stored, writable)?
        };
        if found.unwritable.is_none() {
            let _best_effort = file.set_permissions(fs::Permissions::from_mode(0o600));
            self.open = Some(Open::new(file, Some(metadata)));
        }
        Ok(found)
    }

    /// Returns true if the file is open for writing
    pub(super) const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Writes all changes in one transaction; they are on disk when this returns
    pub(super) fn write(&mut self, changes: &[(Key, Option<Bytes>)]) -> Result<(), StoreError> {
        let Some(open) = self.open.take() else {
            return Err(self.unopened(&io::Error::from_raw_os_error(libc::EIO)));
        };
        let written = self.write_to(open, changes);
        self.open = Some(written.inspect_err(|_| self.directory.discard())?);
        let way_back = changes.iter().find(|(key, _value)| *key == Slot::WAY_BACK.key());
        if let Some((_key, Some(value))) = way_back
            && let Err(error) = self.directory.replace(&self.directory.way_back(), value)
        {
            log::warn!("cannot write {}: {error}", self.directory.way_back().display());
        }
        Ok(())
    }

    /// Marks the last transaction as complete
    ///
    /// Until then, redb takes damage to its pages for a write that a power cut has interrupted, and goes back to the
    /// transaction before. Marking each transaction at once would double the time of every acknowledged change.
    pub(super) fn seal(&mut self) {
        if self.is_open()
            && let Err(error) = self.write(&[])
        {
            log::debug!("the last change is not sealed: {error}");
        }
    }

    /// Closes the file if another program deleted, replaced or overwrote it; returns true then
    ///
    /// A file in its place is moved aside, unless the whole directory is another one: a file system that is mounted
    /// late may bring the true state of this host.
    pub(super) fn close_if_lost(&mut self) -> bool {
        let Some(ours) = self.open.as_ref().and_then(|open| open.left_as.as_ref()) else {
            return false;
        };
        let found = match fs::metadata(&self.path) {
            Ok(found) => Some(found),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            // The next write reports a failing disk.
            Err(_) => return false,
        };
        let same = found.as_ref().filter(|found| is_same_file(found, ours));
        let version = |file: &Metadata| (file.len(), file.modified().ok());
        if same.map(version) == Some(version(ours)) {
            return false;
        }
        let database = self.open.take().and_then(|open| open.database);
        if same.is_some() {
            // Closing it would make redb read and write pages that are no longer its own.
            std::mem::forget(database);
        }
        let (path, aside) = (self.path.display(), self.directory.replaced());
        if found.is_some() && self.directory.is_locked() && fs::rename(&self.path, &aside).is_ok() {
            log::warn!(
                "another program replaced {path}; that file is now {}, and the state is written again; stop weaved \
                 before you restore a backup",
                aside.display()
            );
        } else {
            log::warn!("another program removed {path}; the state is written again");
        }
        true
    }

    /// Closes the file and releases the lock
    pub(super) fn close(&mut self) {
        if let Some(open) = self.open.take() {
            // redb writes when it closes, and needs the lock until then.
            drop(open.database);
            let _was_not_locked = open.file.unlock();
            if open.left_as.is_none() {
                self.directory.discard();
            }
        }
        self.directory.unlock();
    }

    fn begin(&mut self) -> Result<Found, StoreError> {
        let file = self.directory.begin().map_err(|error| self.unopened(&error));
        let writable = file.map(|file| self.open = Some(Open::new(file, None)));
        let mut found = self.found(Image::new(), writable)?;
        let way_back = fs::read(self.directory.way_back()).ok();
        let way_back = way_back.map(|content| (Slot::WAY_BACK.key(), bytes(content)));
        found.migrated.extend(way_back);
        Ok(found)
    }

    fn keep_copy(&self, format: u32, content: &[u8]) -> Result<(), StoreError> {
        let copy = self.directory.copy(format);
        let kept = self.directory.replace(&copy, content);
        kept.map_err(|error| StoreError::of_file(&copy, &error))?;
        log::info!(
            "migrating the state of an earlier version; {} is a copy of it",
            copy.display()
        );
        Ok(())
    }

    /// Returns the values, also of a file that cannot be written if the disk is at fault
    fn found(&self, stored: Image, writable: Result<(), StoreError>) -> Result<Found, StoreError> {
        let unwritable = match writable {
            Err(error) if !error.is_of_the_disk() => return Err(error),
            writable => writable.err(),
        };
        let migrated = migration::migrated(&stored).map_err(|cause| self.unfit(Unfit::Damaged(cause)))?;
        Ok(Found {
            stored,
            migrated,
            is_restored: false,
            unwritable,
        })
    }

    fn write_to(&self, open: Open, changes: &[(Key, Option<Bytes>)]) -> Result<Open, StoreError> {
        let Open {
            file,
            database,
            left_as,
        } = open;
        let database = database.map_or_else(|| self.database(&file), Ok)?;
        let metadata = || file.metadata().map_err(|error| self.unopened(&error));
        write(&database, changes, &origin::of_transaction(&metadata()?))
            .map_err(|error| self.failure(&error))?;
        if left_as.is_none() {
            let named = self.directory.complete(&self.path);
            named.map_err(|error| self.unopened(&error))?;
        }
        Ok(Open {
            left_as: Some(metadata()?),
            database: Some(database),
            file,
        })
    }

    fn database(&self, file: &File) -> Result<Database, StoreError> {
        let backend = FileBackend::new(file.try_clone().map_err(|error| self.unopened(&error))?);
        let database = Database::builder()
            .set_cache_size(CACHE_SIZE)
            .create_with_backend(backend)
            .map_err(|error| match is_in_use(&error) {
                true => self.directory.in_use(),
                false => self.failure(&error.into()),
            })?;
        // redb locks byte ranges. It tests the lock of the whole file by taking and releasing it, which ends ours.
        self.lock(file)?;
        Ok(database)
    }

    fn lock(&self, file: &File) -> Result<(), StoreError> {
        file.try_lock().map_err(|error| match error {
            fs::TryLockError::WouldBlock => self.directory.in_use(),
            fs::TryLockError::Error(error) => self.unopened(&error),
        })
    }

    fn unopened(&self, error: &io::Error) -> StoreError {
        StoreError::of_file(&self.path, error)
    }

    fn unfit(&self, unfit: Unfit) -> StoreError {
        let path = self.path.clone();
        match unfit {
            Unfit::Foreign => StoreError::Foreign { path },
            Unfit::Format(found) => StoreError::Format { path, found },
            Unfit::Damaged(source) => StoreError::Damaged { path, source },
        }
    }

    /// Converts an error of redb
    fn failure(&self, error: &redb::Error) -> StoreError {
        let path = self.path.clone();
        let source = Cause::of(error);
        if !is_of_the_disk(error) {
            return StoreError::Damaged { path, source };
        }
        let reason = if let redb::Error::Io(error) = error {
            disk_reason(error)
        } else {
            None
        };
        let reason = reason.unwrap_or(StoreReason::Failing);
        StoreError::Disk { path, reason, source }
    }
}

impl Open {
    const fn new(file: File, left_as: Option<Metadata>) -> Self {
        Self {
            file,
            database: None,
            left_as,
        }
    }
}

const fn is_in_use(error: &DatabaseError) -> bool {
    matches!(
        error,
        DatabaseError::DatabaseAlreadyOpen | DatabaseError::LockProtocolMismatch
    )
}

const fn is_of_the_disk(error: &redb::Error) -> bool {
    matches!(error, redb::Error::Io(_) | redb::Error::PreviousIo)
}

fn write(database: &Database, changes: &[(Key, Option<Bytes>)], origin: &[u8]) -> Result<(), redb::Error> {
    let mut write = database.begin_write()?;
    write.set_two_phase_commit(changes.is_empty());
    {
        let mut values = write.open_table(VALUES)?;
        let mut attachments = write.open_table(ATTACHMENTS)?;
        let mut parts = write.open_table(IPAM)?;
        let mut addresses = write.open_table(ADDRESSES)?;
        for (key, value) in changes {
            let value = value.as_deref();
            match (key, value) {
                (Key::Value(name), Some(value)) => drop(values.insert(name.as_str(), value)?),
                (Key::Value(name), None) => drop(values.remove(name.as_str())?),
                (Key::Attachment(id), Some(value)) => drop(attachments.insert(id.as_str(), value)?),
                (Key::Attachment(id), None) => drop(attachments.remove(id.as_str())?),
                (Key::Part(name), Some(value)) => drop(parts.insert(name.as_str(), value)?),
                (Key::Part(name), None) => drop(parts.remove(name.as_str())?),
                (Key::Address(address), Some(value)) => drop(addresses.insert(*address, value)?),
                (Key::Address(address), None) => drop(addresses.remove(*address)?),
            }
        }
        values.insert(Slot::ORIGIN.name(), origin)?;
    }
    Ok(write.commit()?)
}
