//! The present registers: one for each address, stored as pieces of equal ones.
//!
//! Two spaces are merged by the greater register of each address.

use std::collections::BTreeMap;

use super::pieces::Pieces;
use crate::owner::Owner;
use crate::range::Span;
use crate::register::{Piece, Register, RegisterChange, SignedSpan};

/// All registers
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Space {
    pieces: Pieces,
    /// The number of addresses of each owner
    holdings: BTreeMap<Owner, u64>,
}

impl Space {
    pub(crate) fn get(&self, address: u32) -> Option<Register> {
        self.pieces.get(address).map(|piece| piece.register)
    }

    pub(crate) fn pieces(&self) -> impl Iterator<Item = Piece> {
        self.pieces.iter()
    }

    /// The number of pieces
    pub(crate) fn len(&self) -> usize {
        self.pieces.len()
    }

    /// The number of addresses of each owner that has any
    pub(crate) const fn holdings(&self) -> &BTreeMap<Owner, u64> {
        &self.holdings
    }

    /// The number of addresses of an owner
    pub(crate) fn addresses_of(&self, owner: Owner) -> u64 {
        self.holdings.get(&owner).copied().unwrap_or(0)
    }

    /// Returns the writers of the pieces
    pub(crate) fn writers(&self) -> impl Iterator<Item = Owner> {
        self.pieces.writers()
    }

    /// The number of pieces that an owner wrote
    pub(crate) fn written_by(&self, writer: Owner) -> usize {
        self.pieces.written_by(writer)
    }

    /// Returns the numbers of pieces of the same writer, and of all writers, after `piece` took its place within a
    /// single known one
    pub(crate) fn counts_with(&self, piece: &Piece) -> (usize, usize) {
        self.pieces.counts_with(piece)
    }

    /// The pieces, cut to the part of them in `span`
    pub(crate) fn within(&self, span: Span) -> impl Iterator<Item = Piece> {
        self.pieces.within(span)
    }

    /// Returns the pieces of an owner, cut to the part of them in `span`
    pub(crate) fn of_owner(&self, owner: Owner, span: Span) -> impl Iterator<Item = Piece> {
        self.pieces.of_owner(owner, span)
    }

    /// Takes the greater register for each address of `span`; returns the changes
    pub(crate) fn join(
        &mut self,
        span: Span,
        register: Register,
        signed: Option<SignedSpan>,
    ) -> Vec<RegisterChange> {
        let mut moved = Vec::new();
        let mut next = Some(span.first);
        let fresh = |first, last| {
            Span::new(first, last).map(|span| RegisterChange {
                span,
                before: None,
                after: register,
            })
        };
        for piece in self.within(span) {
            if let (Some(first), Some(last)) = (next, piece.span.first.checked_sub(1)) {
                moved.extend(fresh(first, last));
            }
            if piece.register < register {
                moved.push(RegisterChange {
                    span: piece.span,
                    before: Some(piece.register),
                    after: register,
                });
            }
            next = piece.span.last.checked_add(1);
        }
        moved.extend(next.and_then(|first| fresh(first, span.last)));
        for RegisterChange { span, before, .. } in &moved {
            self.count(before.map(|before| before.owner), register.owner, span.len());
            self.pieces.put(Piece {
                span: *span,
                register,
                signed,
            });
        }
        moved
    }

    fn count(&mut self, from: Option<Owner>, to: Owner, addresses: u64) {
        let held = self.holdings.entry(to).or_default();
        *held = held.saturating_add(addresses);
        let Some(from) = from else { return };
        match self.addresses_of(from).checked_sub(addresses) {
            Some(left) if left > 0 => self.holdings.insert(from, left),
            Some(_) | None => self.holdings.remove(&from),
        };
    }

    /// A hash of the registers in `span`; independent of signatures
    pub(crate) fn digest(&self, span: Span) -> [u8; 16] {
        let mut hasher = blake3::Hasher::new();
        let mut run: Option<(Span, Register)> = None;
        for Piece { span, register, .. } in self.within(span) {
            match &mut run {
                Some((whole, same)) if *same == register && whole.touches(span) => whole.last = span.last,
                Some(done) => {
                    hash(&mut hasher, *done);
                    *done = (span, register);
                }
                None => run = Some((span, register)),
            }
        }
        if let Some(done) = run {
            hash(&mut hasher, done);
        }
        let mut digest = [0; 16];
        hasher.finalize_xof().fill(&mut digest);
        digest
    }
}

fn hash(hasher: &mut blake3::Hasher, (span, register): (Span, Register)) {
    hasher.update(&span.first.to_be_bytes());
    hasher.update(&span.last.to_be_bytes());
    for number in [register.lineage.0, register.epoch, register.version] {
        hasher.update(&number.to_be_bytes());
    }
    for owner in [register.owner, register.writer] {
        hasher.update(&owner.name.mac().octets());
        hasher.update(&owner.incarnation.0.to_be_bytes());
    }
}

#[cfg(test)]
mod tests;
