//! The state of weaved on disk.
//!
//! A [`Store`] has values and sets, each in its [`Slot`], the records of attached interfaces, and the address
//! allocation. Callers define the types of values and records. [`Directory`] finds the files for a reset.
//!
//! The state is one redb file, `weaved.redb`, in the state directory, with a copy in memory. Reads use the copy.
//! Changes go to the copy and to a thread, which writes all waiting changes in one durable transaction; only this
//! thread waits for the disk. A task that must not acknowledge a change before it is durable waits for [`Written`].
//!
//! With a full, read-only or missing disk, weaved starts and continues: changes stay in memory, waiting tasks get an
//! error, and the thread tries again. A lock of the directory keeps out a second daemon. A damaged or foreign file
//! causes an error and is never overwritten. A file that is deleted or replaced meanwhile is written again.

mod directory;
mod error;
mod examine;
mod file;
mod image;
mod journal;
mod mark;
mod memory;
mod migration;
mod origin;
mod sets;
mod tables;
mod writer;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{StoreReason, StoreState, StoreStatus};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use zeroize::Zeroizing;

pub use self::directory::Directory;
pub use self::error::{Cause, StoreError, line};
use self::file::StateFile;
use self::image::{Bytes, Key, bytes};
pub use self::journal::Progress;
use self::journal::{Health, Journal};
pub use self::mark::Mark;
pub use self::origin::Restored;
pub use self::tables::Slot;
use self::writer::Shared;

/// Time after which a task that waits for a change gets an error
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(14);
/// Time limit for the disk when the store is closed
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The persistent state
#[derive(Debug)]
pub struct Store {
    path: PathBuf,
    shared: Arc<Shared>,
}

/// A change that may not be on disk yet
#[derive(Debug)]
#[must_use = "a change is on disk only after a wait"]
pub struct Written {
    number: Result<u64, StoreError>,
    path: PathBuf,
    shared: Arc<Shared>,
}

impl Store {
    /// Opens the state in `dir`, or creates it, and starts the thread that writes it
    ///
    /// A disk that cannot be written is no error here; [`Store::status`] reports it.
    pub fn open(dir: &Path) -> Result<Self, StoreError> {
        let mut file = StateFile::new(dir);
        let found = file.open()?;
        let path = file.path().to_owned();
        let mut journal = Journal::new(found.migrated);
        let now = Instant::now();
        journal.reconcile(&found.stored, now);
        // The migration, or the format of a new file, gets a number like every change.
        journal.put([], now);
        if let Some(error) = found.unwritable {
            log::error!("{}", line(error.clone()));
            journal.failed(None, error, now);
        }
        let shared = Arc::new(Shared::new(journal));
        let writers = Arc::clone(&shared);
        let thread = std::thread::Builder::new()
            .name("store".to_owned())
            .spawn(move || writer::run(file, &writers));
        thread.map_err(|error| StoreError::Directory {
            path: path.clone(),
            source: Cause::of(&error),
        })?;
        let store = Self { path, shared };
        if found.is_restored {
            store.put(Slot::RESTORED, &Restored::Found).later();
        }
        Ok(store)
    }

    /// Returns a value
    pub fn value<T: DeserializeOwned>(&self, slot: Slot) -> Result<Option<T>, StoreError> {
        let key = slot.key();
        self.bytes(&key).map(|value| self.parse(&key, &value)).transpose()
    }

    /// Sets a value
    pub fn put<T: Serialize>(&self, slot: Slot, value: &T) -> Written {
        self.write(slot.key(), value)
    }

    /// Removes a value
    pub fn remove(&self, slot: Slot) -> Written {
        self.change([(slot.key(), None)])
    }

    /// Returns a secret value, which is not JSON and is wiped after its use
    pub fn secret(&self, slot: Slot) -> Option<Zeroizing<Vec<u8>>> {
        self.bytes(&slot.key())
            .map(|bytes| Zeroizing::new(bytes.to_vec()))
    }

    /// Sets a secret value
    pub fn put_secret(&self, slot: Slot, value: &[u8]) -> Written {
        self.change([(slot.key(), Some(bytes(value.to_vec())))])
    }

    /// Stores the record of an interface
    pub fn put_attachment<T: Serialize>(&self, key: &str, value: &T) -> Written {
        self.write(Key::Attachment(key.to_owned()), value)
    }

    /// Removes the record of an interface
    pub fn remove_attachment(&self, key: &str) -> Written {
        self.change([(Key::Attachment(key.to_owned()), None)])
    }

    /// Returns true if a record has this key
    pub fn has_attachment(&self, key: &str) -> bool {
        self.bytes(&Key::Attachment(key.to_owned())).is_some()
    }

    /// Returns the records of all interfaces
    pub fn attachments<T: DeserializeOwned>(&self) -> Result<Vec<T>, StoreError> {
        let all = self.entries(|key| matches!(key, Key::Attachment(_)));
        all.iter().map(|(key, value)| self.parse(key, value)).collect()
    }

    /// Stores a change of the address allocation in one transaction
    pub fn put_addresses(&self, change: ipam::Change, mark: &Mark) -> Written {
        let parts = [
            ("space", change.space),
            ("ledger", change.ledger),
            ("record", change.record),
            ("heard", change.heard),
            ("mark", serde_json::to_vec(mark).ok()),
        ];
        let parts = parts.into_iter().filter_map(|(name, part)| {
            let value = bytes(part?);
            Some((Key::Part(name.to_owned()), Some(value)))
        });
        let held = |held: &ipam::Held| serde_json::to_vec(held).map(bytes);
        let addresses = change.addresses.iter().map(|(address, holder)| {
            let holder = holder.as_ref().map(held).transpose()?;
            Ok((Key::Address(address.to_bits()), holder))
        });
        match addresses.collect::<Result<Vec<_>, serde_json::Error>>() {
            Ok(addresses) => {
                let written = self.change(parts.chain(addresses));
                // Replies and messages to neighbors wait for this change.
                written.expedite();
                written
            }
            Err(error) => self.unwritable(&error),
        }
    }

    /// Returns the state of the address allocation and the time of its last change; none before the first change
    pub fn addresses(&self) -> Result<Option<(ipam::State, Mark)>, StoreError> {
        let part = |name: &str| {
            let value = self.bytes(&Key::Part(name.to_owned()));
            value.map(|value| value.to_vec())
        };
        let mut state = ipam::State {
            space: part("space"),
            ledger: part("ledger"),
            record: part("record"),
            heard: part("heard"),
            ..ipam::State::default()
        };
        for (key, value) in self.entries(|key| matches!(key, Key::Address(_))) {
            let held: ipam::Held = self.parse(&key, &value)?;
            state.addresses.insert(held.network.ip(), held);
        }
        match part("mark") {
            None if state == ipam::State::default() => Ok(None),
            Some(mark) if state.range_and_peer().is_some() => {
                Ok(Some((state, self.parse(&Key::Part("mark".to_owned()), &mark)?)))
            }
            Some(_) | None => Err(self.invalid("the address allocation is incomplete or invalid")),
        }
    }

    /// Removes the holders of all addresses; running containers claim theirs at each start
    pub fn remove_holders(&self) -> Written {
        self.remove_all(|key| matches!(key, Key::Address(_)))
    }

    /// Removes all attachments, and the state of the address allocation
    pub fn remove_allocation(&self) -> Written {
        self.remove_all(|key| !matches!(key, Key::Value(_)))
    }

    /// Returns a change that is on disk when all changes so far are
    pub fn written(&self) -> Written {
        self.change([])
    }

    /// Returns the reason if some changes are not on disk
    pub fn unwritten(&self) -> Option<StoreError> {
        let is_complete = self.shared.with(|journal| {
            let durable = journal.progress().durable;
            durable >= journal.latest()
        });
        (!is_complete).then(|| self.failure())
    }

    /// Returns an error for an invalid value
    pub fn invalid(&self, fault: &str) -> StoreError {
        StoreError::Damaged {
            path: self.path.clone(),
            source: Cause::of(&fault),
        }
    }

    /// Returns a receiver for the progress of the disk
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.shared.progress()
    }

    /// Returns the reason for which changes are not on disk
    pub fn failure(&self) -> StoreError {
        failure(&self.shared, &self.path)
    }

    /// Returns the state of the store
    pub fn status(&self) -> StoreStatus {
        let health = self.shared.with(|journal| journal.health(Instant::now()));
        let millis = |since: Duration| u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
        let path = self.path.display().to_string();
        match health {
            Health::Ok => StoreStatus {
                path,
                ..StoreStatus::default()
            },
            Health::Slow(waited) => StoreStatus {
                state: StoreState::Slow,
                reason: Some(StoreReason::NoAnswer),
                since_ms: Some(millis(waited)),
                message: Some(line(StoreError::Slow {
                    path: self.path.clone(),
                    waited,
                })),
                path,
            },
            Health::Failed(since, error) => StoreStatus {
                state: StoreState::Failed,
                reason: Some(error.reason()),
                since_ms: Some(millis(since)),
                message: Some(line(error)),
                path,
            },
        }
    }

    /// Writes the remaining changes and releases the file, within this time
    pub fn close(&self, limit: Duration) {
        self.shared.stop(limit);
    }

    /// Writes a value that no version can read, for tests; `name` is that of a slot or of a part of the allocation
    #[doc(hidden)]
    pub fn damage(&self, name: &str) {
        let maps = [
            Slot::OUTSIDE_NAMES,
            Slot::POLICIES,
            Slot::CLUSTER,
            Slot::LABELS,
            Slot::RESOLVED,
            Slot::TABLE,
            Slot::ANNEXES,
        ];
        let key = match name.strip_prefix("ipam ") {
            Some(part) => Key::Part(part.to_owned()),
            None if maps.iter().any(|slot| slot.name() == name) => Key::Value(format!("{name}/{{")),
            None => Key::Value(name.to_owned()),
        };
        self.change([(key, Some(bytes(b"{".to_vec())))]).later();
    }

    fn bytes(&self, key: &Key) -> Option<Bytes> {
        self.shared.with(|journal| journal.image().get(key).cloned())
    }

    fn entries(&self, is_wanted: impl Fn(&Key) -> bool) -> Vec<(Key, Bytes)> {
        self.shared.with(|journal| {
            let wanted = journal.image().iter().filter(|(key, _value)| is_wanted(key));
            wanted.map(|(key, value)| (key.clone(), value.clone())).collect()
        })
    }

    fn remove_all(&self, is_removed: impl Fn(&Key) -> bool) -> Written {
        let removed = self.entries(is_removed).into_iter();
        self.change(removed.map(|(key, _value)| (key, None)))
    }

    fn write<T: Serialize>(&self, key: Key, value: &T) -> Written {
        match serde_json::to_vec(value) {
            Ok(value) => self.change([(key, Some(bytes(value)))]),
            Err(error) => self.unwritable(&error),
        }
    }

    fn change(&self, changes: impl IntoIterator<Item = (Key, Option<Bytes>)>) -> Written {
        let number = self.shared.with(|journal| journal.put(changes, Instant::now()));
        self.pending(Ok(number))
    }

    fn unwritable(&self, error: &serde_json::Error) -> Written {
        self.pending(Err(self.invalid(&error.to_string())))
    }

    fn pending(&self, number: Result<u64, StoreError>) -> Written {
        Written {
            number,
            path: self.path.clone(),
            shared: Arc::clone(&self.shared),
        }
    }

    fn parse<T: DeserializeOwned>(&self, key: &Key, value: &[u8]) -> Result<T, StoreError> {
        serde_json::from_slice(value).map_err(|error| StoreError::Damaged {
            path: self.path.clone(),
            source: Cause::invalid(key, &error),
        })
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.close(CLOSE_TIMEOUT);
    }
}

impl Written {
    /// Waits until the change and all changes before it are on disk
    ///
    /// After an error, the change is still in memory and will be written later.
    pub async fn wait(self) -> Result<(), StoreError> {
        self.expedite();
        let number = self.number?;
        let mut progress = self.shared.progress();
        let is_over = |progress: &Progress| progress.durable >= number || progress.refused >= number;
        // The borrow of the progress ends with this statement; it blocks updates.
        let is_durable = tokio::time::timeout(WRITE_TIMEOUT, progress.wait_for(is_over))
            .await
            .is_ok_and(|over| over.is_ok_and(|progress| progress.durable >= number));
        match is_durable {
            true => Ok(()),
            false => Err(failure(&self.shared, &self.path)),
        }
    }

    /// Requests a write without a pause
    fn expedite(&self) {
        if let Ok(number) = self.number {
            self.shared.with(|journal| journal.expedite(number));
        }
    }

    /// Leaves the write to the thread, for a change that no acknowledgment depends on
    pub fn later(self) {
        if let Err(error) = self.number {
            log::error!("{}", line(error));
        }
    }

    /// Returns the number in [`Progress`]; none for a value that cannot be serialized
    pub fn number(&self) -> Option<u64> {
        self.number.as_ref().ok().copied()
    }
}

fn failure(shared: &Shared, path: &Path) -> StoreError {
    shared.with(|journal| match journal.failure() {
        Some(error) => error.clone(),
        None => StoreError::Slow {
            path: path.to_owned(),
            waited: journal.oldest_age(Instant::now()),
        },
    })
}

#[cfg(test)]
mod tests;
