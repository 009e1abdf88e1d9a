//! Sets and maps that may be large: each element is the end of a key, so that a change writes only the difference.

use std::collections::BTreeSet;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::image::{Key, bytes};
use super::{Slot, Store, StoreError, Written};

impl Store {
    /// Returns the keys and values of a map, and parses each only when its turn comes
    pub fn map_entries<T: DeserializeOwned>(
        &self,
        slot: Slot,
    ) -> impl Iterator<Item = Result<(String, T), StoreError>> {
        let entries = self.entries(|key| element(slot, key).is_some());
        entries.into_iter().map(move |(key, value)| {
            let name = element(slot, &key).unwrap_or_default();
            Ok((name.to_owned(), self.parse(&key, &value)?))
        })
    }

    /// Sets and removes entries of a map, in one transaction
    pub fn put_entries<T: Serialize>(&self, slot: Slot, entries: &[(String, Option<T>)]) -> Written {
        let change = |(name, value): &(String, Option<T>)| {
            let mut value = value.as_ref().map(serde_json::to_vec).transpose()?;
            // The value stays in memory, and its buffer has grown by doubling.
            value.iter_mut().for_each(Vec::shrink_to_fit);
            Ok((Key::Value(format!("{}/{name}", slot.name())), value.map(bytes)))
        };
        match entries
            .iter()
            .map(change)
            .collect::<Result<Vec<_>, serde_json::Error>>()
        {
            Ok(changes) => self.change(changes),
            Err(error) => self.unwritable(&error),
        }
    }

    /// Returns the elements of a set
    pub fn set<T: DeserializeOwned>(&self, slot: Slot) -> Result<Vec<T>, StoreError> {
        let entries = self.entries(|key| element(slot, key).is_some());
        let parse = |key| self.parse(key, element(slot, key).unwrap_or_default().as_bytes());
        entries.iter().map(|(key, _empty)| parse(key)).collect()
    }

    /// Replaces the elements of a set
    pub fn put_set<T: Serialize>(&self, slot: Slot, elements: &[T]) -> Written {
        let key = |element| {
            Ok(Key::Value(format!(
                "{}/{}",
                slot.name(),
                serde_json::to_string(element)?
            )))
        };
        let mut new: BTreeSet<Key> = match elements.iter().map(key).collect() {
            Ok(keys) => keys,
            Err(error) => return self.unwritable(&error),
        };
        let mut changes = Vec::new();
        for (key, _empty) in self.entries(|key| element(slot, key).is_some()) {
            if !new.remove(&key) {
                changes.push((key, None));
            }
        }
        changes.extend(new.into_iter().map(|key| (key, Some(bytes(Vec::new())))));
        self.change(changes)
    }
}

/// Returns the element of this set that a key stands for, in JSON
fn element(slot: Slot, key: &Key) -> Option<&str> {
    match key {
        Key::Value(name) => name.strip_prefix(slot.name())?.strip_prefix('/'),
        Key::Attachment(_) | Key::Part(_) | Key::Address(_) => None,
    }
}
