//! Reasons for which a statement of a peer is rejected.

use std::collections::BTreeMap;

/// The reason for which a statement of a peer is rejected
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Rejection {
    /// Another key signs for the name of the writer, or none is known
    ForeignKey,
    /// The signature does not verify
    BadSignature,
    /// The writer of a register was not the owner of the address, nor the owner's heir
    NoTitle,
    /// A register of a lineage other than the configuration's
    OtherLineage,
    /// A decision without a quorum of the voters
    NoQuorum,
    /// A configuration that fewer reachable voters support than this peer's
    NoSupport,
    /// A counter that is too far ahead of the known one
    Leap,
    /// Too much state of one peer, or of all
    OverBudget,
}

/// The number of rejections by their reason
pub(crate) type Rejections = BTreeMap<Rejection, u64>;
