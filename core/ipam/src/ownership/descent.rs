//! Registers that descend from the share of a founder, on any branch of the history of an address.
//!
//! An address has two branches after an owner has donated it twice, as a restored or removed one can, or after a
//! takeover whose removal was void. A member that has never owned or inherited an address is on no branch.

use std::collections::{BTreeMap, BTreeSet};

use crate::membership::Membership;
use crate::owner::Owner;
use crate::range::Span;
use crate::register::Piece;

/// Divides the span of a piece where a piece of its history begins or ends
pub(crate) fn stretches(span: Span, history: &[Piece]) -> Vec<Span> {
    let within = history.iter().filter_map(|piece| piece.span.meet(span));
    let starts = within.flat_map(|part| [Some(part.first), part.last.checked_add(1)]);
    let mut starts: BTreeSet<u32> = starts.flatten().filter(|start| span.contains(*start)).collect();
    starts.insert(span.first);
    let lasts = starts.iter().skip(1).map(|next| next.saturating_sub(1));
    let pairs = starts.iter().zip(lasts.chain([span.last]));
    pairs.map(|(first, last)| Span { first: *first, last }).collect()
}

/// Returns true if the writer of a piece had a title to an address by some of the pieces in `history`
pub(crate) fn descends(
    piece: &Piece,
    address: u32,
    founder: Owner,
    history: &[Piece],
    membership: &Membership,
) -> bool {
    // A migration has dropped the history, so nothing leads back to a founder.
    if piece.register.lineage.is_migrated() || piece.signed.is_none() {
        return true;
    }
    let mut recipients: BTreeMap<Owner, Vec<Owner>> = BTreeMap::new();
    for link in history.iter().filter(|link| link.span.contains(address)) {
        let of_writer = recipients.entry(link.register.writer).or_default();
        of_writer.push(link.register.owner);
    }
    let mut entitled = BTreeSet::new();
    let mut open = vec![founder];
    while let Some(owner) = open.pop() {
        if entitled.insert(owner) {
            open.extend(recipients.remove(&owner).unwrap_or_default());
            open.extend(membership.heirs_of(owner));
        }
    }
    entitled.contains(&piece.register.writer)
}
