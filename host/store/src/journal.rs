//! Changes that are not on disk yet, and the progress of the disk. Pure: no file, clock or thread.
//!
//! ```text
//!   put ──► image, key dirty ──► take: all dirty keys, one transaction ──► written: all of them durable
//!                     ▲                              │
//!                     └──── dirty again ◄── failed ──┘
//! ```
//!
//! A newer value of a key replaces a waiting one, so the queue never exceeds the state itself. Each change has a
//! number; when it is durable, all changes before it are durable as well.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::error::StoreError;
use super::image::{Bytes, Image, Key};

/// Age of a change that is not on disk at which the disk counts as slow
pub(super) const SLOW: Duration = Duration::from_secs(1);

/// Progress of the disk
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Progress {
    /// Number up to which all changes are on disk
    pub durable: u64,
    /// Number up to which the disk refused all changes that are not on disk
    pub refused: u64,
}

/// Changes for one transaction
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) changes: Vec<(Key, Option<Bytes>)>,
    up_to: u64,
    since: Instant,
}

/// State of the store, for people and programs
#[derive(Debug, Clone)]
pub(crate) enum Health {
    /// All changes are on disk or will be soon
    Ok,
    /// Age of the oldest change
    Slow(Duration),
    /// Time since the first failure, and its cause
    Failed(Duration, StoreError),
}

/// The state in memory, with the changes that are not on disk
#[derive(Debug)]
pub(super) struct Journal {
    image: Image,
    dirty: BTreeSet<Key>,
    /// Time of the oldest dirty key
    dirty_since: Option<Instant>,
    /// Time of the oldest change in the current transaction
    writing_since: Option<Instant>,
    latest: u64,
    /// Highest number for which a task waits
    awaited: u64,
    progress: Progress,
    failure: Option<(Instant, StoreError)>,
}

impl Journal {
    /// Returns the journal of a state that is on disk
    pub(super) const fn new(image: Image) -> Self {
        Self {
            image,
            dirty: BTreeSet::new(),
            dirty_since: None,
            writing_since: None,
            latest: 0,
            awaited: 0,
            progress: Progress {
                durable: 0,
                refused: 0,
            },
            failure: None,
        }
    }

    /// Returns all values, including changes that are not on disk
    pub(super) const fn image(&self) -> &Image {
        &self.image
    }

    /// Changes values in one transaction; returns the number of the change
    pub(super) fn put(
        &mut self,
        changes: impl IntoIterator<Item = (Key, Option<Bytes>)>,
        now: Instant,
    ) -> u64 {
        self.latest = self.latest.saturating_add(1);
        for (key, value) in changes {
            if self.image.get(&key) == value.as_ref() {
                continue;
            }
            match value {
                Some(value) => drop(self.image.insert(key.clone(), value)),
                None => drop(self.image.remove(&key)),
            }
            self.dirty.insert(key);
            self.dirty_since.get_or_insert(now);
        }
        if self.dirty.is_empty() && self.writing_since.is_none() {
            self.progress.durable = self.latest;
        }
        self.latest
    }

    /// Returns true if changes wait for the disk
    pub(super) fn has_work(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Requests a write without a pause up to this number
    pub(super) fn expedite(&mut self, number: u64) {
        self.awaited = self.awaited.max(number);
    }

    /// Returns true if a task waits for a change that is not on disk
    pub(super) const fn is_awaited(&self) -> bool {
        self.awaited > self.progress.durable
    }

    /// Returns the number of the latest change
    pub(super) const fn latest(&self) -> u64 {
        self.latest
    }

    /// Takes all waiting changes
    pub(super) fn take(&mut self, now: Instant) -> Batch {
        let since = self.dirty_since.take().unwrap_or(now);
        self.writing_since = Some(since);
        let dirty = std::mem::take(&mut self.dirty);
        let value = |key: Key| {
            let value = self.image.get(&key).cloned();
            (key, value)
        };
        Batch {
            changes: dirty.into_iter().map(value).collect(),
            up_to: self.latest,
            since,
        }
    }

    /// Handles a successful transaction; returns the time of the first failure before it
    pub(super) fn written(&mut self, batch: &Batch) -> Option<Instant> {
        self.writing_since = None;
        self.progress.durable = self.progress.durable.max(batch.up_to);
        if self.dirty.is_empty() {
            self.progress.durable = self.latest;
        }
        self.failure.take().map(|(since, _error)| since)
    }

    /// Handles a failed transaction, or a failure to open the file; returns true if the kind of failure is new
    pub(super) fn failed(&mut self, batch: Option<Batch>, error: StoreError, now: Instant) -> bool {
        self.writing_since = None;
        let up_to = match batch {
            Some(batch) => {
                self.dirty_since = Some(batch.since);
                self.dirty
                    .extend(batch.changes.into_iter().map(|(key, _value)| key));
                batch.up_to
            }
            None => self.latest,
        };
        self.progress.refused = self.progress.refused.max(up_to);
        let (since, last) = match self.failure.take() {
            Some((since, last)) => (since, Some(last)),
            None => (now, None),
        };
        let is_new = last.is_none_or(|last| last.reason() != error.reason());
        self.failure = Some((since, error));
        is_new
    }

    /// Adds changes for all differences from the values in a file that was opened again
    pub(super) fn reconcile(&mut self, found: &Image, now: Instant) {
        let keys = self.image.keys().chain(found.keys());
        let differ = keys.filter(|key| self.image.get(*key) != found.get(*key));
        self.dirty.extend(differ.cloned());
        if !self.dirty.is_empty() {
            self.dirty_since.get_or_insert(now);
        }
    }

    /// Returns the progress of the disk
    pub(super) const fn progress(&self) -> Progress {
        self.progress
    }

    /// Returns the current failure of the disk
    pub(super) fn failure(&self) -> Option<&StoreError> {
        self.failure.as_ref().map(|(_since, error)| error)
    }

    /// Returns the age of the oldest change that is not on disk
    pub(super) fn oldest_age(&self, now: Instant) -> Duration {
        let since = [self.writing_since, self.dirty_since].into_iter().flatten().min();
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// Returns the state of the store
    pub(super) fn health(&self, now: Instant) -> Health {
        if let Some((since, error)) = &self.failure {
            return Health::Failed(now.saturating_duration_since(*since), error.clone());
        }
        match self.oldest_age(now) {
            age if age >= SLOW => Health::Slow(age),
            _ => Health::Ok,
        }
    }
}

#[cfg(test)]
mod tests;
