//! The value that is replicated for each address.

use std::cmp::Reverse;

use replica::encoding::encode;
use replica::{Identity, IdentityKey, Purpose, Signature};
use serde::{Deserialize, Serialize};

use crate::configuration::Lineage;
use crate::owner::Owner;
use crate::range::Span;

/// The owner of an address; of two registers of one address the greater one counts
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Register {
    /// The lineage of the first configuration
    pub(crate) lineage: Lineage,
    /// The number of times that an heir took the address over
    pub(crate) epoch: u64,
    /// The number of donations since then
    pub(crate) version: u64,
    pub(crate) owner: Owner,
    pub(crate) writer: Owner,
}

impl Register {
    /// Returns the register by which the owner donates the address
    pub(crate) const fn donated_to(self, to: Owner) -> Self {
        Self {
            version: self.version.saturating_add(1),
            owner: to,
            writer: self.owner,
            ..self
        }
    }

    /// Returns the register by which an heir takes the address over
    pub(crate) const fn taken_over_by(self, heir: Owner) -> Self {
        Self {
            epoch: self.epoch.saturating_add(1),
            version: 0,
            owner: heir,
            writer: heir,
            ..self
        }
    }

    const fn order(&self) -> (Lineage, u64, u64, Reverse<Owner>, Reverse<Owner>) {
        let Self {
            lineage,
            epoch,
            version,
            owner,
            writer,
        } = *self;
        (lineage, epoch, version, Reverse(owner), Reverse(writer))
    }
}

impl PartialOrd for Register {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Register {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.order().cmp(&other.order())
    }
}

/// The writer's signature of a register for a span of addresses
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SignedSpan {
    pub(crate) span: Span,
    pub(crate) signature: Signature,
}

impl SignedSpan {
    pub(crate) fn sign(span: Span, register: &Register, identity: &Identity) -> Self {
        let signature = identity.sign(Purpose::Addresses, &message(span, register));
        Self { span, signature }
    }

    /// Returns true if the key signed the register for all addresses of `span`
    pub(crate) fn is_signed_by(&self, span: Span, register: &Register, key: &IdentityKey) -> bool {
        let message = message(self.span, register);
        self.span.covers(span) && key.verify(Purpose::Addresses, &message, &self.signature)
    }
}

pub(crate) fn message(span: Span, register: &Register) -> Vec<u8> {
    encode(&("register", span, register))
}

/// Adjacent addresses with equal registers
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Piece {
    pub(crate) span: Span,
    pub(crate) register: Register,
    /// `None` for the shares of the founders, which follow from the configuration, and for migrated registers
    pub(crate) signed: Option<SignedSpan>,
}

impl Piece {
    /// Returns true if the two are one piece where they are adjacent
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        self.register == other.register && self.signed == other.signed
    }
}

/// The change of the register of some addresses
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RegisterChange {
    pub(crate) span: Span,
    pub(crate) before: Option<Register>,
    pub(crate) after: Register,
}
