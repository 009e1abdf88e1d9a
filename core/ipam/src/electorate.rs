//! Owners that decide about the next configuration.

use std::collections::BTreeSet;

use crate::configuration::is_quorum;
use crate::owner::Owner;

/// The owners that decide next
#[derive(Debug)]
pub(crate) enum Electorate {
    /// A number of electors, before there is a configuration
    First {
        electors: BTreeSet<Owner>,
        quorum: usize,
    },
    /// A quorum of the voters, or all live ones
    Next {
        voters: BTreeSet<Owner>,
        live: BTreeSet<Owner>,
    },
}

impl Electorate {
    pub(crate) fn contains(&self, owner: Owner) -> bool {
        match self {
            Self::First { electors, .. } => electors.contains(&owner),
            Self::Next { voters, .. } => voters.contains(&owner),
        }
    }

    /// Returns true if the owners can decide; with `strict`, all live voters are not enough
    pub(crate) fn is_quorum(&self, those: &BTreeSet<Owner>, strict: bool) -> bool {
        match self {
            Self::First { electors, quorum } => electors.intersection(those).count() >= *quorum,
            Self::Next { voters, live } => {
                is_quorum(voters, those) || (!strict && !live.is_empty() && live.is_subset(those))
            }
        }
    }

    pub(crate) fn live(&self) -> &BTreeSet<Owner> {
        match self {
            Self::First { electors, .. } => electors,
            Self::Next { live, .. } => live,
        }
    }
}
