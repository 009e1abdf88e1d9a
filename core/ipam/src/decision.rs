//! Decisions about the next configuration, and the votes that lead to them.
//!
//! Each is decided by Paxos among the present voters. A voter's promise and acceptance are fields of its record,
//! which every peer receives.
//!
//! ```text
//!  proposer's record      others' records           proposer's record          others' records
//!  promised: b        ──► promised: b           ──► accepted: (b, value)   ──► accepted: (b, value)
//!                         (with the value that      after promises of a        once a quorum accepted,
//!                          they accepted before)    quorum: the value that     the value is decided
//!                                                   was accepted last, if any
//! ```

use std::cmp::Reverse;
use std::collections::BTreeSet;

use model::PeerName;
use replica::encoding::encode;
use replica::{Identity, IdentityKey, Purpose, Signature};
use serde::{Deserialize, Serialize};

use crate::configuration::{Configuration, Lineage, Slot};
use crate::owner::Owner;

/// The number of a proposal; of two ballots the greater one counts
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Ballot {
    pub(crate) round: u64,
    pub(crate) proposer: Owner,
}

/// The value of a proposal
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Value {
    /// The owners that share the range at first, of which some vote
    First { lineage: Lineage, founders: Vec<Owner> },
    /// The next voters, and owners that are removed
    Next {
        voters: Vec<Owner>,
        remove: Vec<Removal>,
    },
}

impl Value {
    /// The number of founders: the others get addresses on request, so that the acceptances of a thousand peers,
    /// each with the value, stay small
    pub(crate) const MAX_FOUNDERS: usize = 128;
    /// The number of removals
    pub(crate) const MAX_REMOVALS: usize = 64;

    /// Returns the configuration that follows from the value, and the removed owners with their heirs
    ///
    /// `most` is the number of voters at first.
    pub(crate) fn apply(
        self,
        last: Option<&Configuration>,
        most: usize,
    ) -> Option<(Configuration, Vec<(Owner, Heir)>)> {
        match (self, last) {
            (Self::First { lineage, founders }, _) => {
                let configuration = Configuration::first(lineage, founders.into_iter().collect(), most);
                Some((configuration, vec![]))
            }
            (Self::Next { voters, remove }, Some(last)) => {
                let next = Configuration {
                    slot: last.next_slot(),
                    founders: last.founders.clone(),
                    voters: voters.into_iter().collect(),
                };
                let removed = remove.iter().map(|removal| (removal.owner, removal.heir));
                Some((next, removed.collect()))
            }
            (Self::Next { .. }, None) => None,
        }
    }

    /// Returns true if the value removes an owner only because its lease expired
    pub(crate) fn removes_expired(&self) -> bool {
        match self {
            Self::First { .. } => false,
            Self::Next { remove, .. } => remove.iter().any(|removal| removal.expired),
        }
    }
}

/// The removal of an owner
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Removal {
    pub(crate) owner: Owner,
    pub(crate) heir: Heir,
    /// The owner may be alive, but its lease expired: that takes a quorum
    pub(crate) expired: bool,
}

/// The owner that inherits the addresses of a removed one
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Heir {
    /// The number of earlier decisions about the same owner: there are some if heirs were removed too
    pub(crate) generation: u64,
    pub(crate) heir: Owner,
}

impl Heir {
    /// Returns true if the other one counts of the two
    pub(crate) fn is_less(&self, other: Self) -> bool {
        self.order() < other.order()
    }

    pub(crate) const fn order(&self) -> (u64, Reverse<Owner>) {
        (self.generation, Reverse(self.heir))
    }
}

/// The promise and acceptance of a voter for one slot
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vote {
    pub(crate) slot: Slot,
    /// The voter accepts no lesser ballot
    pub(crate) promised: Ballot,
    pub(crate) accepted: Option<Accepted>,
}

/// The value that a voter accepted last
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Accepted {
    pub(crate) ballot: Ballot,
    pub(crate) value: Value,
    /// The voter's signature of the acceptance alone: those of a quorum prove the decision
    pub(crate) signature: Signature,
}

impl Accepted {
    pub(crate) fn sign(voter: Owner, slot: Slot, ballot: Ballot, value: Value, identity: &Identity) -> Self {
        let message = acceptance(voter, slot, ballot, &value);
        Self {
            signature: identity.sign(Purpose::Addresses, &message),
            ballot,
            value,
        }
    }

    pub(crate) fn is_signed_by(&self, voter: Owner, slot: Slot, key: &IdentityKey) -> bool {
        let message = acceptance(voter, slot, self.ballot, &self.value);
        key.verify(Purpose::Addresses, &message, &self.signature)
    }
}

pub(crate) fn acceptance(voter: Owner, slot: Slot, ballot: Ballot, value: &Value) -> Vec<u8> {
    encode(&("acceptance", voter, slot, ballot, value))
}

/// A decided value with the signatures of its voters
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Decision {
    pub(crate) slot: Slot,
    pub(crate) ballot: Ballot,
    pub(crate) value: Value,
    pub(crate) signatures: Vec<(Owner, Signature)>,
}

impl Decision {
    pub(crate) fn removals(&self) -> &[Removal] {
        match &self.value {
            Value::First { .. } => &[],
            Value::Next { remove, .. } => remove,
        }
    }

    /// Returns true if the two differ at most in their ballots and signatures
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.slot == other.slot && self.value == other.value
    }

    pub(crate) fn signers(&self) -> BTreeSet<Owner> {
        self.signatures.iter().map(|(owner, _)| *owner).collect()
    }
}

/// The removal of an owner by an operator, where no quorum could decide it
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ForcedRemoval {
    pub(crate) owner: Owner,
    /// As in [`Heir::generation`]
    pub(crate) generation: u64,
    /// The owner on the operator's host, which is the heir
    pub(crate) signer: Owner,
    pub(crate) signature: Signature,
}

impl ForcedRemoval {
    pub(crate) fn sign(owner: Owner, generation: u64, signer: Owner, identity: &Identity) -> Self {
        let message = encode(&("word", owner, generation, signer));
        Self {
            owner,
            generation,
            signer,
            signature: identity.sign(Purpose::Addresses, &message),
        }
    }

    pub(crate) fn is_signed_by(&self, key: &IdentityKey) -> bool {
        let message = encode(&("word", self.owner, self.generation, self.signer));
        key.verify(Purpose::Addresses, &message, &self.signature)
    }
}

/// Returns the names of the peers that signed decisions and forced removals
pub(crate) fn signers<'a>(
    decisions: &'a [Decision],
    forced: impl IntoIterator<Item = &'a ForcedRemoval>,
) -> BTreeSet<PeerName> {
    let voters = decisions.iter().flat_map(|decision| &decision.signatures);
    let operators = forced.into_iter().map(|removal| removal.signer.name);
    voters.map(|(voter, _)| voter.name).chain(operators).collect()
}
