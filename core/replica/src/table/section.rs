//! The entries of one author in one topic, and their changes on the wire; see docs/wire/table.md.
//!
//! The author signs a digest of all entries, and not each change. So any host can pass on the difference between two
//! versions, a receiver notices a change that it has missed, and a deletion leaves nothing behind.

use std::collections::BTreeMap;

use model::PeerName;
use serde::{Deserialize, Serialize};

use super::Lifetime;
use crate::encoding::{encode, parse};
use crate::{Identity, IdentityKey, Malformed, Purpose, Signature};

/// Values in JSON, by their keys
pub(super) type Entries = BTreeMap<String, String>;

/// Order of the versions of a section; the digest decides between two runs that have used the same number
pub(super) type Rank = (u64, u32);

const MAX_TOPIC_BYTES: usize = 64;

/// Bytes that an entry and a section count beside their texts, for their memory
const ENTRY_OVERHEAD: usize = 64;
const SECTION_OVERHEAD: usize = 256;

/// The entries of one author in one topic
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Section {
    pub(super) head: Head,
    pub(super) entries: Entries,
}

/// The signed part of a section
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) author: PeerName,
    pub(super) topic: String,
    pub(super) lifetime: Lifetime,
    pub(super) version: u64,
    digest: [u8; 32],
    pub(super) key: IdentityKey,
    signature: Signature,
}

/// A part of the table in a message
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Update {
    pub(super) head: Head,
    /// The changes are those from an empty section
    is_whole: bool,
    /// No value deletes its key
    changes: Vec<(String, Option<String>)>,
}

impl Section {
    pub(super) fn sign(
        (author, identity): (PeerName, &Identity),
        topic: &str,
        lifetime: Lifetime,
        version: u64,
        entries: Entries,
    ) -> Self {
        let mut head = Head {
            author,
            topic: topic.to_owned(),
            lifetime,
            version,
            digest: digest(&entries),
            key: identity.key(),
            signature: Signature::default(),
        };
        head.signature = identity.sign(Purpose::Addresses, &head.message());
        Self { head, entries }
    }

    /// Returns its version, which grows with each change
    pub const fn version(&self) -> u64 {
        self.head.version
    }

    /// Returns the value of a key in JSON
    pub fn value(&self, key: &str) -> Option<&str> {
        self.entries.get(key).map(String::as_str)
    }

    /// Returns the keys that differ from an earlier version, or from none, each with its value here
    pub fn changes_from<'a>(&'a self, earlier: Option<&'a Self>) -> Vec<(&'a str, Option<&'a str>)> {
        let mut before = earlier
            .into_iter()
            .flat_map(|earlier| &earlier.entries)
            .peekable();
        let mut changes = Vec::new();
        for (key, value) in &self.entries {
            while let Some((deleted, _value)) = before.next_if(|(other, _value)| *other < key) {
                changes.push((deleted.as_str(), None));
            }
            if before.next_if(|(other, _value)| *other == key) != Some((key, value)) {
                changes.push((key.as_str(), Some(value.as_str())));
            }
        }
        changes.extend(before.map(|(deleted, _value)| (deleted.as_str(), None)));
        changes
    }

    /// Returns the bytes that it counts in the budgets
    pub(super) fn weight(&self) -> usize {
        weight(&self.entries)
    }

    /// Returns the part that leads to this section from an earlier version, or from none
    pub(super) fn update_from(&self, earlier: Option<&Self>) -> Vec<u8> {
        let changes = self.changes_from(earlier).into_iter();
        let changes = changes
            .map(|(key, value)| (key.to_owned(), value.map(str::to_owned)))
            .collect();
        encode(&Update {
            head: self.head.clone(),
            is_whole: earlier.is_none(),
            changes,
        })
    }
}

impl Head {
    pub(super) fn is_signed(&self) -> bool {
        self.key
            .verify(Purpose::Addresses, &self.message(), &self.signature)
    }

    pub(super) const fn rank(&self) -> Rank {
        let [a, b, c, d, ..] = self.digest;
        (self.version, u32::from_le_bytes([a, b, c, d]))
    }

    /// Returns the id in summaries; with the key in it, a section of an impostor does not hide the real one
    pub(super) fn id(&self) -> u64 {
        crate::encoding::short_hash(&encode(&(self.author, &self.topic, self.key)))
    }

    /// The label keeps it from passing for other data with the same purpose
    fn message(&self) -> Vec<u8> {
        encode(&(
            "table",
            self.author,
            &self.topic,
            self.lifetime,
            self.version,
            self.digest,
        ))
    }
}

impl Update {
    pub(super) fn parse(part: &[u8]) -> Result<Self, Malformed> {
        let update = parse(part).filter(|update: &Self| update.head.topic.len() <= MAX_TOPIC_BYTES);
        update.ok_or(Malformed("no update of the table"))
    }

    /// Returns the section that the author has signed; none if the changes do not lead to it from the known one
    pub(super) fn apply(self, known: Option<&Section>) -> Option<Section> {
        let base = known.filter(|_known| !self.is_whole);
        let mut entries = base.map(|known| known.entries.clone()).unwrap_or_default();
        for (key, value) in self.changes {
            match value {
                Some(value) => entries.insert(key, value),
                None => entries.remove(&key),
            };
        }
        (digest(&entries) == self.head.digest).then_some(Section {
            head: self.head,
            entries,
        })
    }
}

fn digest(entries: &Entries) -> [u8; 32] {
    *blake3::hash(&encode(entries)).as_bytes()
}

pub(super) const fn entry_weight(key: &str, value: &str) -> usize {
    key.len()
        .saturating_add(value.len())
        .saturating_add(ENTRY_OVERHEAD)
}

pub(super) fn weight(entries: &Entries) -> usize {
    let sizes = entries.iter().map(|(key, value)| entry_weight(key, value));
    sizes.fold(SECTION_OVERHEAD, usize::saturating_add)
}
