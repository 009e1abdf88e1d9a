//! Superseded registers, which prove that the writers of the later ones had the right to write them.
//!
//! A peer that was away knows an earlier owner of an address, and accepts the present one by the registers that lead
//! from the one to the other. Of each writer, the last register is enough.

use std::collections::BTreeMap;

use super::pieces::Pieces;
use crate::owner::Owner;
use crate::range::Span;
use crate::register::Piece;

/// For each address the last superseded register of each writer
#[derive(Debug, Clone, Default)]
pub(crate) struct Superseded {
    by_writer: BTreeMap<Owner, Pieces>,
    /// The number of pieces of all writers
    len: usize,
}

/// The number of pieces of all writers
pub(crate) const MAX_SUPERSEDED: usize = 16_384;

/// The number of pieces that are dropped at once, since the choice takes a pass over all
const MAX_DROPPED: usize = 256;

impl Superseded {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Stores a register that another one supersedes
    pub(crate) fn keep(&mut self, piece: Piece) {
        self.change(piece.register.writer, |pieces| pieces.put(piece));
    }

    /// Drops some pieces if there are too many: of writers without a stake first, then of the writer with most, and
    /// of one writer those of the fewest addresses
    pub(crate) fn shrink(&mut self, has_stake: impl Fn(Owner) -> bool) {
        while self.len() > MAX_SUPERSEDED {
            let rank = |(writer, pieces): &(&Owner, &Pieces)| (!has_stake(**writer), pieces.len());
            let Some((writer, pieces)) = self.by_writer.iter().max_by_key(rank) else {
                return;
            };
            let writer = *writer;
            let mut spans: Vec<Span> = pieces.iter().map(|piece| piece.span).collect();
            spans.sort_by_key(|span| span.len());
            for span in spans.into_iter().take(MAX_DROPPED) {
                self.forget(writer, span);
            }
        }
    }

    /// Forgets the pieces of a writer in a span
    pub(crate) fn forget(&mut self, writer: Owner, span: Span) {
        if self.by_writer.contains_key(&writer) {
            self.change(writer, |pieces| pieces.clear(span));
        }
    }

    fn change(&mut self, writer: Owner, change: impl FnOnce(&mut Pieces)) {
        let pieces = self.by_writer.entry(writer).or_default();
        let before = pieces.len();
        change(pieces);
        let after = pieces.len();
        self.len = self.len.saturating_sub(before).saturating_add(after);
        if after == 0 {
            self.by_writer.remove(&writer);
        }
    }

    /// Returns the pieces in a span
    pub(crate) fn within(&self, span: Span) -> impl Iterator<Item = Piece> {
        self.by_writer
            .values()
            .flat_map(move |pieces| pieces.within(span))
    }

    /// Returns the pieces of one writer in a span
    pub(crate) fn of(&self, writer: Owner, span: Span) -> impl Iterator<Item = Piece> {
        let pieces = self.by_writer.get(&writer);
        pieces.into_iter().flat_map(move |pieces| pieces.within(span))
    }

    pub(crate) fn writers(&self) -> impl Iterator<Item = Owner> {
        self.by_writer.keys().copied()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Piece> {
        self.by_writer.values().flat_map(Pieces::iter)
    }
}

#[cfg(test)]
mod tests {
    use model::{Mac, PeerName};

    use super::*;
    use crate::configuration::Lineage;
    use crate::owner::Incarnation;
    use crate::register::Register;

    fn owner(n: u8) -> Owner {
        Owner {
            name: PeerName::from(Mac::new([2, 0, 0, 0, 0, n])),
            incarnation: Incarnation(1),
        }
    }

    fn keep(superseded: &mut Superseded, writer: u8, first: u32, last: u32) {
        superseded.keep(Piece {
            span: Span { first, last },
            register: Register {
                lineage: Lineage(1),
                epoch: 0,
                version: first.into(),
                owner: owner(writer),
                writer: owner(writer),
            },
            signed: None,
        });
    }

    #[test]
    fn drops_pieces_of_strangers_then_smallest_of_largest_writer() {
        let mut superseded = Superseded::default();
        keep(&mut superseded, 0, 100_000, 200_000);
        for n in 0..4000 {
            keep(&mut superseded, 0, 2 * n, 2 * n);
        }
        for writer in 1..17 {
            for n in 0..1000 {
                keep(&mut superseded, writer, 2 * n, 2 * n);
            }
        }
        superseded.shrink(|writer| writer == owner(0));
        assert!(superseded.len() <= MAX_SUPERSEDED);
        assert_eq!(
            superseded
                .of(
                    owner(0),
                    Span {
                        first: 0,
                        last: 200_000
                    }
                )
                .count(),
            4001
        );
        for n in 0..4000 {
            keep(&mut superseded, 0, 300_000 + 2 * n, 300_000 + 2 * n);
        }
        superseded.shrink(|_| true);
        assert!(superseded.len() <= MAX_SUPERSEDED);
        assert!(superseded.of(owner(0), Span::one(100_000)).next().is_some());
    }
}
