//! The owner of each address, and the right to change it.
//!
//! Each address has a register, and the greatest register that is known counts. A register that was received
//! counts only if its writer had the right to write it:
//!
//! | known register | received register | accepted |
//! |---|---|---|
//! | owned by A | written by A | yes: A donates the address, or writes it anew |
//! | owned by A, who is removed | written by an heir of A, in a later epoch | yes |
//! | donated by A, who is removed, and not confirmed by its owner | the same | yes: no heir received the donation |
//! | taken over by an heir that the ledger does not name | written by the heir that it names | yes |
//! | donated by A, who was removed while this peer was cut off | written by an heir of A, in a later epoch | yes |
//! | taken over by an heir of A | written by another heir of A | yes: each wrote until it received the other's |
//! | unsigned, in a migrated lineage | any | yes: nobody can prove the donations before the migration |
//! | written and owned by A, who is removed, in a migrated lineage | signed, in a later epoch | yes, for the same reason |
//! | anything else | | no |
//!
//! A peer that was away receives the superseded registers first, which lead from the owner that it knows to the
//! present one.

pub(crate) mod descent;
mod pieces;
mod space;
mod superseded;
mod unproven;

pub(crate) use self::space::Space;
pub(crate) use self::superseded::{MAX_SUPERSEDED, Superseded};
pub(crate) use self::unproven::{MAX_UNPROVEN, Unproven};
use crate::membership::Membership;
use crate::owner::Owner;
use crate::range::Span;
use crate::register::{Piece, Register, RegisterChange, SignedSpan};
use crate::rejection::Rejection;

/// The number of pieces of the space
pub(crate) const MAX_PIECES: usize = 65_536;
/// The number of pieces of the space that one owner wrote
pub(crate) const MAX_PIECES_OF_WRITER: usize = 4096;
/// The most by which a version or an epoch is ahead of the known one
const MAX_LEAP: u64 = 1 << 20;

/// Registers: the present ones, superseded ones that prove them, and those that lack a proof
#[derive(Debug, Default)]
pub(crate) struct Ownership {
    space: Space,
    superseded: Superseded,
    unproven: Unproven,
}

impl Ownership {
    /// Continues with stored registers
    pub(crate) fn restored(pieces: Vec<Piece>, superseded: Vec<Piece>, membership: &Membership) -> Self {
        let mut ownership = Self::default();
        for Piece {
            span,
            register,
            signed,
        } in pieces
        {
            ownership.space.join(span, register, signed);
        }
        for piece in superseded {
            ownership.supersede(piece, membership);
        }
        ownership
    }

    pub(crate) const fn space(&self) -> &Space {
        &self.space
    }

    pub(crate) const fn superseded(&self) -> &Superseded {
        &self.superseded
    }

    pub(crate) const fn unproven(&self) -> &Unproven {
        &self.unproven
    }

    /// Returns true if the owner has addresses or a vote
    pub(crate) fn has_stake(&self, owner: Owner, membership: &Membership) -> bool {
        self.space.addresses_of(owner) > 0 || membership.is_voter(owner)
    }

    /// Stores a superseded register, as a proof for peers that missed it
    pub(crate) fn supersede(&mut self, piece: Piece, membership: &Membership) {
        self.superseded.keep(piece);
        if self.superseded.len() > MAX_SUPERSEDED {
            let Self {
                space, superseded, ..
            } = self;
            superseded.shrink(|writer| space.addresses_of(writer) > 0 || membership.is_voter(writer));
        }
    }

    /// Joins a register into the space that this peer may write, or that is authorized
    pub(crate) fn put(
        &mut self,
        span: Span,
        register: Register,
        signed: Option<SignedSpan>,
        membership: &Membership,
    ) -> Vec<RegisterChange> {
        let is_superseded = |piece: &Piece| {
            piece.register < register && piece.register.writer != register.writer && piece.signed.is_some()
        };
        let superseded: Vec<Piece> = self.space.within(span).filter(is_superseded).collect();
        let moved = self.space.join(span, register, signed);
        for piece in superseded {
            self.supersede(piece, membership);
        }
        for moved in &moved {
            self.superseded.forget(register.writer, moved.span);
            self.unproven.changed(moved.span);
        }
        moved
    }

    /// Returns the parts of the span, each of one known piece, where the writer had the right to write the register
    pub(crate) fn authorize(
        &self,
        register: &Register,
        span: Span,
        membership: &Membership,
    ) -> Result<Vec<Span>, Rejection> {
        let mut spans = Vec::new();
        let mut why = Rejection::NoTitle;
        for known in self.space.within(span).filter(|known| known.register < *register) {
            match self.authorize_over(&known, register, membership) {
                Ok(()) => spans.push(known.span),
                Err(other) => why = other,
            }
        }
        if spans.is_empty() { Err(why) } else { Ok(spans) }
    }

    /// Returns the parts of an unsigned piece that replace unsigned ones, which only a migrated lineage allows
    pub(crate) fn authorize_unsigned(&self, piece: &Piece) -> Vec<Span> {
        let new = &piece.register;
        let is_replaced =
            |known: &Piece| is_unproved(known) && known.register < *new && is_near(&known.register, new);
        let replaced = self.space.within(piece.span).filter(is_replaced);
        replaced.map(|known| known.span).collect()
    }

    fn authorize_over(
        &self,
        piece: &Piece,
        new: &Register,
        membership: &Membership,
    ) -> Result<(), Rejection> {
        let (span, known) = (piece.span, &piece.register);
        if !is_near(known, new) {
            return Err(Rejection::Leap);
        }
        // The owner signed its addresses after the migration, unaware that its heir had passed them on before.
        let was_removed_before = || {
            known.lineage.is_migrated()
                && new.epoch > known.epoch
                && known.writer == known.owner
                && membership.removed().contains(known.owner)
        };
        let wrote_before = |writer: Owner| {
            let mut before = self.superseded.of(writer, span);
            before.any(|before| before.register.epoch == known.epoch)
        };
        let inherits = |owner: Owner| new.epoch > known.epoch && membership.is_heir(new.writer, owner);
        // Two heirs donated the address to the same owner: it owns the address by either.
        let is_same = || (new.epoch, new.version, new.owner) == (known.epoch, known.version, known.owner);
        let missed_removal = || {
            let mut before = self.superseded.within(span).map(|before| before.register);
            let is_missed = |writer: Owner| membership.missed().contains(&writer) && inherits(writer);
            new.epoch > known.epoch
                && before.any(|before| before.epoch == known.epoch && is_missed(before.writer))
        };
        // Several heirs wrote for themselves until each received the registers of the others.
        let is_rival = || {
            let is_same_epoch = known.epoch > 0 && new.epoch == known.epoch;
            let has_taken_over = |heir: Owner| heir == known.writer || wrote_before(heir);
            is_same_epoch && membership.has_fellow_heir(new.writer, has_taken_over)
        };
        let is_authorized = new.writer == known.owner
            || is_same()
            || inherits(known.owner)
            || inherits(known.writer)
            || is_right_heir(known, new, membership)
            || missed_removal()
            || is_rival()
            || is_unproved(piece)
            || was_removed_before();
        if is_authorized {
            Ok(())
        } else {
            Err(Rejection::NoTitle)
        }
    }

    /// Returns the parts of a piece that are later than the known superseded registers of its writer: peers
    /// that know less may need them as a proof, even if this peer does not
    pub(crate) fn missing_proofs(&self, piece: &Piece) -> Vec<Span> {
        let register = &piece.register;
        let is_later = |known: &Piece| known.register > *register && known.register.writer != register.writer;
        let mut missing = Vec::new();
        for known in self.space.within(piece.span).filter(is_later) {
            let mut next = Some(known.span.first);
            let proofs = self.superseded.of(register.writer, known.span);
            for proof in proofs.filter(|proof| proof.register >= *register) {
                if let (Some(first), Some(last)) = (next, proof.span.first.checked_sub(1)) {
                    missing.extend(Span::new(first, last));
                }
                next = proof.span.last.checked_add(1);
            }
            missing.extend(next.and_then(|first| Span::new(first, known.span.last)));
        }
        missing
    }

    /// Stores parts of a piece as a proof for others
    pub(crate) fn add_proofs(&mut self, piece: &Piece, spans: Vec<Span>, membership: &Membership) {
        for span in spans {
            self.supersede(Piece { span, ..*piece }, membership);
            self.unproven.changed(span);
        }
    }

    /// Returns true if its writer, and all, have no more pieces with this one than they may, or than before
    pub(crate) fn has_room_for(&self, piece: &Piece) -> bool {
        let (of_writer, all) = self.space.counts_with(piece);
        (of_writer <= MAX_PIECES_OF_WRITER || of_writer <= self.space.written_by(piece.register.writer))
            && (all <= MAX_PIECES || all <= self.space.len())
    }

    /// Returns true if a piece without a proof can wait for one
    pub(crate) fn may_postpone(&self, piece: &Piece) -> bool {
        self.unproven.has_room_for(piece.register.writer) && !self.unproven.contains(piece)
    }

    /// Stores a piece until it is authorized: nobody may send it again soon
    pub(crate) fn postpone(&mut self, piece: Piece) {
        self.unproven.insert(piece);
    }

    /// Notes that postponed pieces may be authorized there
    pub(crate) fn recheck(&mut self, span: Span) {
        self.unproven.changed(span);
    }

    /// Returns the spans to check again, and the postponed pieces that reach into them
    pub(crate) fn take_rechecks(&mut self) -> (Vec<Span>, Vec<Piece>) {
        let spans = self.unproven.take_changes();
        let pieces = self.unproven.within(&spans);
        (spans, pieces)
    }

    /// Drops a postponed piece
    pub(crate) fn drop_postponed(&mut self, piece: &Piece) {
        self.unproven.remove(piece);
    }
}

/// Returns true for a register of a migrated lineage that nobody has signed yet
const fn is_unproved(piece: &Piece) -> bool {
    piece.signed.is_none() && piece.register.lineage.is_migrated()
}

/// Returns true unless the version or the epoch of the new register leaps ahead
pub(crate) const fn is_near(known: &Register, new: &Register) -> bool {
    let version = if new.epoch == known.epoch {
        known.version
    } else {
        0
    };
    new.version <= version.saturating_add(MAX_LEAP) && new.epoch <= known.epoch.saturating_add(MAX_LEAP)
}

/// Returns true if two heirs took over the address in one epoch, and the ledger names the writer of the new one
fn is_right_heir(known: &Register, new: &Register, membership: &Membership) -> bool {
    let is_taken_over = |register: &Register| register.epoch > 0 && register.version == 0;
    let removed = membership.removed();
    new.epoch == known.epoch
        && is_taken_over(known)
        && is_taken_over(new)
        && removed.names(new.writer)
        && !removed.names(known.writer)
}

#[cfg(test)]
mod tests;
