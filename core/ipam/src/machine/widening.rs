//! The start with a range that contains the stored one: owners keep their addresses, and the founders share the rest.
//!
//! Hosts with different ranges exchange nothing, so each converts its state alone, and all have to get the same result.
//! Newcomers of any release derive the first registers from the founders and the present range, which no signature
//! leads away from. So the state goes on in a [migrated](crate::configuration::Lineage::migrated) lineage, whose
//! unsigned registers replace those, and are then signed by their owners.

use ipnetwork::Ipv4Network;

use super::restore::Stored;
use crate::range::Span;
use crate::record::Record;
use crate::register::{Piece, Register};

impl Stored {
    /// Converts the state, if it has an allocation inside this range; its record needs a signature afterwards
    pub(super) fn widen(&mut self, range: Ipv4Network) {
        let former = self.space.range;
        let is_wider = range.prefix() < former.prefix() && range.is_supernet_of(former);
        let Some(configuration) = self.ledger.configuration.as_mut().filter(|_| is_wider) else {
            return;
        };
        // A host that has missed a widening has to arrive at the same lineage.
        if !configuration.slot.lineage.is_migrated() {
            configuration.slot.lineage = configuration.slot.lineage.migrated();
        }
        let lineage = configuration.slot.lineage;
        let founders = &configuration.founders;
        let pieces = &mut self.space.pieces;
        // For the same reason, the range is doubled step by step.
        for half in added_halves(former, range) {
            for (share, &owner) in half.shares(founders.len()).into_iter().zip(founders) {
                let register = Register {
                    lineage,
                    epoch: 0,
                    version: 0,
                    owner,
                    writer: owner,
                };
                pieces.extend(share.map(|span| Piece {
                    span,
                    register,
                    signed: None,
                }));
            }
            for piece in pieces.iter_mut() {
                piece.register.lineage = lineage;
                piece.register.version = piece.register.version.saturating_add(1);
                piece.signed = None;
            }
        }
        self.space.range = range;
        // The signatures of all these name the former lineage.
        self.space.superseded.clear();
        self.ledger.decisions.clear();
        // An owner that has left sends no further record, and would seem to be away with its new share.
        self.peers.records.retain(|record| record.left);
        self.record = Record {
            version: self.record.version.saturating_add(1),
            slot: configuration.slot,
            vote: None,
            expired: (configuration.slot, vec![]),
            absent: vec![],
            ..self.record.clone()
        };
        self.is_converted = true;
    }
}

/// Returns the addresses that each doubling adds
fn added_halves(former: Ipv4Network, range: Ipv4Network) -> impl Iterator<Item = Span> {
    (range.prefix()..former.prefix()).rev().map(move |prefix| {
        let len = (1_u32 << 31) >> prefix;
        let host_bits = len.saturating_sub(1);
        let first = (u32::from(former.network()) ^ len) & !host_bits;
        Span {
            first,
            last: first | host_bits,
        }
    })
}
