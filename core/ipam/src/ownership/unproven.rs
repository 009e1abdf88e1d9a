//! Signed pieces that are not authorized yet.
//!
//! A register, a superseded one, or the ledger may authorize them later. So a piece is checked again only where one of
//! them changed, however many pieces wait.

use std::collections::BTreeMap;

use crate::owner::Owner;
use crate::range::{Span, meeting};
use crate::register::{Piece, Register, SignedSpan};

/// The number of pieces that wait
pub(crate) const MAX_UNPROVEN: usize = 4096;
/// The number of pieces of one writer that wait
const MAX_UNPROVEN_OF_WRITER: usize = 256;
/// The number of spans that are listed one by one
const MAX_CHANGES: usize = 4096;

/// Pieces that wait, the oldest registers first: an earlier one may authorize a later one
#[derive(Debug, Default)]
pub(crate) struct Unproven {
    pieces: BTreeMap<(Register, Span), SignedSpan>,
    /// The number of pieces of each writer
    written: BTreeMap<Owner, usize>,
    /// Spans in which pieces may be authorized since the last check
    changes: Vec<Span>,
}

impl Unproven {
    pub(crate) fn len(&self) -> usize {
        self.pieces.len()
    }

    pub(crate) fn writers(&self) -> impl Iterator<Item = Owner> {
        self.written.keys().copied()
    }

    /// Returns true if the piece waits already
    pub(crate) fn contains(&self, piece: &Piece) -> bool {
        self.pieces.contains_key(&(piece.register, piece.span))
    }

    /// Returns true if there is room for another piece of the writer, if need be in the place of one of a writer
    /// with more pieces
    pub(crate) fn has_room_for(&self, writer: Owner) -> bool {
        let own = self.written_by(writer);
        let others = || self.written.values().any(|most| *most > own.saturating_add(1));
        own < MAX_UNPROVEN_OF_WRITER && (self.len() < MAX_UNPROVEN || others())
    }

    /// Stores a piece; of too many, the last one of the writer with most is dropped
    pub(crate) fn insert(
        &mut self,
        Piece {
            span,
            register,
            signed,
        }: Piece,
    ) {
        let Some(signature) = signed else { return };
        if self.pieces.insert((register, span), signature).is_none() {
            let written = self.written.entry(register.writer).or_default();
            *written = written.saturating_add(1);
        }
        if self.len() > MAX_UNPROVEN {
            let most = self.written.iter().max_by_key(|(_, written)| **written);
            let most = most.map(|(writer, _)| *writer);
            let last = self
                .pieces
                .keys()
                .rfind(|(register, _)| Some(register.writer) == most);
            if let Some((register, span)) = last.copied() {
                self.remove(&Piece {
                    span,
                    register,
                    signed,
                });
            }
        }
    }

    pub(crate) fn remove(&mut self, piece: &Piece) {
        if self.pieces.remove(&(piece.register, piece.span)).is_none() {
            return;
        }
        let writer = piece.register.writer;
        match self.written_by(writer).checked_sub(1) {
            Some(left) if left > 0 => self.written.insert(writer, left),
            Some(_) | None => self.written.remove(&writer),
        };
    }

    /// Notes that pieces in the span may be authorized
    pub(crate) fn changed(&mut self, span: Span) {
        if self.pieces.is_empty() {
            return;
        }
        self.changes.push(span);
        if self.changes.len() > MAX_CHANGES {
            let first = self.changes.iter().map(|change| change.first).min();
            let last = self.changes.iter().map(|change| change.last).max();
            let whole = first.zip(last).and_then(|(first, last)| Span::new(first, last));
            self.changes = whole.into_iter().collect();
        }
    }

    /// Returns the spans to check since the last call, in order
    pub(crate) fn take_changes(&mut self) -> Vec<Span> {
        let mut changes = std::mem::take(&mut self.changes);
        changes.sort_unstable();
        let mut joined: Vec<Span> = Vec::new();
        for change in changes {
            match joined.last_mut() {
                Some(last) if last.contains(change.first) || last.touches(change) => {
                    last.last = last.last.max(change.last);
                }
                Some(_) | None => joined.push(change),
            }
        }
        joined
    }

    /// Returns the pieces that reach into one of these spans
    pub(crate) fn within(&self, changes: &[Span]) -> Vec<Piece> {
        let reaches = |span: Span| meeting(changes, span).next().is_some();
        let pieces = self.pieces.iter().filter(|((_, span), _)| reaches(*span));
        let pieces = pieces.map(|((register, span), signed)| Piece {
            span: *span,
            register: *register,
            signed: Some(*signed),
        });
        pieces.collect()
    }

    fn written_by(&self, writer: Owner) -> usize {
        self.written.get(&writer).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use model::{Mac, PeerName};
    use replica::Signature;

    use super::*;
    use crate::configuration::Lineage;
    use crate::owner::Incarnation;

    fn piece(writer: u8, version: u64, first: u32, last: u32) -> Piece {
        let owner = Owner {
            name: PeerName::from(Mac::new([2, 0, 0, 0, 0, writer])),
            incarnation: Incarnation(1),
        };
        let span = Span { first, last };
        Piece {
            span,
            register: Register {
                lineage: Lineage(1),
                epoch: 0,
                version,
                owner,
                writer: owner,
            },
            signed: Some(SignedSpan {
                span,
                signature: Signature::default(),
            }),
        }
    }

    #[test]
    fn checks_piece_again_only_where_registers_changed() {
        let mut unproven = Unproven::default();
        unproven.insert(piece(1, 1, 0, 9));
        unproven.insert(piece(1, 2, 10, 19));
        assert!(unproven.take_changes().is_empty());
        unproven.changed(Span::one(11));
        unproven.changed(Span::one(10));
        let changes = unproven.take_changes();
        assert_eq!(changes, [Span { first: 10, last: 11 }]);
        assert_eq!(unproven.within(&changes), [piece(1, 2, 10, 19)]);
        assert!(unproven.take_changes().is_empty());
    }

    #[test]
    fn writer_with_few_pieces_replaces_those_of_one_with_many() {
        let mut unproven = Unproven::default();
        for writer in 0..16 {
            for version in 0..256 {
                let piece = piece(writer, version, 0, 9);
                assert!(unproven.has_room_for(piece.register.writer));
                unproven.insert(piece);
            }
        }
        let (many, few) = (piece(1, 256, 0, 9), piece(99, 1, 0, 9));
        assert!(!unproven.has_room_for(many.register.writer));
        assert!(unproven.has_room_for(few.register.writer));
        unproven.insert(few);
        assert_eq!(unproven.len(), MAX_UNPROVEN);
        assert!(unproven.contains(&few));
    }
}
