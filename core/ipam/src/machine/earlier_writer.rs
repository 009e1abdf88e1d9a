//! Conversion of a state to earlier formats, so that simulations can migrate the states of random histories.

use replica::encoding::encode;

use super::restore::{Stored, StoredLedger, StoredSpace};
use crate::config::MAX_VOTERS;
use crate::record::Record;
use crate::state::State;

/// A list without elements, of any type
const NONE: &[u8] = &[];

impl State {
    /// Returns the state as version 0.1.0 would have stored it; none if it cannot be read
    pub fn in_unsigned_format(&self) -> Option<Self> {
        let stored = Stored::decode(self, MAX_VOTERS)?;
        let (space, ledger) = (&stored.space, &stored.ledger);
        let pieces: Vec<_> = space.pieces.iter().map(|it| (it.span, it.register)).collect();
        Some(Self {
            space: Some(encode(&(head(space), pieces))),
            ledger: Some(encode(&(decided(ledger), ledger.has_met_peers))),
            record: Some(encode(&unsealed(&stored.record))),
            heard: Some(encode(&(NONE, &stored.peers.seen))),
            addresses: self.addresses.clone(),
        })
    }

    /// Returns the state as the first version with signatures would have stored it; none if it cannot be read
    pub fn in_first_signed_format(&self) -> Option<Self> {
        let stored = Stored::decode(self, MAX_VOTERS)?;
        let (space, ledger, record) = (&stored.space, &stored.ledger, &stored.record);
        let proofs = (NONE, &ledger.forced);
        Some(Self {
            space: Some(encode(&(head(space), &space.pieces, &space.superseded))),
            ledger: Some(encode(&(decided(ledger), proofs, ledger.has_met_peers))),
            record: Some(encode(&(unsealed(record), record.key, record.signature))),
            heard: Some(encode(&(NONE, &space.keys, &stored.peers.seen))),
            addresses: self.addresses.clone(),
        })
    }
}

fn head(space: &StoredSpace) -> impl serde::Serialize {
    (space.range, space.owner, space.created)
}

fn decided(ledger: &StoredLedger) -> impl serde::Serialize {
    (&ledger.configuration, &ledger.removed)
}

fn unsealed(record: &Record) -> impl serde::Serialize {
    let flags = (
        record.elector,
        record.requests_start,
        record.left,
        record.has_free,
    );
    let no_vote: Option<()> = None;
    (
        (
            record.owner,
            record.created,
            record.version,
            flags,
            no_vote,
            record.slot,
        ),
        (record.nonce, &record.echoes, &record.expired),
        (&record.declared_dead, &record.inherits, &record.acks),
        (&record.requests, &record.refusals, &record.uses),
    )
}
