//! Messages about zones between peers: bincode of [`ZoneUpdate`], and of a list of versions.
//!
//! Names and containers are borrowed from the message, and lists grow only as their elements are read, so a message
//! cannot make a peer allocate more than a small multiple of its own size.

use std::fmt;
use std::marker::PhantomData;

use bincode::config;
use bincode::serde::{borrow_decode_from_slice, encode_to_vec};
use model::{Mac, PeerName};
use replica::{MAX_PART_BYTES, Malformed};
use serde::de::{Deserializer, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};

use crate::budget::{MAX_ENTRIES, MAX_ZONES};
use crate::entry::Entry;
use crate::peer_zone::MAX_REMOVED;
use crate::proof::Proof;
use crate::version::Version;

/// Most pieces of a snapshot
pub(crate) const MAX_PIECES: u32 = 16;

/// Message with a change of a peer's zone
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ZoneUpdate<E> {
    /// Changes since a sequence
    Delta(Delta<E>),
    /// Piece of the whole zone
    Snapshot(Snapshot<E>),
}

/// Origin, version and proof of a zone
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) origin: PeerName,
    /// Version of the zone after the message
    pub(crate) version: Version,
    pub(crate) proof: Proof,
}

/// Changes of a zone after a sequence
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Delta<E> {
    pub(crate) header: Header,
    /// Sequence before the changes
    pub(crate) from: u64,
    /// Added entries that still exist, by insertion sequence
    #[serde(deserialize_with = "read_list", bound(deserialize = "E: Deserialize<'de>"))]
    pub(crate) added: Vec<(u64, E)>,
    /// Insertion sequences of the removed entries
    #[serde(deserialize_with = "read_list")]
    pub(crate) removed: Vec<u64>,
}

/// Piece of all entries of a zone
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Snapshot<E> {
    pub(crate) header: Header,
    pub(crate) piece: u32,
    pub(crate) pieces: u32,
    #[serde(deserialize_with = "read_list", bound(deserialize = "E: Deserialize<'de>"))]
    pub(crate) entries: Vec<(u64, E)>,
}

/// Entry of a message
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BorrowedEntry<'a> {
    name: &'a str,
    container: &'a str,
    address: [u8; 4],
}

impl BorrowedEntry<'_> {
    /// Returns an upper bound of the encoded bytes, with the insertion sequence
    pub(crate) const fn bytes(&self) -> usize {
        let text = self.name.len().saturating_add(self.container.len());
        text.saturating_add(FRAME_BYTES)
    }

    fn parse(self) -> Result<Entry, Malformed> {
        match (self.name.parse(), self.container.parse()) {
            (Ok(name), Ok(container)) if !self.name.ends_with('.') => Ok(Entry {
                name,
                container,
                address: self.address.into(),
            }),
            (Err(_), _) | (_, Err(_)) | (Ok(_), Ok(_)) => Err(Malformed("names: invalid name or container")),
        }
    }
}

impl<'a> From<&'a Entry> for BorrowedEntry<'a> {
    fn from(entry: &'a Entry) -> Self {
        Self {
            name: entry.name.as_str(),
            container: entry.container.as_str(),
            address: entry.address.octets(),
        }
    }
}

impl Delta<BorrowedEntry<'_>> {
    /// Returns an upper bound of the encoded bytes of both lists
    pub(crate) fn bytes(&self) -> usize {
        let added = self.added.iter().map(|(_, entry)| entry.bytes());
        let removed = self.removed.iter().map(|_added| MAX_VARINT);
        added.chain(removed).fold(0, usize::saturating_add)
    }
}

/// Encodes a message
pub(crate) fn encode(message: &ZoneUpdate<BorrowedEntry<'_>>) -> Vec<u8> {
    to_bytes(message)
}

/// Decodes and validates a message, except for its names and containers
pub(crate) fn decode(bytes: &[u8]) -> Result<ZoneUpdate<BorrowedEntry<'_>>, Malformed> {
    let message = from_bytes::<ZoneUpdate<BorrowedEntry<'_>>>(bytes)?;
    match &message {
        ZoneUpdate::Delta(delta) => check(delta.is_valid(), "names: invalid delta")?,
        ZoneUpdate::Snapshot(snapshot) => check(snapshot.is_valid(), "names: invalid snapshot")?,
    }
    Ok(message)
}

impl<E> ZoneUpdate<E> {
    pub(crate) const fn header(&self) -> &Header {
        match self {
            Self::Delta(delta) => &delta.header,
            Self::Snapshot(snapshot) => &snapshot.header,
        }
    }
}

impl Delta<BorrowedEntry<'_>> {
    /// Parses the names and containers
    pub(crate) fn parse(self) -> Result<Delta<Entry>, Malformed> {
        Ok(Delta {
            header: self.header,
            from: self.from,
            added: parse(self.added)?,
            removed: self.removed,
        })
    }
}

impl Snapshot<BorrowedEntry<'_>> {
    /// Parses the names and containers
    pub(crate) fn parse(self) -> Result<Snapshot<Entry>, Malformed> {
        Ok(Snapshot {
            header: self.header,
            piece: self.piece,
            pieces: self.pieces,
            entries: parse(self.entries)?,
        })
    }
}

fn parse(lines: Vec<(u64, BorrowedEntry<'_>)>) -> Result<Vec<(u64, Entry)>, Malformed> {
    let parse = |(added, entry): (u64, BorrowedEntry<'_>)| Ok((added, entry.parse()?));
    lines.into_iter().map(parse).collect()
}

/// Versions of zones, in the order of their origins
pub(crate) type Versions = Vec<(PeerName, Version)>;

/// Encodes a summary
pub(crate) fn encode_summary(versions: &Versions) -> Vec<u8> {
    to_bytes(versions)
}

/// Decodes and validates a summary
pub(crate) fn decode_summary(bytes: &[u8]) -> Result<Versions, Malformed> {
    #[derive(Deserialize)]
    struct Summary(#[serde(deserialize_with = "read_list")] Versions);
    let Summary(versions) = from_bytes(bytes)?;
    let is_valid = versions.len() <= MAX_ZONES
        && versions.is_sorted_by(|(one, _), (next, _)| one < next)
        && versions
            .iter()
            .all(|(origin, version)| is_station(*origin) && version.is_valid());
    check(is_valid, "names: invalid summary")?;
    Ok(versions)
}

impl Header {
    fn is_valid(&self) -> bool {
        is_station(self.origin) && self.version.is_valid()
    }
}

impl<E> Delta<E> {
    fn is_valid(&self) -> bool {
        let to = self.header.version.sequence;
        let added = |sequence: &u64| self.added.binary_search_by_key(sequence, |(added, _)| *added);
        self.header.is_valid()
            && self.from < to
            && self.added.len() <= MAX_ENTRIES
            && self.added.is_sorted_by(|(one, _), (next, _)| one < next)
            && self
                .added
                .iter()
                .all(|(added, _)| *added > self.from && *added <= to)
            && self.removed.len() <= MAX_REMOVED
            && self.removed.is_sorted_by(|one, next| one < next)
            && self
                .removed
                .iter()
                .all(|removed| (1..=to).contains(removed) && added(removed).is_err())
    }
}

impl<E> Snapshot<E> {
    fn is_valid(&self) -> bool {
        self.header.is_valid()
            && self.piece < self.pieces
            && self.pieces <= MAX_PIECES
            && self.entries.len() <= MAX_ENTRIES
            && self.entries.is_sorted_by(|(one, _), (next, _)| one < next)
            && self
                .entries
                .iter()
                .all(|(added, _)| (1..=self.header.version.sequence).contains(added))
    }
}

/// Most bytes of a 64-bit varint
const MAX_VARINT: usize = 9;

/// Most bytes of an entry without its texts: its sequence, their lengths and the address
const FRAME_BYTES: usize = 3 * MAX_VARINT + 4;

const fn check(is_valid: bool, problem: &'static str) -> Result<(), Malformed> {
    if is_valid { Ok(()) } else { Err(Malformed(problem)) }
}

/// Returns true if a peer can have this name: the binary form holds any 48 bits
fn is_station(name: PeerName) -> bool {
    !name.mac().is_group() && name.mac() != Mac::ZERO
}

fn to_bytes(value: &impl Serialize) -> Vec<u8> {
    encode_to_vec(value, config::standard()).expect("names and numbers can be encoded")
}

fn from_bytes<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Malformed> {
    let config = config::standard().with_limit::<{ 2 * MAX_PART_BYTES }>();
    match borrow_decode_from_slice(bytes, config) {
        Ok((value, read)) if read == bytes.len() => Ok(value),
        Ok(_) | Err(_) => Err(Malformed("names: cannot decode the message")),
    }
}

/// Reads a list without trusting its declared length
fn read_list<'de, T: Deserialize<'de>, D: Deserializer<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    struct ListVisitor<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<T>, A::Error> {
            let mut values = Vec::new();
            while let Some(value) = list.next_element()? {
                values.push(value);
            }
            Ok(values)
        }
    }

    from.deserialize_seq(ListVisitor(PhantomData))
}

#[cfg(test)]
mod tests;
