//! Purposes of a connection.

/// Purpose and carrier of a connection; of two between the same peers, the lower one stays
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// Part of the topology: it carries gossip, and the records of both peers list it
    Listed,
    /// For a direct path on demand
    Direct,
    /// The same, but carried by other peers instead of TCP
    Carried,
}
