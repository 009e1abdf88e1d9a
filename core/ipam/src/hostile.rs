//! Messages that no honest peer sends, for tests of the peers that receive them: the bytes of
//! `docs/wire/addresses.md`, written down a second time so that anything can be in them.
#![allow(missing_docs, reason = "docs/wire/addresses.md explains the fields")]

use ipnetwork::Ipv4Network;
use model::PeerName;
pub use replica::encoding::encode;
use replica::{Identity, IdentityKey, Purpose, Signature};
use serde::{Deserialize, Serialize};

use crate::owner::Owner;

#[derive(Clone, Serialize, Deserialize)]
pub struct Part {
    pub range: Ipv4Network,
    pub teller: PeerName,
    pub keys: Vec<(PeerName, IdentityKey)>,
    pub body: Body,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Body {
    Nothing,
    Space(Vec<Piece>),
    Ledger(Ledger),
    Records(Vec<Record>),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Span {
    pub first: u32,
    pub last: u32,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Register {
    pub lineage: u64,
    pub epoch: u64,
    pub version: u64,
    pub owner: Owner,
    pub by: Owner,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Piece {
    pub span: Span,
    pub register: Register,
    pub deed: Option<(Span, Signature)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct At {
    pub lineage: u64,
    pub index: u64,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Roll {
    pub at: At,
    pub first: Vec<Owner>,
    pub voters: Vec<Owner>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Heir {
    pub generation: u64,
    pub heir: Owner,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Ballot {
    pub round: u64,
    pub proposer: Owner,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Value {
    First {
        lineage: u64,
        founders: Vec<Owner>,
    },
    Next {
        voters: Vec<Owner>,
        remove: Vec<Removal>,
    },
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Removal {
    pub owner: Owner,
    pub heir: Heir,
    pub expired: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Vote {
    pub at: At,
    pub promised: Ballot,
    pub accepted: Option<Accepted>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Accepted {
    pub ballot: Ballot,
    pub value: Value,
    pub signature: Signature,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Decision {
    pub at: At,
    pub ballot: Ballot,
    pub value: Value,
    pub by: Vec<(Owner, Signature)>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Ledger {
    pub roll: Option<Roll>,
    pub gone: Vec<(Owner, Heir)>,
    pub decisions: Vec<Decision>,
    pub words: Vec<ForcedRemoval>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct ForcedRemoval {
    pub owner: Owner,
    pub generation: u64,
    pub signer: Owner,
    pub signature: Signature,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct TransferRequest {
    pub number: u64,
    pub donor: Owner,
    pub span: Span,
    pub exact: bool,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct TransferRefusal {
    pub requester: Owner,
    pub number: u64,
    pub in_use: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Record {
    pub owner: Owner,
    pub born: u64,
    pub version: u64,
    pub elector: bool,
    pub calls: bool,
    pub left: bool,
    pub free: bool,
    pub vote: Option<Vote>,
    pub at: At,
    pub question: u64,
    pub repeats: Vec<(Owner, u64)>,
    pub lapsed: (At, Vec<Owner>),
    pub away: Vec<Owner>,
    pub said: Vec<Owner>,
    pub inherits: Vec<Owner>,
    pub acks: Vec<Owner>,
    pub wants: Vec<TransferRequest>,
    pub refused: Vec<TransferRefusal>,
    pub uses: Vec<u32>,
    pub key: IdentityKey,
    pub signature: Signature,
}

/// Returns the message with a part that a neighbor lacked, as in `docs/wire/gossip.md`
pub fn lacked(part: &Part) -> Vec<u8> {
    [vec![3], encode(&encode(part))].concat()
}

impl Piece {
    pub fn signed(span: Span, register: Register, identity: &Identity) -> Self {
        let message = encode(&("register", span, register));
        let signature = identity.sign(Purpose::Addresses, &message);
        Self {
            span,
            register,
            deed: Some((span, signature)),
        }
    }
}

impl Vote {
    pub fn signed(voter: Owner, at: At, ballot: Ballot, value: Value, identity: &Identity) -> Self {
        let message = encode(&("acceptance", voter, at, ballot, &value));
        let signature = identity.sign(Purpose::Addresses, &message);
        Self {
            at,
            promised: ballot,
            accepted: Some(Accepted {
                ballot,
                value,
                signature,
            }),
        }
    }
}

impl ForcedRemoval {
    pub fn signed(owner: Owner, signer: Owner, identity: &Identity) -> Self {
        let generation = 0;
        let message = encode(&("word", owner, generation, signer));
        Self {
            owner,
            generation,
            signer,
            signature: identity.sign(Purpose::Addresses, &message),
        }
    }
}

impl Record {
    pub fn new(owner: Owner, identity: &Identity) -> Self {
        let none = At { lineage: 0, index: 0 };
        Self {
            owner,
            born: owner.incarnation.0,
            version: 1,
            elector: true,
            calls: false,
            left: false,
            free: true,
            vote: None,
            at: none,
            question: 0,
            repeats: vec![],
            lapsed: (none, vec![]),
            away: vec![],
            said: vec![],
            inherits: vec![],
            acks: vec![],
            wants: vec![],
            refused: vec![],
            uses: vec![],
            key: identity.key(),
            signature: Signature::default(),
        }
    }

    pub fn sign(mut self, identity: &Identity) -> Self {
        self.signature = Signature::default();
        let message = encode(&("record", &self));
        self.signature = identity.sign(Purpose::Addresses, &message);
        self
    }
}

/// Returns the kind of a part that an honest peer has encoded
pub fn kind_of(part: &[u8]) -> &'static str {
    use crate::wire::{Body, Part};
    match Part::parse(part).map(|part| part.body) {
        Ok(Body::Space(_)) => "space",
        Ok(Body::Ledger(_)) => "ledger",
        Ok(Body::Records(_)) => "records",
        Ok(Body::Nothing) | Err(_) => "nothing",
    }
}
