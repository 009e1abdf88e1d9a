//! Zone of one peer: its entries and its recent removals.
//!
//! The sequence counts the peer's changes, each an insertion or a removal; the insertion sequence identifies an
//! entry. A copy at some sequence equals the origin's zone at that sequence, which the digest proves. So any peer
//! that is at a later sequence and remembers the removals since an earlier one can send the changes between them,
//! and a removed entry cannot reappear.

use std::collections::{BTreeMap, BTreeSet};

use model::PeerName;
use replica::MAX_PART_BYTES;

use crate::budget::{self, MAX_ENTRIES, MAX_TEXT_BYTES, Refused};
use crate::entry::Entry;
use crate::message::{BorrowedEntry, Delta, Header, Snapshot, ZoneUpdate, encode};
use crate::proof::Proof;
use crate::sum::Sum;
use crate::version::Version;

/// Number of removals to remember; a peer that lags by more receives a snapshot
pub(crate) const MAX_REMOVED: usize = 1024;

/// Bytes of a message without its entries
const HEADER_BYTES: usize = 256;

/// Bytes of a message for entries
const ROOM: usize = MAX_PART_BYTES.saturating_sub(HEADER_BYTES);

/// Zone of one peer
#[derive(Debug, Clone)]
pub(crate) struct PeerZone {
    pub(crate) version: Version,
    /// Entries by insertion sequence
    entries: BTreeMap<u64, Entry>,
    /// Removals after `floor`: a sequence at which the entry was already removed, and its insertion sequence
    removed: BTreeSet<(u64, u64)>,
    floor: u64,
    sum: Sum,
    /// Bytes of names and containers
    text: usize,
}

/// Result of a delta, before it is applied
#[derive(Debug)]
pub(crate) struct Step {
    version: Version,
    added: Vec<(u64, Entry)>,
    removed: Vec<u64>,
    sum: Sum,
    text: usize,
    entries: usize,
}

impl Step {
    /// Returns the digest of the zone after the step
    pub(crate) fn digest(&self) -> [u8; 32] {
        self.sum.digest()
    }

    /// Returns the weight of the zone after the step
    pub(crate) const fn weight(&self) -> usize {
        budget::weight(self.entries, self.text)
    }
}

/// Entries that a step added and removed
#[derive(Debug, Clone, Default)]
pub(crate) struct AppliedChanges {
    pub(crate) added: Vec<Entry>,
    pub(crate) removed: Vec<Entry>,
}

impl PeerZone {
    /// Returns the empty zone of a peer that has just started
    pub(crate) fn new(epoch: u64) -> Self {
        Self {
            version: Version { epoch, sequence: 0 },
            entries: BTreeMap::new(),
            removed: BTreeSet::new(),
            floor: 0,
            sum: Sum::default(),
            text: 0,
        }
    }

    /// Returns a zone from a snapshot, without a history of removals
    ///
    /// # Errors
    ///
    /// Returns an error if the zone exceeds the limits of one peer.
    pub(crate) fn from_snapshot(version: Version, entries: BTreeMap<u64, Entry>) -> Result<Self, Refused> {
        let text = entries.values().map(budget::text).fold(0, usize::saturating_add);
        fits(entries.len(), text)?;
        let mut sum = Sum::default();
        for (added, entry) in &entries {
            sum.add(*added, entry);
        }
        Ok(Self {
            version,
            entries,
            removed: BTreeSet::new(),
            floor: version.sequence,
            sum,
            text,
        })
    }

    /// Adds an entry to the own zone and returns its insertion sequence
    ///
    /// # Errors
    ///
    /// Returns an error if the zone is full.
    pub(crate) fn add(&mut self, entry: Entry) -> Result<u64, Refused> {
        let text = self.text.saturating_add(budget::text(&entry));
        fits(self.entries.len().saturating_add(1), text)?;
        let added = self.advance();
        self.sum.add(added, &entry);
        self.text = text;
        self.entries.insert(added, entry);
        Ok(added)
    }

    /// Returns true if an entry with a long name and container id does not fit
    pub(crate) fn is_full(&self) -> bool {
        const LONG_TEXT: usize = 512;
        fits(
            self.entries.len().saturating_add(1),
            self.text.saturating_add(LONG_TEXT),
        )
        .is_err()
    }

    /// Removes an entry from the own zone
    pub(crate) fn remove(&mut self, added: u64) -> Option<Entry> {
        let entry = self.entries.remove(&added)?;
        self.sum.remove(added, &entry);
        self.text = self.text.saturating_sub(budget::text(&entry));
        let removed = self.advance();
        self.remember(removed, added);
        Some(entry)
    }

    /// Returns the next sequence; a run makes fewer than 2^62 changes, one by one from 0
    const fn advance(&mut self) -> u64 {
        self.version.sequence = self.version.sequence.saturating_add(1);
        self.version.sequence
    }

    pub(crate) const fn entries(&self) -> &BTreeMap<u64, Entry> {
        &self.entries
    }

    /// Returns the sequence up to which removals are forgotten
    #[cfg(test)]
    pub(crate) const fn floor(&self) -> u64 {
        self.floor
    }

    pub(crate) fn digest(&self) -> [u8; 32] {
        self.sum.digest()
    }

    /// Returns the estimated bytes of memory
    pub(crate) fn weight(&self) -> usize {
        budget::weight(self.entries.len(), self.text)
    }

    /// Returns the messages that update a copy from version `known`, which is older than this one; a peer without a
    /// copy is treated as having an empty one of this epoch
    pub(crate) fn updates_since(
        &self,
        origin: PeerName,
        proof: Proof,
        known: Option<Version>,
    ) -> Vec<Vec<u8>> {
        let from = match known {
            Some(known) if known.epoch == self.version.epoch => known.sequence,
            Some(_) | None => 0,
        };
        let header = Header {
            origin,
            version: self.version,
            proof,
        };
        if from >= self.floor && self.version.sequence > from {
            let after = from.saturating_add(1);
            let added = self.entries.range(after..);
            let removed: BTreeSet<u64> = self
                .removed
                .range((after, 0)..)
                .map(|(_removed_at, added)| *added)
                .collect();
            let delta = Delta {
                header,
                from,
                added: added.map(|(added, entry)| (*added, entry.into())).collect(),
                removed: removed.into_iter().collect(),
            };
            if delta.bytes() <= ROOM {
                return vec![encode(&ZoneUpdate::Delta(delta))];
            }
        }
        let pieces = self.pieces();
        let count = u32::try_from(pieces.len()).unwrap_or(u32::MAX);
        let snapshot = |(piece, entries)| {
            ZoneUpdate::Snapshot(Snapshot {
                header,
                piece,
                pieces: count,
                entries,
            })
        };
        (0..)
            .zip(pieces)
            .map(snapshot)
            .map(|message| encode(&message))
            .collect()
    }

    /// Splits the entries into pieces that fit into a message, identically on every peer; at least one
    fn pieces(&self) -> Vec<Vec<(u64, BorrowedEntry<'_>)>> {
        let (mut pieces, mut piece, mut bytes) = (Vec::new(), Vec::new(), 0_usize);
        for (added, entry) in &self.entries {
            let entry = BorrowedEntry::from(entry);
            bytes = bytes.saturating_add(entry.bytes());
            if bytes > ROOM {
                pieces.push(std::mem::take(&mut piece));
                bytes = entry.bytes();
            }
            piece.push((*added, entry));
        }
        pieces.push(piece);
        pieces
    }

    /// Computes the result of the changes since `delta.from`, which this copy must have reached
    ///
    /// # Errors
    ///
    /// Returns an error if the result exceeds the limits of one peer or does not have the signed digest.
    pub(crate) fn step(&self, delta: Delta<Entry>) -> Result<Step, Refused> {
        let signed = delta.header.proof.digest;
        let step = self.outcome(delta);
        fits(step.entries, step.text)?;
        if step.digest() != signed {
            return Err(Refused::Digest);
        }
        Ok(step)
    }

    /// Computes the result of a delta without validation
    pub(crate) fn outcome(&self, delta: Delta<Entry>) -> Step {
        let known = self.version.sequence;
        let mut step = Step {
            version: delta.header.version,
            added: delta
                .added
                .into_iter()
                .filter(|(added, _)| *added > known)
                .collect(),
            removed: delta.removed,
            sum: self.sum.clone(),
            text: self.text,
            entries: self.entries.len(),
        };
        for added in &step.removed {
            if let Some(entry) = self.entries.get(added) {
                step.sum.remove(*added, entry);
                step.text = step.text.saturating_sub(budget::text(entry));
                step.entries = step.entries.saturating_sub(1);
            }
        }
        for (added, entry) in &step.added {
            step.sum.add(*added, entry);
            step.text = step.text.saturating_add(budget::text(entry));
            step.entries = step.entries.saturating_add(1);
        }
        step
    }

    /// Applies a step that was computed from the current state
    pub(crate) fn apply(&mut self, step: Step) -> AppliedChanges {
        let mut changes = AppliedChanges::default();
        for added in step.removed {
            changes.removed.extend(self.entries.remove(&added));
            // The sender's removal sequence may be wrong; at the end of the step the entry was certainly removed.
            self.remember(step.version.sequence, added);
        }
        for (added, entry) in step.added {
            changes.added.push(entry.clone());
            self.entries.insert(added, entry);
        }
        self.version = step.version;
        self.sum = step.sum;
        self.text = step.text;
        changes
    }

    fn remember(&mut self, removed_at: u64, added: u64) {
        self.removed.insert((removed_at, added));
        while self.removed.len() > MAX_REMOVED {
            if let Some((oldest, _added)) = self.removed.pop_first() {
                self.floor = oldest;
            }
        }
    }
}

const fn fits(entries: usize, text: usize) -> Result<(), Refused> {
    if entries <= MAX_ENTRIES && text <= MAX_TEXT_BYTES {
        Ok(())
    } else {
        Err(Refused::OriginFull)
    }
}
