//! The newest record of each owner.

use std::collections::{BTreeMap, BTreeSet};

use model::PeerName;
use replica::encoding::encode;

use super::uses::Uses;
use crate::MAX_OWNERS;
use crate::owner::{Incarnation, Owner};
use crate::record::Record;

/// The newest record of each owner
#[derive(Debug, Default)]
pub(crate) struct Records {
    records: BTreeMap<Owner, Record>,
    /// The encoded length of each
    lens: BTreeMap<Owner, usize>,
    bytes: usize,
    uses: Uses,
    /// Owners with notable records, as in [`Record::is_notable`]
    notable: BTreeSet<Owner>,
}

/// The total length of records up to which others than small ones are stored
pub(crate) const MAX_RECORD_BYTES: usize = 16 << 20;
/// The length of a small record: there is room for one of each owner
pub(crate) const SMALL_RECORD_BYTES: usize = 2048;

impl Records {
    pub(crate) fn get(&self, owner: Owner) -> Option<&Record> {
        self.records.get(&owner)
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    /// Returns the owners of a name, the oldest first
    pub(crate) fn of(&self, name: PeerName) -> impl DoubleEndedIterator<Item = Owner> {
        let of = |incarnation| Owner { name, incarnation };
        let range = of(Incarnation(0))..=of(Incarnation(u64::MAX));
        self.records.range(range).map(|(owner, _)| *owner)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Record> {
        self.records.values()
    }

    /// Returns the records that others react to
    pub(crate) fn notable(&self) -> impl Iterator<Item = &Record> {
        self.notable.iter().filter_map(|owner| self.records.get(owner))
    }

    /// Returns the last owner of a name: its peer lost the state of earlier ones
    pub(crate) fn latest(&self, name: PeerName) -> Option<Owner> {
        self.of(name).next_back()
    }

    /// Returns true if there is a later owner of the same name
    pub(crate) fn is_succeeded(&self, owner: Owner) -> bool {
        self.latest(owner.name).is_some_and(|latest| latest > owner)
    }

    /// Returns true if the record is newer than the known one
    pub(crate) fn is_news(&self, record: &Record) -> bool {
        let known = self.records.get(&record.owner);
        known.is_none_or(|known| known.stamp() < record.stamp())
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the encoded length of an owner's record
    pub(crate) fn len_of(&self, owner: Owner) -> usize {
        self.lens.get(&owner).copied().unwrap_or(0)
    }

    /// Returns the number of records and bytes by which the record is beyond the limits
    pub(crate) fn lacks(&self, record: &Record) -> (usize, usize) {
        let known = self.len_of(record.owner);
        let places = self.len().saturating_add(usize::from(known == 0));
        let len = encode(record).len();
        let bytes = self.bytes.saturating_sub(known).saturating_add(len);
        let bytes = if len > SMALL_RECORD_BYTES { bytes } else { 0 };
        (
            places.saturating_sub(MAX_OWNERS),
            bytes.saturating_sub(MAX_RECORD_BYTES),
        )
    }

    /// Returns the addresses that containers use
    pub(crate) const fn uses(&self) -> &Uses {
        &self.uses
    }

    pub(crate) fn put(&mut self, record: Record) {
        let owner = record.owner;
        let before = self.take(owner);
        let before = before.as_ref().map_or(&[][..], |record| &record.uses);
        self.uses.replace(owner, before, &record.uses);
        let len = encode(&record).len();
        self.bytes = self.bytes.saturating_add(len);
        self.lens.insert(owner, len);
        if record.is_notable() {
            self.notable.insert(owner);
        }
        self.records.insert(owner, record);
    }

    pub(crate) fn remove(&mut self, owner: Owner) {
        if let Some(record) = self.take(owner) {
            self.uses.replace(owner, &record.uses, &[]);
        }
    }

    fn take(&mut self, owner: Owner) -> Option<Record> {
        let record = self.records.remove(&owner)?;
        self.notable.remove(&owner);
        let len = self.lens.remove(&owner).unwrap_or(0);
        self.bytes = self.bytes.saturating_sub(len);
        Some(record)
    }
}
