//! The encoding of messages to neighbors and of the stored state: bincode, varint, little endian.

use std::collections::BTreeSet;

use ipnetwork::Ipv4Network;
use model::PeerName;
use replica::{IdentityKey, Malformed, encoding};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::MAX_OWNERS;
use crate::config::MAX_VOTERS;
use crate::configuration::{Configuration, Lineage};
use crate::decision::{Decision, ForcedRemoval, Heir};
use crate::owner::{Incarnation, Owner};
use crate::range::Span;
use crate::record::{MAX_COUNTER, Record, is_ballot, is_owner, is_value};
use crate::register::Piece;

/// A message with a part of the replicated state
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    /// The range of the sender: parts of another range are ignored
    pub(crate) range: Ipv4Network,
    pub(crate) sender: PeerName,
    /// The keys of the peers that signed anything in the body; records contain their own
    pub(crate) keys: Vec<(PeerName, IdentityKey)>,
    pub(crate) body: Body,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Body {
    /// The sender allocates from another range
    Nothing,
    Space(Vec<Piece>),
    Ledger(Ledger),
    Records(Vec<Record>),
}

/// A configuration with the removed owners, so that no peer knows one without the other
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ledger {
    pub(crate) configuration: Option<Configuration>,
    pub(crate) removed: Vec<(Owner, Heir)>,
    /// The last decisions that led to the configuration, in order
    pub(crate) decisions: Vec<Decision>,
    pub(crate) forced: Vec<ForcedRemoval>,
}

/// A digest of the replicated state
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) range: Ipv4Network,
    /// A hash of each part of the range, as in [`buckets`]
    pub(crate) space: Vec<[u8; 16]>,
    pub(crate) ledger: [u8; 16],
    pub(crate) lineage: Option<Lineage>,
    pub(crate) records: Vec<(Owner, Incarnation, u64)>,
}

/// Keys that a part names
pub(crate) type Hints = [(PeerName, IdentityKey)];

pub(crate) fn hint(hints: &Hints, name: PeerName) -> Option<IdentityKey> {
    let found = hints.iter().find(|(of, _)| *of == name);
    found.map(|(_, key)| *key)
}

/// The number of pieces in a part: each takes less than 180 bytes
pub(crate) const MAX_PIECES_PER_PART: usize = 4096;

/// The number of decisions, and of forced removals, that are stored and sent
pub(crate) const MAX_DECISIONS: usize = 256;
/// The total length of the decisions that are stored and sent
pub(crate) const MAX_DECISION_BYTES: usize = 384 << 10;
/// The number of removed owners that are stored and sent
pub(crate) const MAX_REMOVED: usize = 2048;

impl Part {
    /// # Errors
    ///
    /// If it is malformed or out of bounds.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, Malformed> {
        let part: Self = decode(bytes).ok_or(Malformed("no part of an address space"))?;
        if part.is_valid() {
            Ok(part)
        } else {
            Err(Malformed("a part of an address space is out of bounds"))
        }
    }

    fn is_valid(&self) -> bool {
        let range = Span::of(self.range);
        if self.keys.len() > MAX_OWNERS {
            return false;
        }
        match &self.body {
            Body::Nothing => true,
            Body::Space(pieces) => {
                pieces.len() <= MAX_PIECES_PER_PART && pieces.iter().all(|piece| is_piece(piece, range))
            }
            Body::Ledger(Ledger {
                configuration,
                removed,
                decisions,
                forced,
            }) => {
                configuration.as_ref().is_none_or(is_configuration)
                    && removed.len() <= MAX_REMOVED
                    && removed.iter().all(is_heir)
                    && decisions.len() <= MAX_DECISIONS
                    && decisions.iter().all(is_decision)
                    && forced.len() <= MAX_DECISIONS
                    && forced.iter().all(is_forced_removal)
            }
            Body::Records(records) => records.iter().all(|record| record.is_valid(range)),
        }
    }
}

pub(crate) fn is_configuration(configuration: &Configuration) -> bool {
    let some = |owners: &BTreeSet<Owner>, most| {
        (1..=most).contains(&owners.len()) && owners.iter().all(|owner| is_owner(*owner))
    };
    configuration.slot.index < MAX_COUNTER
        && some(&configuration.founders, MAX_OWNERS)
        && some(&configuration.voters, MAX_VOTERS)
        && configuration.has_valid_lineage()
}

pub(crate) fn is_heir((owner, heir): &(Owner, Heir)) -> bool {
    is_owner(*owner) && is_owner(heir.heir) && heir.generation < MAX_COUNTER && *owner != heir.heir
}

pub(crate) fn is_decision(decision: &Decision) -> bool {
    decision.slot.index < MAX_COUNTER
        && is_ballot(decision.ballot)
        && is_value(&decision.value)
        && decision.signatures.len() <= MAX_OWNERS
}

pub(crate) fn is_forced_removal(removal: &ForcedRemoval) -> bool {
    is_owner(removal.owner)
        && is_owner(removal.signer)
        && removal.generation < MAX_COUNTER
        && removal.owner != removal.signer
}

pub(crate) fn is_piece(piece: &Piece, range: Span) -> bool {
    let Piece {
        span,
        register,
        signed,
    } = piece;
    span.first <= span.last
        && range.covers(*span)
        && signed.is_none_or(|signed| signed.span.first <= signed.span.last && range.covers(signed.span))
        && register.epoch < MAX_COUNTER
        && register.version < MAX_COUNTER
        && is_owner(register.owner)
        && is_owner(register.writer)
}

impl Summary {
    /// # Errors
    ///
    /// If it is malformed or out of bounds.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, Malformed> {
        let summary: Self = decode(bytes).ok_or(Malformed("no summary of an address space"))?;
        if summary.space.len() <= BUCKETS as usize && summary.records.len() <= MAX_OWNERS {
            Ok(summary)
        } else {
            Err(Malformed("a summary of an address space is out of bounds"))
        }
    }
}

/// The number of parts in which the range is compared
const BUCKETS: u64 = 64;

/// Returns the parts in which a range is compared
pub(crate) fn buckets(range: Span) -> impl Iterator<Item = Span> {
    let len = (range.len() / BUCKETS).max(16);
    let count = range.len().div_ceil(len);
    (0..count).filter_map(move |n| {
        let first = u64::from(range.first).saturating_add(n.saturating_mul(len));
        let last = first
            .saturating_add(len.saturating_sub(1))
            .min(u64::from(range.last));
        Span::new(first as u32, last as u32)
    })
}

/// The length of a part, and of each part of the stored state
pub(crate) const MAX_BYTES: usize = 64 << 20;

/// Decodes a value that takes all of the bytes
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    encoding::parse_limited::<T, MAX_BYTES>(bytes)
}

#[cfg(test)]
mod tests;
