//! States of earlier formats, none of which has a number.
//!
//! | format | differs from the next one |
//! |---|---|
//! | unsigned, of version 0.1.0 | no signatures, superseded registers or decisions |
//! | first signed | keys are stored with the records; no voters of earlier configurations |
//! | all owners vote | other fields in records and decisions |
//!
//! Decisions and the records of others are dropped, since their signatures cannot be made anew. All peers choose the
//! same voters from those of a configuration. Unsigned registers continue in a [migrated](Lineage::migrated) lineage.

use std::collections::BTreeSet;

use ipnetwork::Ipv4Network;
use model::PeerName;
use replica::{IdentityKey, Signature};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::restore::{FORMAT, Stored, StoredLedger, StoredPeers, StoredSpace};
use crate::configuration::{Configuration, Lineage, Slot};
use crate::decision::{Ballot, ForcedRemoval, Heir};
use crate::owner::{Incarnation, Owner};
use crate::range::Span;
use crate::record::{Record, TransferRefusal, TransferRequest};
use crate::register::{Piece, Register};
use crate::state::State;
use crate::wire::decode;

/// Decodes a state, and chooses `most` voters at most; its record has no key and no signature yet
pub(super) fn read(state: &State, most: usize) -> Option<Stored> {
    let mut stored = all_vote(state)
        .or_else(|| first_signed(state))
        .or_else(|| unsigned(state))?;
    let ledger = &mut stored.ledger;
    // Reports of expired leases count only for the slot that the record names.
    stored.record.expired.0 = ledger.configuration.as_ref().map_or(Slot::NONE, |it| it.slot);
    let present = ledger.configuration.iter_mut().map(|it| &mut it.voters);
    for voters in present.chain(ledger.past_voters.iter_mut().map(|(_, voters)| voters)) {
        *voters = voters.iter().take(most).copied().collect();
    }
    Some(stored)
}

fn all_vote(state: &State) -> Option<Stored> {
    type Ledger = (Decided, Proofs, Keys, Vec<(u64, BTreeSet<Owner>)>, bool);
    let (decided, (_, forced), keys, past_voters, has_met_peers): Ledger = part(state.ledger.as_deref())?;
    let (_, seen): (Vec<SignedRecord>, Seen) = heard(state)?;
    let ledger = StoredLedger {
        forced,
        keys,
        past_voters,
        ..ledger(decided, has_met_peers)
    };
    let own: SignedRecord = part(state.record.as_deref())?;
    Some(stored(part(state.space.as_deref())?, ledger, record(own), seen))
}

fn first_signed(state: &State) -> Option<Stored> {
    type Space = (Ipv4Network, Owner, Incarnation, Vec<Piece>, Vec<Piece>);
    let (range, owner, created, pieces, superseded): Space = part(state.space.as_deref())?;
    let (decided, (_, forced), has_met_peers): (Decided, Proofs, bool) = part(state.ledger.as_deref())?;
    let (_, keys, seen): (Vec<SignedRecord>, Keys, Seen) = heard(state)?;
    let space = StoredSpace {
        range,
        owner,
        created,
        pieces,
        superseded,
        keys,
    };
    let ledger = StoredLedger {
        forced,
        ..ledger(decided, has_met_peers)
    };
    let own: SignedRecord = part(state.record.as_deref())?;
    Some(stored(space, ledger, record(own), seen))
}

fn unsigned(state: &State) -> Option<Stored> {
    type Space = (Ipv4Network, Owner, Incarnation, Vec<(Span, Register)>);
    let (range, owner, created, pieces): Space = part(state.space.as_deref())?;
    let ((mut configuration, removed), has_met_peers): (Decided, bool) = part(state.ledger.as_deref())?;
    let (_, seen): (Vec<UnsignedRecord>, Seen) = heard(state)?;
    // A peer that only knows its seed has nothing to prove, and must go on without the other peers of the seed.
    let migrate = |lineage: Lineage| match lineage.is_seeded() && !has_met_peers {
        true => lineage,
        false => lineage.migrated(),
    };
    if let Some(Configuration { slot, .. }) = &mut configuration {
        slot.lineage = migrate(slot.lineage);
    }
    let piece = |(span, register): (Span, Register)| Piece {
        span,
        register: Register {
            lineage: migrate(register.lineage),
            ..register
        },
        signed: None,
    };
    let space = StoredSpace {
        range,
        owner,
        created,
        pieces: pieces.into_iter().map(piece).collect(),
        superseded: vec![],
        keys: vec![],
    };
    let ledger = ledger((configuration, removed), has_met_peers);
    let own: UnsignedRecord = part(state.record.as_deref())?;
    Some(stored(space, ledger, record(own), seen))
}

fn part<T: DeserializeOwned>(bytes: Option<&[u8]>) -> Option<T> {
    decode(bytes?)
}

fn heard<T: DeserializeOwned + Default>(state: &State) -> Option<T> {
    match &state.heard {
        Some(bytes) => decode(bytes),
        None => Some(T::default()),
    }
}

const fn stored(space: StoredSpace, ledger: StoredLedger, record: Record, seen: Seen) -> Stored {
    Stored {
        space,
        ledger,
        record,
        peers: StoredPeers {
            records: vec![],
            seen,
        },
        is_converted: true,
    }
}

/// Returns a ledger without proofs
fn ledger((configuration, removed): Decided, has_met_peers: bool) -> StoredLedger {
    let present = configuration.iter().map(|it| (it.slot.index, it.voters.clone()));
    StoredLedger {
        format: FORMAT,
        past_voters: present.collect(),
        configuration,
        removed,
        decisions: vec![],
        forced: vec![],
        keys: vec![],
        has_met_peers,
    }
}

/// Returns this peer's record without its vote and its requests
fn record<Acceptance, Seal>((identified, reports, ..): EarlierRecord<Acceptance, Seal>) -> Record {
    let (owner, created, version, (elector, ..), ..) = identified;
    let (.., [declared_dead, inherits, acks]) = reports;
    Record {
        version,
        declared_dead,
        inherits,
        acks,
        ..Record::new(owner, created, elector, IdentityKey([0; 32]))
    }
}

// The encoding has no names or lengths of fields, so all of them are decoded, and few are used.
type Keys = Vec<(PeerName, IdentityKey)>;
type Seen = Vec<(Owner, u64)>;
/// The configuration, and the removed owners
type Decided = (Option<Configuration>, Vec<(Owner, Heir)>);
type Proofs = (Vec<Decision>, Vec<ForcedRemoval>);
type Decision = (Slot, Ballot, Value, Vec<(Owner, Signature)>);
type Removal = (Owner, Option<Heir>, bool);
type SignedRecord = EarlierRecord<(Ballot, Value, Signature), (IdentityKey, Signature)>;
type UnsignedRecord = EarlierRecord<(Ballot, Value), ()>;
type EarlierRecord<Acceptance, Seal> = (Identified<Acceptance>, Reports, Requests, Seal);
/// Owner, creation, version; takes part in the first decision, requests it, has left; free addresses; vote and slot
type Identified<Acceptance> = (
    Owner,
    Incarnation,
    u64,
    (bool, bool, bool),
    u8,
    Option<(Slot, Ballot, Option<Acceptance>)>,
    Slot,
);
/// Nonce, echoes, expired leases; dead owners, heritages and acknowledged removals
type Reports = (u64, Vec<(Owner, u64)>, (Slot, Vec<Owner>), [Vec<Owner>; 3]);
/// Requests, refusals, used addresses
type Requests = (Vec<TransferRequest>, Vec<TransferRefusal>, Vec<u32>);

#[derive(Deserialize)]
enum Value {
    First {
        #[serde(rename = "lineage")]
        _lineage: Lineage,
        #[serde(rename = "voters")]
        _voters: Vec<Owner>,
    },
    Next {
        #[serde(rename = "add")]
        _add: Vec<Owner>,
        #[serde(rename = "remove")]
        _remove: Vec<Removal>,
    },
}
