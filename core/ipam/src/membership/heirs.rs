//! Heirs of removed owners, by any decision or operator.

use std::collections::{BTreeMap, BTreeSet};

use super::removed::Removed;
use crate::owner::Owner;

/// The most heirs of heirs of one owner that are listed, beside the last one
const MAX_HEIRS: usize = 256;

/// The heirs of each removed owner, and the heirs of those
#[derive(Debug, Default)]
pub(super) struct Heirs {
    by_owner: BTreeMap<Owner, BTreeSet<Owner>>,
    by_heir: BTreeMap<Owner, Vec<Owner>>,
}

impl Heirs {
    /// Lists the heirs of removed owners; `named` are pairs of an owner and an heir
    pub(super) fn new(removed: &Removed, named: impl Iterator<Item = (Owner, Owner)>) -> Self {
        let mut heirs = Self::default();
        for (owner, heir) in named.filter(|(owner, _)| removed.contains(*owner)) {
            heirs.by_owner.entry(owner).or_default().insert(heir);
        }
        for (owner, _) in removed.iter() {
            let of_owner = heirs.by_owner.entry(owner).or_default();
            of_owner.extend(removed.heirs(owner, MAX_HEIRS));
            of_owner.insert(removed.resolve(owner));
        }
        for (owner, of_owner) in &heirs.by_owner {
            for heir in of_owner {
                heirs.by_heir.entry(*heir).or_default().push(*owner);
            }
        }
        heirs
    }

    pub(super) fn contains(&self, heir: Owner, owner: Owner) -> bool {
        self.by_owner
            .get(&owner)
            .is_some_and(|heirs| heirs.contains(&heir))
    }

    /// Returns the heirs of an owner
    pub(super) fn of(&self, owner: Owner) -> impl Iterator<Item = Owner> {
        self.by_owner.get(&owner).into_iter().flatten().copied()
    }

    /// Returns the owners that an heir inherits from
    pub(super) fn inherited_by(&self, heir: Owner) -> impl Iterator<Item = Owner> {
        self.by_heir.get(&heir).into_iter().flatten().copied()
    }
}
