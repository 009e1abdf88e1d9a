//! Reassembly of snapshots that arrive in pieces.
//!
//! A piece can only be verified together with the others, by the digest of the whole zone. So pieces of different
//! neighbors are stored separately, and each neighbor has at most one unfinished snapshot. All together use at most
//! [`MAX_WAITING_BYTES`]; a neighbor without room evicts the neighbor that uses the most, if that uses more.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::PeerName;
use replica::Malformed;

use crate::budget::{MAX_WAITING_BYTES, Refused};
use crate::entry::Entry;
use crate::message::{Header, ZoneUpdate, decode};
use crate::version::Version;

/// Time to wait for the next piece of a snapshot
pub(crate) const PIECE_TIMEOUT: Duration = Duration::from_secs(60);

/// Unfinished snapshots, by the neighbor that sends each
#[derive(Debug, Default)]
pub(crate) struct Assemblies {
    by_sender: BTreeMap<PeerName, Assembly>,
    bytes: usize,
}

/// Result of storing a piece
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// Other pieces are still missing
    Incomplete,
    /// All pieces, in their order
    Complete(Vec<Vec<u8>>),
}

/// Received pieces of a snapshot, each as its encoded message
#[derive(Debug)]
struct Assembly {
    header: Header,
    pieces: u32,
    received: BTreeMap<u32, Vec<u8>>,
    bytes: usize,
    /// Time of the last received piece
    received_at: Instant,
}

impl Assemblies {
    /// Returns the bytes of all stored pieces
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Stores a piece from a neighbor
    pub(crate) fn put(
        &mut self,
        sender: PeerName,
        header: Header,
        (piece, pieces): (u32, u32),
        bytes: &[u8],
        now: Instant,
    ) -> Result<Progress, Refused> {
        let is_same = |assembly: &Assembly| assembly.header == header && assembly.pieces == pieces;
        if !self.by_sender.get(&sender).is_some_and(is_same) {
            self.discard(sender);
        }
        let own = self.by_sender.get(&sender);
        if own.is_some_and(|own| own.received.contains_key(&piece)) {
            return Ok(Progress::Incomplete);
        }
        let needed = own.map_or(0, |own| own.bytes).saturating_add(bytes.len());
        while self.bytes.saturating_add(bytes.len()) > MAX_WAITING_BYTES {
            let others = self.by_sender.iter().filter(|(other, _)| **other != sender);
            let most = others.max_by_key(|(_, assembly)| assembly.bytes);
            let victim = most.filter(|(_, assembly)| assembly.bytes > needed);
            let Some(victim) = victim.map(|(victim, _)| *victim) else {
                self.discard(sender);
                return Err(Refused::NoRoomToWait);
            };
            self.discard(victim);
        }
        let assembly = self.by_sender.entry(sender).or_insert_with(|| Assembly {
            header,
            pieces,
            received: BTreeMap::new(),
            bytes: 0,
            received_at: now,
        });
        assembly.received_at = now;
        assembly.bytes = needed;
        assembly.received.insert(piece, bytes.to_vec());
        let is_complete = assembly.received.len() as u64 == u64::from(pieces);
        self.bytes = self.bytes.saturating_add(bytes.len());
        if !is_complete {
            return Ok(Progress::Incomplete);
        }
        let snapshot = self.discard(sender).map(|assembly| assembly.received);
        Ok(Progress::Complete(
            snapshot.unwrap_or_default().into_values().collect(),
        ))
    }

    /// Discards snapshots that are not later than this version, which is known by other means
    pub(crate) fn discard_known(&mut self, origin: PeerName, version: Version) {
        self.retain(|assembly| assembly.header.origin != origin || assembly.header.version > version);
    }

    /// Discards snapshots that timed out
    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.retain(|assembly| now.saturating_duration_since(assembly.received_at) < PIECE_TIMEOUT);
    }

    /// Returns the time of the next call of [`Assemblies::handle_timeout`]
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let oldest = self
            .by_sender
            .values()
            .map(|assembly| assembly.received_at)
            .min()?;
        oldest.checked_add(PIECE_TIMEOUT)
    }

    fn retain(&mut self, is_kept: impl Fn(&Assembly) -> bool) {
        self.by_sender.retain(|_, assembly| is_kept(assembly));
        let all = self.by_sender.values().map(|assembly| assembly.bytes);
        self.bytes = all.fold(0, usize::saturating_add);
    }

    fn discard(&mut self, sender: PeerName) -> Option<Assembly> {
        let dropped = self.by_sender.remove(&sender)?;
        self.bytes = self.bytes.saturating_sub(dropped.bytes);
        Some(dropped)
    }
}

/// Returns the entries of all pieces of a snapshot
///
/// # Errors
///
/// Returns an error if the insertion sequences do not ascend through all pieces.
pub(crate) fn join(pieces: &[Vec<u8>]) -> Result<BTreeMap<u64, Entry>, Malformed> {
    let mut entries = BTreeMap::new();
    for piece in pieces {
        let ZoneUpdate::Snapshot(snapshot) = decode(piece)? else {
            return Err(Malformed("names: delta among the pieces of a snapshot"));
        };
        for (added, entry) in snapshot.parse()?.entries {
            if entries.last_key_value().is_some_and(|(last, _)| *last >= added) {
                return Err(Malformed("names: pieces of a snapshot out of order"));
            }
            entries.insert(added, entry);
        }
    }
    Ok(entries)
}
